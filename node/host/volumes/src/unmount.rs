//! Unmounts what no longer has a user, and repeats the calls that a plugin has missed or refused.

use crate::error::blocking;
use crate::mount_journal::Key;
use crate::mounted::{FailedUnmount, Retries};
use crate::plugin::NotUnmounted;
use crate::table::{LOCAL, VolumeTable, error};
use std::time::Duration;
use tokio::time::Instant;

const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// A call that a plugin refuses for this long is dropped. One that it has never received is kept while the volume exists.
const RETRY_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long the daemon's exit waits for plugins to unmount their volumes.
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(10);

impl VolumeTable {
    pub(crate) fn unmount_soon(&self, volume: &Key) {
        let (table, volume) = (self.clone(), volume.clone());
        shoal_node_spawn::spawn(async move {
            table.unmount_unused(&volume).await;
            table.retry(&volume).await;
        });
    }

    /// One attempt. A failure is only logged: no client waits for it.
    pub(crate) async fn unmount_unused(&self, volume: &Key) {
        let mounted = self.users().of(volume);
        let mut turn = mounted.turn.lock().await;
        self.unmount_ended(volume, &mut turn, "").await;
        if volume.driver == LOCAL && mounted.users.lock().is_empty() && self.driver().is_mount(&volume.name) {
            let (driver, name) = (self.driver().clone(), volume.name.clone());
            if let Err(error) = blocking(move || driver.unmount(&name).map_err(error)).await {
                tracing::warn!(
                    volume = volume.name,
                    error = error.message,
                    "could not unmount a volume"
                );
            }
        }
    }

    /// Sends a plugin the `Unmount` of each mount whose user has ended.
    pub(crate) async fn unmount_ended(&self, volume: &Key, turn: &mut Retries, except: &str) {
        let journal = &self.foreign().journal;
        let users = self.users().of(volume).users.lock().clone();
        let mut ended = journal.ids(volume);
        ended.retain(|id| !users.contains_key(id));
        turn.failed.retain(|id, _| ended.contains(id));
        ended.remove(except);
        for id in ended {
            let earlier = turn.failed.get(&id).copied();
            let is_repeat = earlier.is_some_and(|failed| failed.was_received);
            let is_old = earlier.is_some_and(|failed| failed.since.elapsed() > RETRY_TIMEOUT);
            if is_old && (is_repeat || self.foreign().get(&volume.name).is_none()) {
                tracing::warn!(
                    volume = volume.name,
                    used_by = id,
                    "could not unmount a volume for an hour; giving up"
                );
                journal.remove(volume, &id).await;
                continue;
            }
            // A plugin that only counts calls would unmount the volume under its other users.
            if is_repeat && !users.is_empty() {
                continue;
            }
            let Err(NotUnmounted { error, was_received }) = self.foreign().unmount(volume, &id).await else {
                turn.failed.remove(&id);
                continue;
            };
            if earlier.is_none() {
                tracing::warn!(
                    volume = volume.name,
                    used_by = id,
                    // Its key until 0.2.0.
                    user = id,
                    error = error.message,
                    "could not unmount a volume"
                );
            }
            let since = earlier.map_or_else(Instant::now, |failed| failed.since);
            turn.failed.insert(
                id,
                FailedUnmount {
                    since,
                    was_received: was_received || is_repeat,
                },
            );
        }
    }

    /// Runs while calls are outstanding, once for each volume.
    async fn retry(&self, volume: &Key) {
        let mounted = self.users().of(volume);
        let mut turn = mounted.turn.lock().await;
        if std::mem::replace(&mut turn.has_worker, true) {
            return;
        }
        let mut delay = RETRY_DELAY_MIN;
        while !turn.failed.is_empty() {
            drop(turn);
            tokio::time::sleep(delay).await;
            delay = RETRY_DELAY_MAX.min(delay * 2);
            turn = mounted.turn.lock().await;
            self.unmount_ended(volume, &mut turn, "").await;
        }
        turn.has_worker = false;
    }

    /// Waits until the background releases of stopped containers are done.
    pub async fn wait_for_unmounts(&self) {
        let unmounted = async {
            for volume in self.users().volumes() {
                while !self.users().of(&volume).users.lock().is_empty() {
                    tokio::time::sleep(EXIT_POLL_INTERVAL).await;
                }
                self.unmount_unused(&volume).await;
            }
        };
        if tokio::time::timeout(EXIT_TIMEOUT, unmounted).await.is_err() {
            tracing::warn!("could not unmount all volumes before stopping the plugins");
        }
    }

    /// After every container is known: what is mounted and used by nobody was left by a daemon that was killed.
    pub async fn sweep(&self) {
        for volume in self.driver().list() {
            if self.driver().is_mount(&volume.name) {
                self.unmount_unused(&Key::new(&volume.name, LOCAL)).await;
            }
        }
        for volume in self.foreign().journal.volumes() {
            self.unmount_soon(&volume);
        }
    }
}
