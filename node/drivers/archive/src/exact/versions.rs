//! The versions that chain a mirror's passes. A pass on any other base would silently corrupt the copy.

use std::collections::BTreeMap;

use crate::error::{Error, Result};

/// The copy's version before and after a pass. An empty copy has version 0; the others are random.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Versions {
    pub base: u64,
    pub new: u64,
}

impl Versions {
    /// A pass carries them in place of a backup's labels, which earlier releases ignore there.
    pub(crate) fn to_labels(self) -> BTreeMap<String, String> {
        [("base", self.base), ("new", self.new)]
            .map(|(key, version)| (key.to_owned(), version.to_string()))
            .into()
    }

    pub(crate) fn from_labels(labels: &BTreeMap<String, String>) -> Result<Self> {
        let read = |key| labels.get(key)?.parse().ok();
        match (read("base"), read("new")) {
            (Some(base), Some(new)) => Ok(Self { base, new }),
            _ => Err(Error::Refused("the archive is not a pass of a mirror".into())),
        }
    }
}
