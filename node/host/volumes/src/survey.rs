//! Which of a cluster's volumes and host paths this node has. Absence may let a task start without data, so doubt is an error.

use crate::api::Volumes;
use crate::error::{Error, Result, blocking, io};
use crate::host_paths::mount_table;
use crate::locks::Hold;
use crate::table::{Volume, VolumeTable};
use futures_util::{StreamExt, TryStreamExt, stream};
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_node_core_host::task::volumes::generated_for;
use shoal_node_drivers_volumes::Mark;
use shoal_raft_objects::{FoundVolume, VolumeQuery};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// For plugins and file systems. The leader waits 3 s for a node.
const TIMEOUT: Duration = Duration::from_secs(2);
const PATHS_TOGETHER: usize = 16;

impl Volumes {
    /// The volumes and paths of the query that exist, sorted by name.
    pub async fn survey(&self, query: &VolumeQuery) -> Result<Vec<FoundVolume>> {
        if query.accept {
            for name in &query.names {
                self.unlock_original(name).await?;
                self.accept(name).await;
            }
        }
        let deadline = Instant::now() + TIMEOUT;
        let (paths, names): (BTreeSet<String>, BTreeSet<String>) = query
            .names
            .iter()
            .cloned()
            .partition(|name| name.starts_with('/'));
        let (table, services) = (self.table.clone(), BTreeSet::from_iter(query.services.clone()));
        // The table's lock is held during syncs.
        let (known, unknown) = blocking(move || {
            let _settled = table.locks.switching.lock();
            let mut known = table.list();
            known.retain(|volume| {
                names.contains(&volume.name)
                    || generated_for(&volume.name).is_some_and(|service| services.contains(service))
            });
            let unknown: Vec<String> = names
                .into_iter()
                .filter(|name| table.get(name).is_err())
                .collect();
            Ok((
                known
                    .into_iter()
                    .filter_map(|volume| table.describe(volume))
                    .collect::<Vec<_>>(),
                unknown,
            ))
        })
        .await?;
        let paths = paths.into_iter().map(|path| {
            let found = FoundVolume {
                name: path.clone(),
                ..FoundVolume::default()
            };
            (found, Some(path))
        });
        let all: Vec<_> = known.into_iter().chain(paths).collect();
        let examined = stream::iter(all).map(|(found, path)| self.examine(found, path, deadline));
        let examined = examined.buffered(PATHS_TOGETHER).try_collect::<Vec<_>>();
        let (examined, in_plugins) = tokio::try_join!(examined, self.in_plugins(&unknown, deadline))?;
        let mut all: Vec<FoundVolume> = examined.into_iter().flatten().chain(in_plugins).collect();
        self.table.add_writers(&mut all);
        let (table, removals) = (self.table.clone(), query.removals);
        let mut all = blocking(move || {
            let mounts = mount_table().map_err(io("read", "the mount table"))?;
            for found in all.iter_mut().filter(|found| !found.name.starts_with('/')) {
                found.substitute |= !table.recognize_volume(&found.name, found.empty, &mounts);
                // A move leaves an empty volume on a disk of its own.
                if found.substitute
                    && table.was_moved(&found.name)
                    && table.has_own_disk_in(&found.name, &mounts)
                {
                    (found.removed, found.outgoing) = (true, true);
                }
            }
            all.retain(|found| removals || !found.substitute);
            for name in unknown.into_iter().filter(|_| removals) {
                let outgoing = table.was_moved(&name);
                if (outgoing || table.was_removed(&name)) && all.iter().all(|found| found.name != name) {
                    all.push(FoundVolume {
                        name,
                        outgoing,
                        removed: true,
                        ..FoundVolume::default()
                    });
                }
            }
            Ok(all)
        })
        .await?;
        all.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(all)
    }

    /// Lets containers start with the original that a move has kept. A kept version stays locked.
    async fn unlock_original(&self, name: &str) -> Result<()> {
        let (table, name) = (self.table.clone(), name.to_owned());
        blocking(move || {
            let is_original =
                || matches!(table.mark(&name), Some(mark @ Mark::Outgoing(_)) if !mark.is_retired());
            // Other names do not wait for the lock.
            if !is_original() {
                return Ok(());
            }
            let _turn = table.changing.blocking_lock();
            match is_original() {
                true => table.set_mark(&name, None),
                false => Ok(()),
            }
        })
        .await
    }

    /// Keeps these volumes from being removed, and returns the first volume or host path that does not exist.
    pub async fn hold_existing(&self, names: &[String]) -> Result<(Vec<Hold>, Option<String>)> {
        let holds = names
            .iter()
            .map(|name| Hold::new(&self.table, name, "task"))
            .collect();
        // A removal that has not seen the holds ends first.
        drop(self.table.changing.lock().await);
        let query = VolumeQuery {
            names: names.to_vec(),
            ..VolumeQuery::default()
        };
        let found = self.survey(&query).await?;
        // The survey leaves out the copy of a move, with which no container starts until it is complete.
        let exists =
            |name: &String| found.iter().any(|found| found.name == *name) || self.table.is_locked(name);
        let missing: Vec<&String> = names.iter().filter(|name| !exists(name)).collect();
        missing.iter().for_each(|name| self.table.trace_missed(name));
        Ok((holds, missing.first().map(|name| (*name).clone())))
    }

    /// Takes this volume or host path for a task's data, even if it is empty and has replaced another, or a move has left it.
    pub async fn accept(&self, name: &str) {
        let path = match name.starts_with('/') {
            true => Some(name.to_owned()),
            false => self.table.driver().bound_path(name),
        };
        let folder = match path {
            Some(path) => Some(
                self.host_paths
                    .examine_or_parent(&path, Instant::now() + TIMEOUT)
                    .await,
            ),
            None => None,
        };
        let (table, name) = (self.table.clone(), name.to_owned());
        let accept = move || match folder {
            Some(folder) => {
                table.remember_count(&name, None);
                table.accept_folder(&name, &folder)
            }
            None => table.accept(&name),
        };
        // The traces log their own failures.
        let _ = shoal_node_spawn::spawn_blocking(accept).await;
    }

    /// The mount point above or inside a host path that has lost its disk, or has got it back. Without one, the path is remembered.
    pub async fn changed_mount(&self, path: &str) -> Option<String> {
        let examined = self.host_paths.examine(path, Instant::now() + TIMEOUT).await;
        let (table, path, seen) = (self.table.clone(), path.to_owned(), examined.ok()??);
        let compare = move || match table.recognize_folder(&path, &seen) {
            true => None,
            false => table.changed_mount(&path, &seen),
        };
        shoal_node_spawn::spawn_blocking(compare).await.ok()?
    }

    /// Of a volume that is known without asking a plugin.
    pub fn labels(&self, name: &str) -> Option<BTreeMap<String, String>> {
        Some(self.table.get(name).ok()?.labels)
    }

    /// Adds what the host path of a volume or bind mount shows.
    async fn examine(
        &self,
        mut found: FoundVolume,
        path: Option<String>,
        deadline: Instant,
    ) -> Result<Option<FoundVolume>> {
        let Some(path) = path else {
            return Ok(Some(found));
        };
        let seen = self.host_paths.examine(&path, deadline).await?;
        let (table, name, folder) = (self.table.clone(), found.name.clone(), seen.clone());
        let (is_replaced, is_given_away) = blocking(move || {
            Ok(match folder {
                Some(folder) => (
                    !table.recognize_folder(&name, &folder),
                    name.starts_with('/') && !folder.origin.on_network && table.is_given_away(&name),
                ),
                None => (table.origin(&name).is_some(), false),
            })
        })
        .await?;
        found.substitute = is_replaced || is_given_away;
        found.outgoing |= is_given_away;
        match seen {
            Some(seen) => {
                (found.external, found.empty) = (seen.origin.on_network, seen.empty);
                (found.identity, found.real_path) = (seen.identity, seen.real);
                found.backups = seen.backups.filter(|_| path == found.name);
            }
            None if path != found.name => found.empty = true,
            None => return Ok(None),
        }
        Ok(Some(found))
    }

    /// Volumes that another host has created with a plugin.
    async fn in_plugins(&self, names: &[String], deadline: Instant) -> Result<Vec<FoundVolume>> {
        if names.is_empty() {
            return Ok(Vec::new());
        }
        let found = tokio::time::timeout_at(deadline, self.table.foreign().existing(names)).await;
        let found = found
            .map_err(|_| Error::unavailable("list the volumes of plugins: a plugin does not respond"))??;
        let external = |name| FoundVolume {
            name,
            external: true,
            ..FoundVolume::default()
        };
        Ok(found.into_iter().map(external).collect())
    }
}

impl VolumeTable {
    /// The first of these volumes that is in the place of the one that had the data. Blocks.
    pub fn find_substitute(&self, names: Vec<String>) -> Result<Option<String>> {
        let mounts = mount_table().map_err(io("read", "the mount table"))?;
        let mut all = names.into_iter();
        Ok(all.find(|name| !self.recognize_volume(name, self.has_files(name) == Ok(false), &mounts)))
    }

    /// With the host path that the volume binds. `None` for the incomplete copy of a move, for a retired volume,
    /// and if its directory was deleted.
    fn describe(&self, volume: Volume) -> Option<(FoundVolume, Option<String>)> {
        let (mark, bound) = (self.mark(&volume.name), self.driver().bound_path(&volume.name));
        let is_stored = self.stored(&volume.name).is_ok();
        let is_deleted = is_stored && matches!(self.path(&volume.name).try_exists(), Ok(false));
        let found = FoundVolume {
            external: !is_stored && bound.is_none(),
            outgoing: matches!(mark, Some(Mark::Outgoing(_))),
            empty: is_stored && self.has_files(&volume.name) == Ok(false),
            backups: self.backup_count(&volume.name).ok(),
            name: volume.name,
            ..FoundVolume::default()
        };
        let is_hidden = matches!(mark, Some(Mark::Incoming(_))) || self.is_retired(&found.name);
        (!is_deleted && !is_hidden).then_some((found, bound))
    }

    /// A container that binds a directory above a path is not counted: monitors and backup tools bind `/`.
    fn add_writers(&self, all: &mut [FoundVolume]) {
        let mut containers = self.containers.with_mount(&|point| point.rw);
        containers.retain(|container| !container.is_task && self.is_running(container));
        for found in all {
            let writes = |point: &MountPoint| match point.kind {
                MountType::Volume => point.name == found.name,
                MountType::Bind => Path::new(&point.source).starts_with(&found.name),
                _ => false,
            };
            let writers = containers.iter().filter(|container| {
                container
                    .mounts
                    .points
                    .iter()
                    .any(|point| point.rw && writes(point))
            });
            found.writers = writers.map(|container| container.name.clone()).collect();
        }
    }
}
