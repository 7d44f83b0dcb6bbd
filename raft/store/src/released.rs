//! Addresses whose holder has left the state.
//!
//! The leader does not reuse such an address until every node has seen the log entry that released it. Every manager keeps
//! this list, so a new leader holds back the same addresses. `apply` never reads it: managers whose lists differ, because
//! an earlier build wrote their snapshot, still reach the same objects.

use crate::state::State;
use shoal_raft_objects::{Attachment, NetworkId, Service};
use std::net::IpAddr;

/// The log index of the release, the network, and the address.
pub type Release = (u64, NetworkId, IpAddr);

/// Older releases are forgotten.
const RELEASES_MAX: usize = 16_384;
/// A snapshot has the newest, as many as fit in its first chunk.
pub(crate) const SNAPSHOT_RELEASES_MAX: usize = 4_096;

impl State {
    /// The latest releases after log index `index`, newest first.
    pub fn released_after(&self, index: u64) -> impl Iterator<Item = &Release> {
        self.released.iter().rev().take_while(move |(at, ..)| *at > index)
    }

    pub(crate) fn release_attachments(&mut self, attachments: &[Attachment]) {
        for attachment in attachments {
            self.release(&attachment.network, attachment.address.into());
            if let Some(address) = attachment.address6 {
                self.release(&attachment.network, address.into());
            }
        }
    }

    /// Releases the virtual IPs of `old` that `new` does not have.
    pub(crate) fn release_virtual_ips(&mut self, old: &Service, new: Option<&Service>) {
        for vip in &old.endpoint.virtual_ips {
            if new.is_none_or(|new| !new.endpoint.virtual_ips.contains(vip)) {
                self.release(&vip.network, vip.address.into());
            }
        }
    }

    fn release(&mut self, network: &NetworkId, address: IpAddr) {
        self.released.insert((self.applied, network.clone(), address));
        if self.released.len() > RELEASES_MAX {
            self.released.remove_min();
        }
    }
}
