//! Recognizes a data root that was copied to another machine, as with a provider's snapshot.
//!
//! The copy has the original's targets and series. If it wrote to them, it would supersede and expire the original's snapshots.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::net::IpAddr;

/// An empty field is unknown.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Machine {
    /// From the firmware. A provider gives each server its own.
    pub product_uuid: String,
    pub machine_id: String,
    pub hostname: String,
    pub addresses: BTreeSet<IpAddr>,
}

impl Machine {
    /// A host may change its name, its addresses or its `/etc/machine-id`, so it takes two of those.
    pub fn is_other_than(&self, former: &Self) -> bool {
        let differs = |a: &str, b: &str| !a.is_empty() && !b.is_empty() && a != b;
        let has_addresses = !self.addresses.is_empty() && !former.addresses.is_empty();
        let changes = [
            differs(&self.machine_id, &former.machine_id),
            differs(&self.hostname, &former.hostname),
            has_addresses && self.addresses.is_disjoint(&former.addresses),
        ];
        differs(&self.product_uuid, &former.product_uuid)
            || changes.into_iter().filter(|changed| *changed).count() >= 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn machine([product_uuid, machine_id, hostname, addresses]: [&str; 4]) -> Machine {
        Machine {
            product_uuid: product_uuid.into(),
            machine_id: machine_id.into(),
            hostname: hostname.into(),
            addresses: addresses
                .split_whitespace()
                .map(|ip| ip.parse().unwrap())
                .collect(),
        }
    }

    #[test]
    fn a_clone_is_another_machine_but_a_renamed_or_renumbered_host_is_not() {
        let former = machine(["u", "m", "db", "10.0.0.1 10.0.1.1"]);
        for (facts, is_other) in [
            (["u", "m", "db", "10.0.0.1 10.0.1.1"], false),
            (["u", "m", "renamed", "10.0.0.2 10.0.1.1"], false),
            (["u", "m", "db", "10.0.0.2"], false),
            (["u", "new", "db", "10.0.0.1"], false),
            (["", "", "renamed", ""], false),
            (["new", "m", "db", "10.0.0.1 10.0.1.1"], true),
            (["", "m", "staging", "10.0.0.2"], true),
            (["u", "new", "db", "10.0.0.2"], true),
        ] {
            assert_eq!(machine(facts).is_other_than(&former), is_other, "{facts:?}");
        }
    }
}
