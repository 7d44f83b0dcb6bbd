//! Finds the addresses whose tasks are gone. A host that lost power has closed no connection, and the next task has another
//! address, so nothing would ever tell the other ends.

use super::known::Known;
use super::plan::OverlayPlan;
use super::preference::is_running;
use shoal_raft_objects::network_entry::EndpointEntry;
use shoal_raft_objects::{NodeId, ServiceId};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// On one network.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Departed {
    pub tasks: BTreeSet<IpAddr>,
    /// The virtual addresses that have led to them.
    pub services: BTreeSet<IpAddr>,
}

/// The addresses of the last look, by network.
#[derive(Debug, Default)]
pub struct Departures {
    present: BTreeMap<(String, IpAddr), ServiceId>,
    given_up: BTreeMap<(String, IpAddr), ServiceId>,
}

impl Departures {
    /// Returns, by network, what has gone since the last call.
    pub(super) fn take(
        &mut self,
        me: &NodeId,
        plan: &OverlayPlan,
        known: Known<'_>,
    ) -> BTreeMap<String, Departed> {
        let before = std::mem::take(self);
        for task in known.endpoints() {
            let list = match is_given_up(me, known, task) {
                true => &mut self.given_up,
                false => &mut self.present,
            };
            for attachment in &task.attachments {
                if let Some(segment) = plan.segments.get(attachment.network.as_str()) {
                    let entry = |address| ((segment.id.clone(), address), task.service.clone());
                    list.extend(segment.addresses(attachment).map(entry));
                }
            }
        }
        let given_up = self.given_up.iter();
        let newly = given_up.filter(|(key, _)| !before.given_up.contains_key(key));
        let mut departed: BTreeMap<String, Departed> = BTreeMap::new();
        for (key, service) in before.present.iter().chain(newly) {
            let (network, address) = key;
            let segment = plan.segments.get(network);
            let Some(segment) = segment.filter(|_| !self.present.contains_key(key)) else {
                continue;
            };
            let vips = known.service(service).into_iter().flat_map(|s| &s.virtual_ips);
            let vips = vips.filter(|vip| vip.network.as_str() == network);
            let on_it = departed.entry(network.clone()).or_default();
            on_it.tasks.insert(*address);
            on_it
                .services
                .extend(vips.flat_map(|vip| segment.both(vip.address)));
        }
        departed
    }
}

/// A task that is still wanted keeps its connections, since its node may return. So does one that drains on a working node.
fn is_given_up(me: &NodeId, known: Known<'_>, task: &EndpointEntry) -> bool {
    task.node != *me && !is_running(task) && known.peer(&task.node).is_some_and(|peer| peer.lost)
}
