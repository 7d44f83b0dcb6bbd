//! The names on one network. A container puts its names in and takes them out again, by its id; the cluster gives names of
//! its own, one by one.

use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::net::IpAddr;

/// The key under which a zone has `name` for the containers of one stack or Compose project, their *scope*.
pub fn scoped(scope: &str, name: &str) -> String {
    format!("{scope} {name}").to_lowercase()
}

/// Some names of the same addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    /// What the addresses are called when somebody asks that way round. The network's name is put behind it.
    pub reverse: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Zone {
    /// Of the network; `name.network` is looked up as `name`.
    network: String,
    owners: HashMap<String, Vec<Entry>>,
    /// In lower case, each address with the one who put it there.
    names: HashMap<String, Vec<(String, IpAddr)>>,
    reverse: HashMap<IpAddr, (String, String)>,
    /// The cluster's, in lower case.
    given: HashMap<String, Vec<IpAddr>>,
    /// The cluster's names for reverse lookups, with the network's name appended.
    given_reverse: HashMap<IpAddr, String>,
    changes: u64,
}

impl Zone {
    pub fn new(network: &str) -> Zone {
        Zone {
            network: network.to_ascii_lowercase(),
            ..Zone::default()
        }
    }

    /// Counts the writes. While it is unchanged, so is the zone.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Replaces whatever this owner had.
    pub fn put(&mut self, owner: &str, entries: Vec<Entry>) {
        self.remove(owner);
        for entry in &entries {
            for name in &entry.names {
                let held = self.names.entry(name.to_ascii_lowercase()).or_default();
                for address in &entry.addresses {
                    let one = (owner.to_owned(), *address);
                    if !held.contains(&one) {
                        held.push(one);
                    }
                }
            }
            if let Some(name) = &entry.reverse {
                let full = format!("{name}.{}", self.network);
                for address in &entry.addresses {
                    self.reverse.insert(*address, (owner.to_owned(), full.clone()));
                }
            }
        }
        self.owners.insert(owner.to_owned(), entries);
    }

    pub fn remove(&mut self, owner: &str) {
        self.changes += 1;
        for entry in self.owners.remove(owner).unwrap_or_default() {
            for name in entry.names {
                let name = name.to_ascii_lowercase();
                if let Some(held) = self.names.get_mut(&name) {
                    held.retain(|(by, _)| by != owner);
                    if held.is_empty() {
                        self.names.remove(&name);
                    }
                }
            }
            for address in entry.addresses {
                if self.reverse.get(&address).is_some_and(|(by, _)| by == owner) {
                    self.reverse.remove(&address);
                }
            }
        }
    }

    /// Replaces everything that the cluster has here.
    pub fn give_all(&mut self, names: HashMap<String, Vec<IpAddr>>) {
        self.changes += 1;
        self.given = names;
    }

    /// Replaces where one of the cluster's names leads. It exists even without addresses.
    pub fn give(&mut self, name: &str, addresses: Vec<IpAddr>) {
        self.changes += 1;
        self.given.insert(name.to_owned(), addresses);
    }

    /// Removes one of the cluster's names.
    pub fn withdraw(&mut self, name: &str) {
        self.changes += 1;
        self.given.remove(name);
    }

    /// Replaces all of the cluster's names for reverse lookups.
    pub fn give_all_reverse<'n>(&mut self, names: impl IntoIterator<Item = (&'n IpAddr, &'n String)>) {
        self.changes += 1;
        self.given_reverse.clear();
        for (address, name) in names {
            self.give_reverse(*address, Some(name));
        }
    }

    /// Sets or removes the cluster's name of one address.
    pub fn give_reverse(&mut self, address: IpAddr, name: Option<&String>) {
        self.changes += 1;
        match name {
            Some(name) => self
                .given_reverse
                .insert(address, format!("{name}.{}", self.network)),
            None => self.given_reverse.remove(&address),
        };
    }

    /// The addresses of a name in lower case, each once; `None` when nobody here is called so.
    pub fn find(&self, name: &str) -> Option<Vec<IpAddr>> {
        self.find_whole(name)
            .or_else(|| self.find_whole(self.short(name)?))
    }

    /// `name` without this network's name at its end.
    pub(super) fn short<'n>(&self, name: &'n str) -> Option<&'n str> {
        name.strip_suffix(self.network.as_str())?.strip_suffix('.')
    }

    fn find_whole(&self, name: &str) -> Option<Vec<IpAddr>> {
        let (held, given) = (self.names.get(name), self.given.get(name));
        if held.is_none() && given.is_none() {
            return None;
        }
        let held = held.into_iter().flatten().map(|(_, address)| *address);
        let mut found: Vec<IpAddr> = Vec::new();
        for address in held.chain(given.into_iter().flatten().copied()) {
            if !found.contains(&address) {
                found.push(address);
            }
        }
        Some(found)
    }

    pub fn find_name(&self, address: IpAddr) -> Option<&str> {
        let local = self.reverse.get(&address).map(|(_, name)| name);
        local
            .or_else(|| self.given_reverse.get(&address))
            .map(String::as_str)
    }
}
