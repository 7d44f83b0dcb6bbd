//! Follows this host's addresses while the node runs.

use super::Inner;
use super::membership::Membership;
use crate::address;
use crate::relocation::{relocated, translated};
use crate::state_file::Saved;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// An address counts as new after `CHECKS` consecutive checks: a host that renews its address is briefly without one.
const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const CHECKS: u32 = 3;

#[derive(Default)]
pub(super) struct OwnAddress {
    /// The addresses that may be the new ones, and how often they were found.
    moved: Option<(Saved, u32)>,
    checked: Option<Instant>,
}

/// `saved` for the addresses that this host has now.
pub(super) fn current(saved: &Saved) -> Saved {
    relocated(saved, &address::of_host().unwrap_or_default())
}

impl OwnAddress {
    pub async fn check(&mut self, membership: &Arc<Membership>, parts: &Arc<Inner>) {
        if self.checked.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return;
        }
        self.checked = Some(Instant::now());
        let saved = membership.saved();
        let mut found = current(&saved);
        let other = on_another_interface(&found, membership, parts);
        if let Some(addr) = other.or_else(|| behind_nat(&found, membership, parts)) {
            found.advertise_addr = addr;
        }
        let checks = match self.moved.take() {
            _ if found == saved => return,
            Some((before, checks)) if before == found => checks + 1,
            _ => 1,
        };
        if checks < CHECKS {
            self.moved = Some((found, checks));
        } else if let Err(error) = membership.relocate(parts, current(&found)).await {
            tracing::warn!(%error, "could not save this host's new address");
        }
    }
}

/// A manager's old address must evidently have failed: it has a session, but the leader does not reach it. A worker follows
/// its overlay networks, which already use the observed address.
fn behind_nat(saved: &Saved, membership: &Membership, parts: &Inner) -> Option<String> {
    let is_connected = *membership.agent()?.connected().borrow();
    let observed = parts.executor.data_path_address().filter(|_| is_connected)?;
    let new = translated(saved, observed)?;
    let has_moved = match saved.raft_id {
        Some(_) => !membership.manager()?.raft_status().has_quorum,
        // Otherwise it advertises a floating address on purpose.
        None => address::of_host()
            .ok()?
            .iter()
            .all(|own| own.net.addr() != observed),
    };
    has_moved.then_some(new)
}

/// A node that chose its address itself chooses again when its interface has none any more.
fn on_another_interface(saved: &Saved, membership: &Membership, parts: &Inner) -> Option<String> {
    let me = membership.credentials.identity().node;
    let managers = membership.agent()?.managers();
    let other = managers.iter().find(|manager| manager.node != me);
    address::moved(
        &saved.advertise_addr,
        saved.advertise_asked.as_ref()?,
        &parts.default_advertise_addr,
        &saved.listen_addr,
        other.map(|manager| manager.addr.as_str()),
    )
}
