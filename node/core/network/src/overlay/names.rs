//! The names on a network, and their addresses.

use shoal_raft_objects::ServiceId;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

/// Where a name leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Name {
    pub addresses: BTreeSet<IpAddr>,
    /// The services that keep the name in existence while it has no address.
    reserved_by: BTreeSet<ServiceId>,
}

/// One reason for a name to exist.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    Address(IpAddr),
    Reservation(ServiceId),
}

impl Name {
    /// Returns whether the claim is new.
    pub(super) fn add(&mut self, claim: Claim) -> bool {
        match claim {
            Claim::Address(address) => self.addresses.insert(address),
            Claim::Reservation(service) => self.reserved_by.insert(service),
        }
    }

    pub(super) fn remove(&mut self, claim: &Claim) {
        match claim {
            Claim::Address(address) => self.addresses.remove(address),
            Claim::Reservation(service) => self.reserved_by.remove(service),
        };
    }

    pub(super) fn is_unclaimed(&self) -> bool {
        self.addresses.is_empty() && self.reserved_by.is_empty()
    }
}

/// Every name of every network, in lower case, by network and name.
pub type Names = BTreeMap<String, BTreeMap<String, Name>>;
