//! The steps that break a working site for longer than `shoal status` may stay silent, and then repair it.

use super::operator::{Operator, Outcome};
use super::project::SITE;
use super::site::{Verdict, Watch};
use super::steps::{Outage, Place, SiteFault};
use shoal_tests_harness::run_ok;
use std::time::{Duration, Instant};

/// A site that every node serves so long after a fault has survived it.
const EFFECT_DELAY_MAX: Duration = Duration::from_secs(20);

impl Operator<'_> {
    pub fn break_site(&mut self, fault: SiteFault) -> Outcome {
        // An earlier problem would hide whether this one is reported.
        if self.down.is_some() || self.is_site_stopped() || self.site_problems() != Ok(Vec::new()) {
            return Ok(false);
        }
        let is_broken = self.set_fault(fault, true)?;
        if is_broken {
            let is_reported = |watch: &Watch| watch.verdict == Verdict::Reported;
            self.watch_site_until(Instant::now() + EFFECT_DELAY_MAX, is_reported)?;
            self.reported.extend(is_reported(&self.watch).then_some(fault));
        }
        self.watch.record_action();
        self.set_fault(fault, false)?;
        self.await_visits()?;
        self.await_no_problems()?;
        Ok(is_broken)
    }

    fn set_fault(&mut self, fault: SiteFault, is_on: bool) -> Outcome {
        match fault {
            SiteFault::StopsListening => self.project.set_flag("stop-listening", is_on),
            SiteFault::DeploysOnLoopback => {
                // The fault is not in the file, so that a later rollback to this version works.
                self.project.set_flag("loopback", is_on);
                self.project.has_health_check = is_on;
                return self.edit(SITE);
            }
            SiteFault::DropsLargePackets(node, mtu) => self.drop_large_packets(node, mtu, is_on),
            SiteFault::LosesNode(node) if is_on => {
                self.take_down(node, Outage::Crash)?;
                self.settle(true)?;
            }
            SiteFault::LosesNode(_) => return self.bring_up(),
        }
        Ok(true)
    }

    /// Like a tunnel that clamps TCP's segment size, this affects only the overlay. The node stays up.
    fn drop_large_packets(&self, node: Place, mtu: u32, is_on: bool) {
        let address = &self.cluster.hosts[self.host(node)].address;
        let rule = format!("ip daddr {address} meta l4proto != tcp meta length > {mtu} drop");
        run_ok(self.cluster.world.router("nft").arg(match is_on {
            true => format!(
                "table ip narrow {{ chain path {{ type filter hook forward priority 0; {rule}; }}; }}"
            ),
            false => "delete table ip narrow".into(),
        }));
    }
}
