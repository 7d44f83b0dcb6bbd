//! Volumes that are mounted while somebody uses them: at the first container's start, until after the last one's end.

use super::table::{LOCAL, VolumeTable, error};
use crate::containers::Mounts;
use crate::error::{Result, blocking};
use crate::mount_journal::Key;
use parking_lot::Mutex;
use shoal_api_types::mount::{MountPoint, MountType};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::time::Instant;

/// How long a plugin that hangs may delay the daemon's start, for each volume.
const RECOVERY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);

/// The state of each volume that was mounted.
#[derive(Clone, Default)]
pub(crate) struct Users(Arc<Mutex<BTreeMap<Key, Arc<Mounted>>>>);

#[derive(Default)]
pub(crate) struct Mounted {
    /// With the path that each got, if it is known. A user leaves without waiting for `turn`, so that a restart's mount never
    /// overtakes the release before it.
    pub users: Mutex<BTreeMap<String, Option<PathBuf>>>,
    /// One change at a time: a plugin may be slow.
    pub turn: tokio::sync::Mutex<Retries>,
}

#[derive(Default)]
pub(crate) struct Retries {
    /// By the ID of the mount.
    pub failed: BTreeMap<String, FailedUnmount>,
    pub has_worker: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct FailedUnmount {
    pub since: Instant,
    pub was_received: bool,
}

impl Users {
    pub fn of(&self, volume: &Key) -> Arc<Mounted> {
        self.0.lock().entry(volume.clone()).or_default().clone()
    }

    pub fn volumes(&self) -> Vec<Key> {
        self.0.lock().keys().cloned().collect()
    }
}

/// Keeps volumes mounted for something other than a running container. They are released in the background.
pub struct Lease {
    table: VolumeTable,
    volumes: BTreeSet<Key>,
    user: String,
    /// A lease may be dropped on a thread without a runtime.
    runtime: tokio::runtime::Handle,
}

impl Drop for Lease {
    fn drop(&mut self) {
        let _runtime = self.runtime.enter();
        for volume in &self.volumes {
            self.table.leave(volume, &self.user);
        }
    }
}

impl VolumeTable {
    /// Mounts a container's volumes for access to its files. For a running one, only those whose path was lost with the
    /// previous daemon. `None` if there is nothing to mount.
    pub async fn lease(&self, mounts: &Mounts, is_running: bool) -> Result<Option<Lease>> {
        let mut volumes = self.to_mount(mounts);
        if is_running {
            let is_known = |volume: &Key| {
                matches!(
                    self.users().of(volume).users.lock().get(&mounts.container),
                    Some(Some(_))
                )
            };
            volumes.retain(|volume| !is_known(volume));
        } else {
            self.check_unlocked(mounts)?;
        }
        if volumes.is_empty() {
            return Ok(None);
        }
        let lease = Lease {
            table: self.clone(),
            volumes,
            user: crate::new_id(),
            runtime: tokio::runtime::Handle::current(),
        };
        for volume in &lease.volumes {
            self.mount_for(volume, &lease.user).await?;
        }
        Ok(Some(lease))
    }

    /// `None` for a plain directory. An empty `driver` is the one that the table has for the name.
    fn key(&self, name: &str, driver: &str) -> Option<Key> {
        match driver {
            LOCAL => self.driver().is_mount(name).then(|| Key::new(name, LOCAL)),
            "" => self
                .foreign()
                .get(name)
                .map(|known| Key::new(name, &known.driver))
                .or_else(|| self.key(name, LOCAL)),
            plugin => Some(Key::new(name, plugin)),
        }
    }

    fn to_mount(&self, mounts: &Mounts) -> BTreeSet<Key> {
        mounts
            .volume_points()
            .filter_map(|point| self.key(&point.name, &point.driver))
            .collect()
    }

    /// Makes the volumes of a container that starts usable. Where each is that is not where the record says. What was
    /// mounted before a failure is released by whoever releases the container.
    pub async fn mount_all(&self, mounts: &Mounts) -> Result<BTreeMap<String, PathBuf>> {
        self.locks.launched.lock().insert(mounts.container.clone());
        self.check_unlocked(mounts)?;
        self.note_use(mounts).await;
        let mut places = BTreeMap::new();
        for volume in self.to_mount(mounts) {
            let place = self.mount_for(&volume, &mounts.container).await?;
            // The plugin has it after all.
            if volume.driver != LOCAL && self.get(&volume.name).is_err() {
                self.foreign().adopt(&volume.name, &volume.driver)?;
            }
            places.insert(volume.name, place);
        }
        Ok(places)
    }

    /// A record says where the container's volumes were when it was made. The data root may have been moved since.
    pub fn relocate<'a>(&self, points: impl Iterator<Item = &'a mut MountPoint>) {
        for point in points.filter(|p| p.kind == MountType::Volume && matches!(p.driver.as_str(), "" | LOCAL))
        {
            if let Ok(path) = self.driver().path(&point.name) {
                point.source = path.display().to_string();
            }
        }
    }

    /// Where those of a container's volumes are that are mounted now and not where its record says.
    pub fn places(&self, mounts: &Mounts) -> BTreeMap<String, PathBuf> {
        let place = |volume: Key| {
            let mounted = self.users().of(&volume);
            let users = mounted.users.lock();
            let place = users
                .get(&mounts.container)
                .into_iter()
                .chain(users.values())
                .flatten()
                .next()?;
            Some((volume.name, place.clone()))
        };
        self.to_mount(mounts).into_iter().filter_map(place).collect()
    }

    /// For one user, who calls [`VolumeTable::unmount`] also after an error. `None` for a plain volume.
    pub async fn mount(&self, name: &str, user: &str) -> Result<Option<PathBuf>> {
        match self.key(name, "") {
            Some(volume) => self.mount_for(&volume, user).await.map(Some),
            None => Ok(None),
        }
    }

    /// Ends a [`VolumeTable::mount`] in the background.
    pub fn unmount(&self, name: &str, user: &str) {
        for volume in self.users().volumes().iter().filter(|volume| volume.name == name) {
            self.leave(volume, user);
        }
    }

    async fn mount_for(&self, volume: &Key, user: &str) -> Result<PathBuf> {
        let mounted = self.users().of(volume);
        let mut turn = mounted.turn.lock().await;
        let known = mounted.users.lock().get(user).cloned().flatten();
        if let Some(place) = known {
            return Ok(place);
        }
        // A plugin that allows one mount at a time needs the unmounts first.
        self.unmount_ended(volume, &mut turn, user).await;
        let place = if volume.driver == LOCAL {
            let (driver, name) = (self.driver().clone(), volume.name.clone());
            blocking(move || driver.mount(&name).map_err(error)).await?;
            self.path(&volume.name)
        } else {
            self.foreign().mount(volume, user).await?
        };
        turn.failed.remove(user);
        mounted.users.lock().insert(user.into(), Some(place.clone()));
        Ok(place)
    }

    /// A container's process has ended: its volumes are released in the background.
    pub fn release(&self, mounts: &Mounts) {
        self.locks.launched.lock().remove(&mounts.container);
        for volume in self.to_mount(mounts) {
            self.leave(&volume, &mounts.container);
        }
    }

    fn leave(&self, volume: &Key, user: &str) {
        self.users().of(volume).users.lock().remove(user);
        self.unmount_soon(volume);
    }

    /// Registers a container that was running under the previous daemon. All come before the first release, which would take
    /// the others' mounts for ended ones.
    pub async fn readopt(&self, mounts: &Mounts) {
        for volume in self.to_mount(mounts) {
            let place = (volume.driver == LOCAL).then(|| self.path(&volume.name));
            self.users()
                .of(&volume)
                .users
                .lock()
                .insert(mounts.container.clone(), place);
            // Earlier releases have no journal.
            if volume.driver != LOCAL
                && let Err(error) = self.foreign().journal.add(&volume, &mounts.container).await
            {
                tracing::warn!(volume = volume.name, %error, "could not save the mount of a volume");
            }
        }
    }

    /// Queries plugins for the paths of a readopted container's volumes.
    pub async fn locate(&self, mounts: &Mounts) {
        for volume in self.to_mount(mounts) {
            if volume.driver != LOCAL {
                let place = self.foreign().mountpoint(&volume.name, &volume.driver);
                let place = tokio::time::timeout(RECOVERY_TIMEOUT, place).await.ok().flatten();
                self.users()
                    .of(&volume)
                    .users
                    .lock()
                    .insert(mounts.container.clone(), place);
            }
        }
    }
}
