//! Replaces volumes with directories that were filled beside them.

use crate::error::{Error, Result};
use crate::table::{Volume, VolumeTable, error};
use crate::versions::{Restoring, Wanted};
use shoal_api_backend::Class;
use shoal_api_types::backup::Replace;
use shoal_node_drivers_volumes::Staged;
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

impl VolumeTable {
    /// An empty directory for a volume's new content. `replace` allows an existing volume that has files. Such a volume keeps
    /// its options and labels. Blocks.
    pub fn stage(&self, name: &str, replace: bool) -> Result<Staged> {
        let options = self
            .replaceable(name, replace)?
            .map(|old| old.options)
            .unwrap_or_default();
        // The archive is probably about as large as the volume.
        if !self.retired().is_empty() {
            self.expire_kept(self.driver().usage(name).unwrap_or(0))?;
        }
        self.driver().stage(name, options).map_err(error)
    }

    /// Publishes all or none, also after a crash. What they replace is kept for some days. Blocks.
    pub fn publish_all(&self, volumes: Vec<(Staged, Labels)>, replace: bool) -> Result<()> {
        self.restore_at_once(|restoring| {
            for (staged, labels) in volumes {
                self.check_not_pending(staged.name())?;
                let wanted = Wanted {
                    name: staged.name().to_owned(),
                    labels,
                    replace: if replace { Replace::Expire } else { Replace::Refuse },
                    ..Wanted::default()
                };
                restoring.add_staged(wanted, &staged.path())?;
            }
            Ok(())
        })
    }

    /// Makes the copies that `fill` adds live. Blocks.
    pub(crate) fn restore_at_once(&self, fill: impl FnOnce(&Restoring) -> Result<()>) -> Result<()> {
        let restoring = self.restoring(None)?;
        let switched = fill(&restoring)
            .and_then(|()| restoring.lock(Vec::new()))
            .and_then(|()| restoring.switch());
        switched.and(restoring.settle()).and(restoring.close())
    }

    /// Returns the volume that a restore would replace, or refuses.
    pub(super) fn replaceable(&self, name: &str, with_files: bool) -> Result<Option<Volume>> {
        let volume = match self.stored(name) {
            Err(error) if error.class == Class::NotFound => return Ok(None),
            found => found?,
        };
        self.check_complete(name)?;
        self.check_idle(name)?;
        match !with_files && self.has_files(name)? {
            true => Err(Error::conflict(
                "it is not empty: use --force to replace its contents",
            )),
            false => Ok(Some(volume)),
        }
    }
}
