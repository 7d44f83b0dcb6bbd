//! Restores that delete the live data before the download, because the disk cannot hold both.

use super::fill::{above, device_of};
use super::journal::{Item, Phase, Restoring};
use super::relocate::bytes_of;
use super::spot::shown;
use crate::error::{Error, Result, io};
use crate::space::measure;
use crate::table::error;
use shoal_api_types::backup::Replace;
use shoal_node_core_host::conditions::bytes_to_recover;
use shoal_node_os::file;
use std::collections::BTreeMap;

/// For the journal, the volumes' records and the containers' starts.
const LEFT_BYTES_MIN: u64 = 1 << 20;

impl Restoring {
    /// Saves the space that verified snapshots need, for [`Self::check_room`].
    pub fn set_sizes(&self, sizes: &BTreeMap<String, u64>) -> Result<()> {
        let mut journal = self.journal()?;
        for item in &mut journal.items {
            item.bytes = sizes.get(&item.name).copied().unwrap_or(item.bytes);
        }
        self.save(&mut journal)
    }

    /// Refuses unless the snapshots fit once the live data is deleted. With `starts_tasks`, the node's disk must then not count as full.
    pub fn check_room(&self, starts_tasks: bool) -> Result<()> {
        let (items, own) = (self.journal()?.items, self.table.directory());
        // For each device: a directory on it, the bytes that are needed, and those that are freed.
        let mut disks = BTreeMap::from_iter(starts_tasks.then(|| (device_of(own), (own, 0u64, 0u64))));
        for item in items.iter().filter(|item| discards(item)) {
            let place = above(&item.work);
            let (_, needed, freed) = disks.entry(device_of(place)).or_insert((place, 0, 0));
            *needed += item.bytes;
            *freed += bytes_of(&self.table.live_files(item));
        }
        for (device, (place, needed, freed)) in disks {
            let disk = measure(place)?;
            let left = match starts_tasks && device == device_of(own) {
                true => bytes_to_recover(disk.f_blocks.saturating_mul(disk.f_frsize)),
                false => 0,
            };
            let room = disk.f_bavail.saturating_mul(disk.f_frsize).saturating_add(freed);
            let lacking = (needed + left + LEFT_BYTES_MIN).saturating_sub(room);
            if lacking > 0 {
                return Err(Error::conflict(format!(
                    "no space left: even without the live data, the disk of {} needs {} MiB more to hold the snapshot and start its users",
                    place.display(),
                    lacking.div_ceil(1 << 20)
                )));
            }
        }
        Ok(())
    }

    /// Deletes the live data of all items at once, because a small one alone may not free enough for its own snapshot.
    pub(super) fn discard_live(&self) -> Result<()> {
        let (table, mut journal) = (&self.table, self.journal()?);
        let items: Vec<_> = journal
            .items
            .iter()
            .filter(|item| discards(item))
            .cloned()
            .collect();
        items.iter().try_for_each(|item| table.check_untouched(item))?;
        journal.phase = Phase::Discarded;
        self.save(&mut journal)?;
        for item in items {
            let failed = || io("delete", shown(&item.name, &item.path));
            tracing::warn!(volume = item.name, "discarding live data for a restore");
            if let Some(spot) = &item.spot {
                spot.delete().map_err(failed())?;
            } else if table.get(&item.name).is_ok() {
                // Without an event it counts as missing, so no backup or standby copy follows it.
                table.driver().remove_now(&item.name).map_err(error)?;
            }
            // Some file systems free the blocks only with their next commit.
            file::sync_file_system(above(&item.work)).map_err(failed())?;
        }
        // A disk that was full can take the journal now.
        self.save(&mut journal)
    }
}

fn discards(item: &Item) -> bool {
    item.replace == Replace::Discard && !item.is_filled
}
