//! Addresses whose holder has left the state.
//!
//! The leader does not reuse such an address until every node has seen the log entry that released it. Every manager keeps
//! this list, so a new leader holds back the same addresses. `apply` never reads it: managers whose lists differ, because
//! an earlier build wrote their snapshot, still reach the same objects.

use crate::state::State;
use shoal_raft_objects::{Attachment, NetworkId, Service};
use std::net::{IpAddr, Ipv4Addr};

/// The log index of the release, the network, and the address.
pub type Release = (u64, NetworkId, IpAddr);

/// The release of a virtual IP, with the name of its service in lower case.
pub type FormerVip = (u64, NetworkId, Ipv4Addr, String);

/// Older releases are forgotten.
const RELEASES_MAX: usize = 16_384;
/// A snapshot has the newest, as many as fit in its first chunk.
pub(crate) const SNAPSHOT_RELEASES_MAX: usize = 4_096;
/// All of them are in that chunk too.
const FORMER_VIPS_MAX: usize = 512;

impl State {
    /// The latest releases after log index `index`, newest first.
    pub fn released_after(&self, index: u64) -> impl Iterator<Item = &Release> {
        self.released.iter().rev().take_while(move |(at, ..)| *at > index)
    }

    /// The last virtual IP that each name had on a network, newest first. It may have a holder again.
    pub fn former_vips(&self) -> impl Iterator<Item = &FormerVip> {
        self.former_vips.iter().rev()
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
                self.note_former_vip(&vip.network, vip.address, old.spec.name.to_lowercase());
            }
        }
    }

    fn note_former_vip(&mut self, network: &NetworkId, address: Ipv4Addr, name: String) {
        let is_earlier = |(_, on, _, own): &&FormerVip| on == network && *own == name;
        let earlier = self.former_vips().find(is_earlier).cloned();
        if let Some(earlier) = earlier {
            self.former_vips.remove(&earlier);
        }
        self.former_vips
            .insert((self.applied, network.clone(), address, name));
        if self.former_vips.len() > FORMER_VIPS_MAX {
            self.former_vips.remove_min();
        }
    }

    fn release(&mut self, network: &NetworkId, address: IpAddr) {
        self.released.insert((self.applied, network.clone(), address));
        if self.released.len() > RELEASES_MAX {
            self.released.remove_min();
        }
    }
}
