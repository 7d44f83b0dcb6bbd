//! Volumes that are mounted while somebody uses them: at the first container's start, until after the last one's end.

use super::table::{LOCAL, VolumeTable, error};
use crate::containers::Mounts;
use crate::error::{Result, blocking};
use shoal_api_types::mount::{MountPoint, MountType};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::Mutex;

/// How long a plugin that hangs may delay the daemon's start, for each volume.
const RECOVERY_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(10);
/// How long the daemon's exit waits for plugins to unmount their volumes.
const UNMOUNT_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);
const UNMOUNT_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(10);

/// Who uses which volume now. One change at a time for each volume: a plugin may be slow.
#[derive(Clone, Default)]
pub struct Users {
    by_volume: Arc<parking_lot::Mutex<BTreeMap<String, Arc<Mutex<BTreeSet<String>>>>>>,
    /// Where plugins have put those that are mounted.
    places: Arc<parking_lot::Mutex<BTreeMap<String, PathBuf>>>,
}

impl Users {
    fn of(&self, volume: &str) -> Arc<Mutex<BTreeSet<String>>> {
        self.by_volume.lock().entry(volume.into()).or_default().clone()
    }
}

/// Keeps volumes mounted for something other than a running container. They are released in the background.
pub struct Lease {
    table: VolumeTable,
    names: Vec<String>,
    user: String,
    /// A lease may be dropped on a thread without a runtime.
    runtime: tokio::runtime::Handle,
}

impl Drop for Lease {
    fn drop(&mut self) {
        let (table, names, user) = (self.table.clone(), self.names.clone(), self.user.clone());
        self.runtime.spawn(async move {
            for name in names {
                table.unmount(&name, &user).await;
            }
        });
    }
}

impl VolumeTable {
    /// Mounts the volumes of a stopped container. `None` if all are plain directories.
    pub async fn lease(&self, mounts: &Mounts) -> Result<Option<Lease>> {
        self.check_unlocked(mounts)?;
        let mut names = mounts.volumes();
        names.retain(|name| self.needs_mount(name));
        if names.is_empty() {
            return Ok(None);
        }
        let lease = Lease {
            table: self.clone(),
            names: names.into_iter().collect(),
            user: crate::new_id(),
            runtime: tokio::runtime::Handle::current(),
        };
        for name in &lease.names {
            self.mount(name, &lease.user).await?;
        }
        Ok(Some(lease))
    }

    fn needs_mount(&self, name: &str) -> bool {
        self.foreign().get(name).is_some() || self.driver().is_mount(name)
    }

    /// Makes the volumes of a container that starts usable. Where each is that is not where the record says. What was
    /// mounted before a failure is released by whoever releases the container.
    pub async fn mount_all(&self, mounts: &Mounts) -> Result<BTreeMap<String, PathBuf>> {
        self.locks.launched.lock().insert(mounts.container.clone());
        self.check_unlocked(mounts)?;
        let mut places = BTreeMap::new();
        for name in mounts.volumes() {
            if let Some(place) = self.mount(&name, &mounts.container).await? {
                places.insert(name, place);
            }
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
        let places = self.users().places.lock();
        let of = |name: String| places.get(&name).map(|place| (name, place.clone()));
        mounts.volumes().into_iter().filter_map(of).collect()
    }

    /// For one user. `None` for a plain volume.
    pub async fn mount(&self, name: &str, user: &str) -> Result<Option<PathBuf>> {
        let foreign = self.foreign().get(name);
        if foreign.is_none() && !self.driver().is_mount(name) {
            return Ok(None);
        }
        let users = self.users().of(name);
        let mut users = users.lock().await;
        let place = match foreign {
            Some(known) => self.foreign().mount(name, &known.driver, user).await?,
            None => {
                let (driver, owned) = (self.driver().clone(), name.to_string());
                blocking(move || driver.mount(&owned).map_err(error)).await?;
                self.path(name)
            }
        };
        users.insert(user.into());
        self.users().places.lock().insert(name.into(), place.clone());
        Ok(Some(place))
    }

    /// `user` is over. Unmounts what nobody uses any more; a failure is only logged, there is nobody to tell.
    pub async fn unmount(&self, name: &str, user: &str) {
        let foreign = self.foreign().get(name);
        if foreign.is_none() && !self.driver().is_mount(name) {
            return;
        }
        let users = self.users().of(name);
        let mut users = users.lock().await;
        // A plugin is told once for each time it was asked.
        let used = users.remove(user);
        if users.is_empty() {
            self.users().places.lock().remove(name);
        }
        let done = match foreign {
            Some(known) if used => self.foreign().unmount(name, &known.driver, user).await,
            Some(_) => Ok(()),
            None if users.is_empty() => {
                let (driver, owned) = (self.driver().clone(), name.to_string());
                blocking(move || driver.unmount(&owned).map_err(error)).await
            }
            None => Ok(()),
        };
        if let Err(error) = done {
            tracing::warn!(
                volume = name,
                used_by = user,
                error = error.message,
                "could not unmount a volume"
            );
        }
    }

    /// A container's process has ended: its volumes are released in the background.
    pub fn release(&self, mounts: &Mounts) {
        self.locks.launched.lock().remove(&mounts.container);
        let wanted = mounts.volumes();
        if !wanted.iter().any(|name| self.needs_mount(name)) {
            return;
        }
        let (table, user) = (self.clone(), mounts.container.clone());
        tokio::spawn(async move {
            for name in wanted {
                table.unmount(&name, &user).await;
            }
        });
    }

    /// Waits until the background releases of stopped containers are done.
    pub async fn wait_for_unmounts(&self) {
        let volumes: Vec<_> = self.users().by_volume.lock().values().cloned().collect();
        let unmounted = async {
            for users in volumes {
                while !users.lock().await.is_empty() {
                    tokio::time::sleep(UNMOUNT_POLL_INTERVAL).await;
                }
            }
        };
        if tokio::time::timeout(UNMOUNT_TIMEOUT, unmounted).await.is_err() {
            tracing::warn!("could not unmount all volumes before stopping the plugins");
        }
    }

    /// A container that ran on while there was no daemon uses its volumes.
    pub async fn readopt(&self, mounts: &Mounts) {
        for name in mounts.volumes() {
            let place = match self.foreign().get(&name) {
                Some(known) => {
                    let place = self.foreign().mountpoint(&name, &known.driver);
                    tokio::time::timeout(RECOVERY_TIMEOUT, place).await.ok().flatten()
                }
                None if self.driver().is_mount(&name) => Some(self.path(&name)),
                None => continue,
            };
            self.users()
                .of(&name)
                .lock()
                .await
                .insert(mounts.container.clone());
            if let Some(place) = place {
                self.users().places.lock().insert(name, place);
            }
        }
    }

    /// After every container is known: what is mounted and used by nobody was left by a daemon that was killed.
    pub async fn sweep(&self) {
        for volume in self.driver().list() {
            if self.driver().is_mount(&volume.name) && self.users().of(&volume.name).lock().await.is_empty() {
                let (driver, owned) = (self.driver().clone(), volume.name.clone());
                if let Err(error) = blocking(move || driver.unmount(&owned).map_err(error)).await {
                    tracing::warn!(
                        volume = volume.name,
                        error = error.message,
                        "could not unmount an unused volume"
                    );
                }
            }
        }
    }
}
