//! The thread that repairs bridges and rules when another program changes them, and follows the host's firewall.

use crate::open::user_chains;
use crate::table::NetworkTable;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use shoal_api_backend::{Error, Result};
use shoal_node_drivers_network::{LinkWatch, Touched, Watch};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// Everything is checked this often, for changes that cause no notice: a veth that was taken off its bridge, a
/// sysctl, a rule of iptables-legacy.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// Without IP forwarding no container is reachable, so it is checked more often.
const FORWARDING_INTERVAL: Duration = Duration::from_secs(2);
/// The first delay after the firewall could not be configured; it doubles up to [`CHECK_INTERVAL`].
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The shortest time between two repairs.
const REPAIR_PAUSE: Duration = Duration::from_millis(100);

/// Starts the thread. It ends with the table.
pub fn watch(table: &NetworkTable) -> Result<()> {
    let mut rules = table.inner.nft.watch().map_err(Error::internal)?;
    rules.also_own(table.overlay_ports());
    let mut watcher = Watcher {
        rules,
        links: LinkWatch::open().map_err(Error::internal)?,
        retry: None,
        check_at: Instant::now() + CHECK_INTERVAL,
    };
    let weak = Arc::downgrade(&table.inner);
    let work = move || {
        // The firewall may have started before the watch did.
        if let Some(inner) = weak.upgrade() {
            watcher.configure_firewall(&NetworkTable { inner });
        }
        loop {
            let due = watcher.wait();
            let Some(inner) = weak.upgrade() else { return };
            if watcher.handle(&NetworkTable { inner }, due) {
                std::thread::sleep(REPAIR_PAUSE);
            }
        }
    };
    let thread = std::thread::Builder::new()
        .name("networks".into())
        .stack_size(512 << 10);
    thread
        .spawn(work)
        .map(drop)
        .map_err(|e| Error::internal(e).context("start the thread that watches the networks"))
}

struct Watcher {
    rules: Watch,
    links: LinkWatch,
    /// Set while the firewall is not configured.
    retry: Option<Duration>,
    /// When everything is checked next, however many notices come before.
    check_at: Instant,
}

impl Watcher {
    /// Waits for a notice or the deadline. Returns whether everything is to be checked.
    fn wait(&self) -> bool {
        let mut fds = [
            PollFd::new(&self.rules, PollFlags::IN),
            PollFd::new(&self.links, PollFlags::IN),
        ];
        let left = self.check_at.saturating_duration_since(Instant::now());
        let timeout = Timespec::try_from(left.min(FORWARDING_INTERVAL)).unwrap_or_default();
        poll(&mut fds, Some(&timeout)).is_err() || Instant::now() >= self.check_at
    }

    /// Returns whether there was anything to do.
    fn handle(&mut self, table: &NetworkTable, due: bool) -> bool {
        let rules = self.rules.touched().unwrap_or(Touched::ALL);
        let (own_link, other_link) = match self.links.touched() {
            Ok(Some(names)) if names.is_empty() => (false, false),
            // Docker's veths are named so.
            Ok(Some(names)) => (
                table.watched().iter().any(|link| names.contains(link)),
                names.iter().any(|name| name.starts_with("veth")),
            ),
            Ok(None) | Err(_) => (true, true),
        };
        // A flush of the ruleset deletes the uplink's tables together with ours.
        if rules.own
            && let Err(error) = shoal_node_drivers_network::rootless::uplink::repair()
        {
            tracing::warn!(%error, "could not repair the rootless uplink");
        }
        let reset = !table.inner.ended.load(Ordering::Relaxed) && table.inner.forwarding.detect_reset();
        if reset {
            tracing::warn!(
                "IP forwarding was disabled, so it is enabled again; remove that setting from /etc/sysctl.d, or use --ip-forward=false"
            );
        }
        let repair = due || reset || rules.own || own_link;
        let mut interfaces = None;
        if repair {
            user_chains();
            if let Err(error) = table.repair_overlays() {
                tracing::warn!(%error, "could not repair cluster networks");
            }
            match table.repair() {
                Ok(found) => interfaces = found,
                Err(error) => tracing::warn!(%error, "could not repair networks"),
            }
        }
        if due {
            self.check_at = Instant::now() + CHECK_INTERVAL;
        }
        if due || rules.firewall {
            self.configure_firewall(table);
        }
        let inspect = due || rules.firewall || other_link;
        if inspect {
            let changed = table.inspect_other_engines(interfaces);
            if let Err(error) = changed.and_then(|changed| Ok(changed && table.converge(false)?)) {
                tracing::warn!(%error, "could not inspect the bridges of other engines");
            }
        }
        repair || inspect
    }

    fn configure_firewall(&mut self, table: &NetworkTable) {
        if table.inner.ended.load(Ordering::Relaxed) {
            return;
        }
        self.retry = table.configure_firewall().err().map(|error| match self.retry {
            Some(delay) => (delay * 2).min(CHECK_INTERVAL),
            None => {
                tracing::warn!(%error, "could not configure the host's firewall");
                RETRY_DELAY
            }
        });
        if let Some(delay) = self.retry {
            self.check_at = self.check_at.min(Instant::now() + delay);
        }
    }
}
