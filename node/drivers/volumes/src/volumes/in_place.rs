//! Volumes whose directory cannot be replaced, because a disk is mounted or linked there.

use std::collections::BTreeMap;
use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt;

use super::staging::save;
use super::{Mark, Record, Sent, Volumes};
use crate::error::{Error, Result};
use crate::name;

impl Volumes {
    /// Makes a volume of a directory that was put into the root by hand, as the next start would.
    pub fn load(&self, name: &str) -> Result<()> {
        name::check(name)?;
        let data = self.root.join(name).join("_data");
        match DirBuilder::new().mode(0o755).create(&data) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                return Err(Error::storage("create", &data, error));
            }
            _ => {}
        }
        let volume = self.read(name)?;
        let volume = volume.ok_or_else(|| Error::storage("open", &data, ErrorKind::NotFound))?;
        self.known.lock().entry(name.to_owned()).or_insert(volume);
        Ok(())
    }

    /// Durably gives a volume the record of a new one, and leaves its files alone.
    pub fn renew(
        &self,
        name: &str,
        labels: BTreeMap<String, String>,
        mark: Option<Mark>,
        filled: bool,
    ) -> Result<()> {
        self.get(name)?;
        let record = Record {
            mark,
            filled,
            // Its disk takes the place of the size that a task may ask for.
            checks_options: false,
            ..Record::new(labels, BTreeMap::new(), Sent::default())
        };
        save(&self.root.join(name), &record)?;
        let volume = self.volume(name, record);
        self.known.lock().insert(name.to_owned(), volume);
        Ok(())
    }
}
