//! Gives an anonymous volume a name, so that it outlives its container.

use crate::error::{Result, blocking};
use crate::locks::Hold;
use crate::table::{ANONYMOUS, LOCAL, VolumeTable, error};
use shoal_node_core_host::lifecycle::Time;
use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

impl VolumeTable {
    /// Renames `old`, whose container started at `started_at`, to `new`. The hold protects it until the caller has updated the
    /// records of its containers.
    ///
    /// Nothing is deleted. An existing volume `new` stays if it is the more recent one, and is otherwise renamed too.
    pub async fn name_anonymous(
        &self,
        old: &str,
        new: &str,
        labels: BTreeMap<String, String>,
        started_at: Time,
    ) -> Result<Hold> {
        let hold = Hold::new(self, new, "rename");
        let (table, old, new) = (self.clone(), old.to_owned(), new.to_owned());
        blocking(move || {
            let _turn = table.changing.blocking_lock();
            // A plugin's volume or a mounted device cannot be renamed.
            let Ok(volume) = table.stored(&old) else {
                return Ok(());
            };
            if table.get(&new).is_ok() {
                if !table.is_superseded(&new, started_at) || !table.has_files(&old)? {
                    return Ok(());
                }
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                let aside = format!("{new}.until{}", now.as_secs());
                table.rename(&new, &aside, table.get(&new)?.labels)?;
                tracing::warn!(
                    volume = new,
                    kept_as = aside,
                    "a replica has continued in an anonymous volume, which replaces its earlier one"
                );
            }
            let mut all = volume.labels;
            all.remove(ANONYMOUS);
            all.extend(labels);
            table.rename(&old, &new, all)
        })
        .await?;
        Ok(hold)
    }

    /// Whether the volume is unused, and older than a container that started without it.
    fn is_superseded(&self, name: &str, started_at: Time) -> bool {
        let is_older = self.stored(name).is_ok() && self.created_at(name) < started_at;
        is_older && !self.is_locked(name) && !self.sessions.is_active(name) && self.check_idle(name).is_ok()
    }

    pub(super) fn rename(&self, old: &str, new: &str, labels: BTreeMap<String, String>) -> Result<()> {
        self.driver().rename(old, new, labels).map_err(error)?;
        self.emit("destroy", old, LOCAL);
        self.emit("create", new, LOCAL);
        self.locks.changed.send_replace(());
        Ok(())
    }
}
