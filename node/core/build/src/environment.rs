//! Variables in the order of their definition, found by name.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Copies share their contents until one changes, so many stages can start from one with a large environment.
#[derive(Clone, Debug, Default)]
pub struct Environment(Arc<Table>);

#[derive(Clone, Debug, Default)]
struct Table {
    /// An unset variable keeps its entry without a value, so no other entry has to move.
    entries: Vec<(Arc<str>, Option<Arc<str>>)>,
    places: BTreeMap<Arc<str>, usize>,
    /// Names of ARGs in their order, with or without a value.
    args: Vec<Arc<str>>,
    declared: BTreeSet<Arc<str>>,
    /// Bytes of all names and values.
    size: usize,
}

impl Environment {
    /// From an image's `NAME=value` list.
    pub fn new(list: &[String]) -> Environment {
        let mut environment = Environment::default();
        for entry in list {
            let (name, value) = entry.split_once('=').unwrap_or((entry, ""));
            environment.set(name, value);
        }
        environment
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.entries[*self.0.places.get(name)?].1.as_deref()
    }

    /// A new value takes the place of the old one.
    pub fn set(&mut self, name: &str, value: &str) {
        let table = Arc::make_mut(&mut self.0);
        match table.places.get(name) {
            Some(at) => {
                let old = table.entries[*at].1.replace(value.into());
                table.size = table.size - old.map_or(0, |old| old.len()) + value.len();
            }
            None => {
                table.size += name.len() + value.len() + 2;
                let name: Arc<str> = name.into();
                table.places.insert(name.clone(), table.entries.len());
                table.entries.push((name, Some(value.into())));
            }
        }
    }

    pub fn unset(&mut self, name: &str) {
        let table = Arc::make_mut(&mut self.0);
        if let Some(at) = table.places.remove(name) {
            let old = table.entries[at].1.take();
            table.size -= name.len() + old.map_or(0, |old| old.len()) + 2;
        }
    }

    /// Records that an ARG has this name.
    pub fn declare(&mut self, name: &str) {
        if !self.is_declared(name) {
            let (table, name): (_, Arc<str>) = (Arc::make_mut(&mut self.0), name.into());
            table.declared.insert(name.clone());
            table.args.push(name);
        }
    }

    pub fn is_declared(&self, name: &str) -> bool {
        self.0.declared.contains(name)
    }

    /// Names of the ARGs.
    pub fn declared(&self) -> impl Iterator<Item = &str> {
        self.0.args.iter().map(|name| &**name)
    }

    /// Names of the variables that have a value.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.pairs().map(|(name, _)| name)
    }

    pub fn size(&self) -> usize {
        self.0.size
    }

    pub fn list(&self) -> Vec<String> {
        let pairs = self.pairs();
        pairs.map(|(name, value)| format!("{name}={value}")).collect()
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        let entries = self.0.entries.iter();
        entries.filter_map(|(name, value)| Some((&**name, value.as_deref()?)))
    }
}
