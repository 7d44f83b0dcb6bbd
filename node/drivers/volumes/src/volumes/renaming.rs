//! Renaming a volume. Containers that have it mounted keep their files.

use std::collections::BTreeMap;

use shoal_node_os::file;

use super::staging::save;
use super::{Mark, Record, Volumes};
use crate::error::{Error, Result};
use crate::name;

impl Volumes {
    /// Durable when it returns. A crash leaves the volume under one of the two names, and under the new one only with `labels`.
    pub fn rename(&self, old: &str, new: &str, labels: BTreeMap<String, String>) -> Result<()> {
        name::check(new)?;
        let mut known = self.known.lock();
        if known.contains_key(new) {
            return Err(Error::InvalidParameter(format!(
                "rename {old}: volume {new} already exists"
            )));
        }
        let volume = known.get(old).ok_or_else(|| Error::NotFound(old.to_owned()))?;
        // Containers must not follow a retired volume.
        let is_retired = volume.mark.as_ref().is_some_and(Mark::is_retired);
        let record = Record {
            labels,
            former_name: if is_retired { String::new() } else { old.to_owned() },
            ..Record::from(volume.clone())
        };
        let (from, to) = (self.root.join(old), self.root.join(new));
        save(&from, &record)?;
        let renamed = file::rename(&from, &to);
        // The sync may be what has failed.
        if renamed.is_ok() || to.exists() && !from.exists() {
            known.remove(old);
            known.insert(new.to_owned(), self.volume(new, record));
        }
        renamed.map_err(|e| Error::storage("rename volume", &from, e))
    }

    /// The present name of the volume that was last renamed from `old`, unless that name is in use again.
    pub fn renamed(&self, old: &str) -> Option<String> {
        let known = self.known.lock();
        if old.is_empty() || known.contains_key(old) {
            return None;
        }
        let volume = known.values().find(|volume| volume.former_name == old)?;
        Some(volume.name.clone())
    }
}
