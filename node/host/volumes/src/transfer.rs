//! This node's part in the move of a volume, as source or target. The leader decides; a move changes or deletes only volumes
//! that carry its mark. The marks are on disk. The passes are in memory, so after a restart everything is copied again.
//!
//! The move of a container uses the same passes without marks: it writes only to the volume of a copy that has never started.

mod folder;
mod manifest;
mod undo;

pub(crate) use folder::clear;

use super::data::{Tar, archive_error, open};
use super::table::{ANONYMOUS, LOCAL, VolumeTable, error};
use crate::containers::Container;
use crate::error::{Error, Result, blocking, io};
use crate::locks::Hold;
use crate::pipe;
use crate::versions::seconds;
use shoal_api_backend::Class;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::KeptCopy;
use shoal_api_types::transfer::{Pass, Transfer, TransferAction, TransferReport};
use shoal_node_core_host::lifecycle::Time;
use shoal_node_drivers_archive::{self as archive, Mirror};
use shoal_node_drivers_volumes::Mark;
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio_util::sync::CancellationToken;

/// Beyond this, the idle session that was used longest ago is forgotten.
const SESSIONS_MAX: usize = 1024;
const ACTIVE_FOR: Duration = Duration::from_secs(60);

/// By move and volume.
#[derive(Default)]
pub(super) struct Sessions(parking_lot::Mutex<BTreeMap<(String, String), Entry>>);

#[derive(Default)]
struct Entry {
    epoch: u64,
    used: Option<Instant>,
    /// Ends the latest request.
    cancel: CancellationToken,
    session: Arc<Mutex<Session>>,
}

#[derive(Default)]
pub(super) struct Session {
    /// The last pass, if it was complete.
    pass: String,
    mirror: Option<Mirror>,
    /// Why the last pass failed here. A stream that breaks does not carry its reason.
    failure: Option<Error>,
    /// The container that the volume moves with.
    container: Option<String>,
    /// When the leader last worked on the copy of a host path.
    attended: Option<Instant>,
}

impl Sessions {
    /// Whether a move is working on the volume, or did so recently.
    pub fn is_active(&self, name: &str) -> bool {
        let is_active = |entry: &Entry| {
            Arc::strong_count(&entry.session) > 1 || entry.used.is_some_and(|at| at.elapsed() < ACTIVE_FOR)
        };
        self.0
            .lock()
            .iter()
            .any(|((_, volume), entry)| volume == name && is_active(entry))
    }

    /// Cancels the session's previous request and waits for its end.
    pub async fn enter(&self, transfer: &Transfer) -> Result<(OwnedMutexGuard<Session>, CancellationToken)> {
        let superseded = || Error::unavailable("a later request has superseded this one");
        let cancel = CancellationToken::new();
        let session = {
            let mut all = self.0.lock();
            let idle = all
                .iter()
                .filter(|(_, entry)| Arc::strong_count(&entry.session) == 1);
            if all.len() >= SESSIONS_MAX
                && let Some(oldest) = idle
                    .min_by_key(|(_, entry)| entry.used)
                    .map(|(key, _)| key.clone())
            {
                all.remove(&oldest);
            }
            let entry = all
                .entry((transfer.move_id.clone(), transfer.volume.clone()))
                .or_default();
            if transfer.epoch < entry.epoch {
                return Err(superseded());
            }
            (entry.epoch, entry.used) = (transfer.epoch, Some(Instant::now()));
            std::mem::replace(&mut entry.cancel, cancel.clone()).cancel();
            entry.session.clone()
        };
        let session = session.lock_owned().await;
        match cancel.is_cancelled() {
            true => Err(superseded()),
            false => Ok((session, cancel)),
        }
    }
}

impl Session {
    /// Returns the copy that the pass builds on. Until the pass ends well, no other can build on it.
    fn begin(&mut self, pass: &Pass) -> Result<Option<Mirror>> {
        if !pass.base.is_empty() && pass.base != self.pass {
            return Err(Error::unavailable("the previous pass was interrupted"));
        }
        (self.pass, self.failure) = (String::new(), None);
        Ok(self.mirror.take().filter(|_| !pass.base.is_empty()))
    }

    fn end(&mut self, pass: Pass, result: Result<()>) -> Result<()> {
        match &result {
            Ok(()) => self.pass = pass.id,
            Err(error) if error.class == Class::Unavailable => {}
            Err(error) => self.failure = Some(error.clone()),
        }
        result
    }
}

impl VolumeTable {
    /// Blocks.
    pub(super) fn perform(
        &self,
        transfer: &Transfer,
        action: TransferAction,
        session: &mut Session,
    ) -> Result<TransferReport> {
        let name = &transfer.volume;
        if name.starts_with('/') {
            return self.perform_on_folder(transfer, action, session);
        }
        let own = |mark: fn(String) -> Mark| Some(mark(transfer.move_id.clone()));
        match action {
            TransferAction::Inspect => return self.survey(transfer),
            TransferAction::SeedStandby(set) => {
                // The seed only saves traffic, so the move ends without it.
                if let Err(error) = self.seed_standby(&set, name, own(Mark::Outgoing)) {
                    if error.class == Class::Unavailable {
                        return Err(error);
                    }
                    tracing::warn!(volume = name, %error, "could not turn a moved volume into its standby copy");
                }
                return self.perform(transfer, TransferAction::Delete, session);
            }
            TransferAction::Release | TransferAction::Delete | TransferAction::Attach(_) => {
                *session = Session::default()
            }
            _ => {}
        }
        let _turn = self.changing.blocking_lock();
        let mark = self.mark(name);
        match action {
            TransferAction::Status => session.failure.take().map_or(Ok(()), Err)?,
            TransferAction::CheckContainer(id) => self.check_anonymous_volumes(&id)?,
            TransferAction::Attach(id) => {
                self.only_user(name, &id)?;
                session.container = Some(id);
            }
            TransferAction::Reserve(original) if mark != own(Mark::Incoming) => {
                *session = Session::default();
                if mark != own(Mark::Arrived) {
                    self.make_way(name)?;
                }
                self.reserve(name, original, own(Mark::Incoming))?;
            }
            TransferAction::Activate if mark == own(Mark::Incoming) => {
                self.set_mark(name, own(Mark::Arrived))?;
                if self.was_moved(name) {
                    self.accept(name);
                }
            }
            TransferAction::Activate if mark != own(Mark::Arrived) => return Err(copy_is_gone(name)),
            TransferAction::Release if mark == own(Mark::Outgoing) => self.set_mark(name, None)?,
            TransferAction::Discard if mark == own(Mark::Incoming) => self.remove_locked(name)?,
            // The move was undone while it unlocked the copy.
            TransferAction::Discard if mark == own(Mark::Arrived) && !self.was_used(transfer) => {
                self.remove_locked(name)?
            }
            TransferAction::Delete if mark == own(Mark::Outgoing) => {
                self.remove_locked(name)?;
                self.trace_moved(name);
            }
            // It has become the standby copy.
            TransferAction::Delete if self.was_removed(name) => self.trace_moved(name),
            // Done already, or the volume is not this move's.
            _ => {}
        }
        Ok(TransferReport {
            pass: session.pass.clone(),
            reads_manifests: true,
            // A seed would delete the kept versions on the disk.
            has_standby: mark == own(Mark::Incoming)
                && self.standby_data(name).is_some()
                && !self.has_own_disk(name),
            ..TransferReport::default()
        })
    }

    pub(super) async fn send_pass(&self, transfer: Transfer, pass: Pass) -> Result<Tar> {
        let (mut session, cancel) = self.sessions.enter(&transfer).await?;
        let table = self.clone();
        blocking(move || {
            let name = &transfer.volume;
            let _turn = table.changing.blocking_lock();
            match &session.container {
                Some(id) => drop(table.only_user(name, id)?),
                None => table.check_movable(&transfer)?,
            }
            let mirror = session.begin(&pass)?;
            if pass.last {
                if session.container.is_none() {
                    table.set_mark(name, Some(Mark::Outgoing(transfer.move_id.clone())))?;
                }
                table.check_idle(name)?;
            }
            let (top, reading) = (open(&table.path(name))?, Hold::new(&table, name, "copy"));
            pipe::produce(cancel, move |out| {
                let _reading = reading;
                let mirror = mirror.unwrap_or_else(|| Mirror::new(archive::data_bytes(top.as_fd())));
                let sent = mirror.send(top.as_fd(), (!pass.last).then(SystemTime::now), out);
                let sent = sent.map(|mirror| session.mirror = Some(mirror));
                session.end(pass, sent.map_err(archive_error))
            })
        })
        .await
    }

    pub(super) async fn receive_pass(&self, transfer: Transfer, pass: Pass, tar: Tar) -> Result<()> {
        let (mut session, cancel) = self.sessions.enter(&transfer).await?;
        let top = {
            let _turn = self.changing.lock().await;
            match &session.container {
                Some(id) => self.check_never_started(&transfer.volume, id)?,
                None if self.mark(&transfer.volume) == Some(Mark::Incoming(transfer.move_id.clone())) => {}
                None => return Err(copy_is_gone(&transfer.volume)),
            }
            open(&self.path(&transfer.volume))?
        };
        session.begin(&pass)?;
        let (reader, feed) = pipe::reader(tar, cancel);
        let table = self.clone();
        let work = pipe::thread(move || {
            let received = match pass.base.is_empty() {
                true if table.has_own_disk(&transfer.volume) => {
                    let path = table.path(&transfer.volume);
                    clear(&path).map_err(io("prepare", path.display()))?;
                    archive::update(top.as_fd(), reader)
                }
                true => archive::restore(top.as_fd(), reader).map(drop),
                false => archive::update(top.as_fd(), reader),
            };
            session.end(pass, received.map_err(interrupted))
        })?;
        tokio::join!(work, feed).0
    }

    pub(super) fn created_at(&self, name: &str) -> Time {
        let created: Option<Timestamp> = self
            .get(name)
            .ok()
            .and_then(|volume| volume.created_at.parse().ok());
        Time(created.map_or(0, |at| at.seconds.saturating_mul(1_000_000_000)))
    }

    fn survey(&self, transfer: &Transfer) -> Result<TransferReport> {
        self.check_movable(transfer)?;
        let volume = self.get(&transfer.volume)?;
        Ok(TransferReport {
            bytes: archive::data_bytes(open(&self.path(&volume.name))?.as_fd()),
            origins: self.next_origins(&volume.name)?,
            labels: volume.labels,
            options: volume.options,
            ..TransferReport::default()
        })
    }

    fn check_movable(&self, transfer: &Transfer) -> Result<()> {
        let name = &transfer.volume;
        self.stored(name)?;
        if self.is_locked(name) && self.mark(name) != Some(Mark::Outgoing(transfer.move_id.clone())) {
            return Err(Error::conflict(format!(
                "volume {name} is locked by another move"
            )));
        }
        // The leader checks the tasks.
        let users = self.containers_with(name);
        match users.iter().find(|user| !user.is_task) {
            Some(user) => Err(Error::conflict(format!(
                "volume {name} is also used by container {}",
                user.name
            ))),
            None => Ok(()),
        }
    }

    /// Returns the container `id`, if no other has the volume and the volume is free to move.
    fn only_user(&self, name: &str, id: &str) -> Result<Container> {
        self.stored(name)?;
        if self.is_locked(name) {
            return Err(Error::conflict(format!(
                "volume {name} is locked by another move"
            )));
        }
        let mut users = self.containers_with(name);
        if let Some(other) = users.iter().find(|user| user.mounts.container != id) {
            return Err(Error::conflict(format!(
                "volume {name} is also used by container {}",
                other.name
            )));
        }
        users
            .pop()
            .ok_or_else(|| Error::conflict(format!("container {id} does not use volume {name}")))
    }

    fn check_never_started(&self, name: &str, id: &str) -> Result<()> {
        let user = self.only_user(name, id)?;
        match self.is_running(&user) || user.state.started_at.0 > 0 {
            true => Err(Error::conflict(format!(
                "cannot replace the data of container {}: it has been started",
                user.name
            ))),
            false => Ok(()),
        }
    }

    fn check_anonymous_volumes(&self, container: &str) -> Result<()> {
        let Some(container) = self.containers.get(container) else {
            return Ok(());
        };
        for point in container.mounts.volume_points() {
            let is_anonymous = self
                .stored(&point.name)
                .is_ok_and(|volume| volume.labels.contains_key(ANONYMOUS));
            if is_anonymous && self.has_files(&point.name)? {
                return Err(Error::conflict(format!(
                    "the files at {} are in an anonymous volume, which no new task gets: use --force to move without them",
                    point.destination
                )));
            }
        }
        Ok(())
    }

    /// On the standby's node, keeps the files that are in the way as a version, like a failover.
    fn make_way(&self, name: &str) -> Result<()> {
        if self.standby_data(name).is_none()
            || self.stored(name).is_err()
            || !self.has_files(name)?
            || self.containers_with(name).iter().any(|user| !user.is_task)
        {
            return Ok(());
        }
        self.check_idle(name)?;
        self.check_not_pending(name)?;
        let names = [name.to_owned()];
        self.keep_locked(&names, self.free_time(&names, seconds()), KeptCopy::OUTDATED)
    }

    fn reserve(&self, name: &str, original: TransferReport, mark: Option<Mark>) -> Result<()> {
        if let Some(Mark::Outgoing(_)) = self.mark(name) {
            return Err(Error::conflict(format!(
                "volume {name} is the original that an earlier move has kept: run `shoal volume backup -o FILE NODE/{name}` \
                 and `shoal volume rm --force NODE/{name}`, then repeat this move"
            )));
        }
        if self.attach_disk(name)? {
            self.check_vacant(name)?;
            check_room(name, &self.path(name), original.bytes)?;
            self.renew(name, original.labels, mark, true)?;
            return self.set_origins(name, original.origins);
        }
        // An empty one may be the mount point of a disk that is not mounted.
        if self.get(name).is_ok() {
            return Err(Error::conflict(format!(
                "volume {name} already exists, and a move never overwrites one. It may hold data that exists nowhere else: \
                 choose another node, or run `shoal volume backup -o FILE NODE/{name}` before you remove it"
            )));
        }
        let staged = self.driver().stage(name, original.options).map_err(error)?;
        check_room(name, &staged.path(), original.bytes)?;
        self.driver()
            .publish(vec![(staged, original.labels)], mark)
            .map_err(error)?;
        self.emit("create", name, LOCAL);
        self.set_origins(name, original.origins)
    }

    /// Refuses a volume on its own disk that has files, or a user who could write some.
    fn check_vacant(&self, name: &str) -> Result<()> {
        self.check_idle(name)?;
        self.check_not_pending(name)?;
        let why = match self.containers_with(name).iter().find(|user| !user.is_task) {
            Some(user) => format!("is used by container {}: remove that", user.name),
            None if self.has_files(name)? => {
                "has files on its own disk, and a move overwrites none: move them away".to_owned()
            }
            None => return Ok(()),
        };
        Err(Error::conflict(format!(
            "volume {name} {why}, or choose another node"
        )))
    }

    pub(super) fn set_mark(&self, name: &str, mark: Option<Mark>) -> Result<()> {
        self.driver().set_mark(name, mark).map_err(error)?;
        self.locks.changed.send_replace(());
        Ok(())
    }

    /// Removes a locked volume although the containers of ended tasks, which are kept for their logs, still name it. Blocks,
    /// and needs the lock `changing`. One on its own disk stays as an empty volume, and only a move's copy is deleted there.
    pub(super) fn remove_locked(&self, name: &str) -> Result<()> {
        self.check_idle(name)?;
        self.check_not_pending(name)?;
        if self.has_own_disk(name) {
            return match self.mark(name) {
                Some(Mark::Outgoing(_)) => self.vacate(KeptCopy {
                    name: name.to_owned(),
                    until: self.free_time(&[name.to_owned()], seconds()),
                    reason: "move".to_owned(),
                    ..KeptCopy::default()
                }),
                _ => self.discard_copy(name),
            };
        }
        self.driver().remove(name).map_err(error)?;
        self.emit("destroy", name, LOCAL);
        Ok(())
    }
}

fn check_room(name: &str, directory: &Path, bytes: u64) -> Result<()> {
    let disk = crate::space::measure(directory)?;
    match disk.f_bavail.saturating_mul(disk.f_frsize) {
        free if free < bytes => Err(Error::conflict(format!(
            "no space left for volume {name}: it needs {} MiB, and {} MiB are free",
            bytes.div_ceil(1 << 20),
            free >> 20
        ))),
        _ => Ok(()),
    }
}

fn interrupted(error: archive::Error) -> Error {
    match error {
        // The stream ended early.
        archive::Error::Refused(why) => Error::unavailable(why),
        error => archive_error(error),
    }
}

fn copy_is_gone(name: &str) -> Error {
    Error::conflict(format!("the copy of volume {name} was removed or replaced"))
}
