//! The contents of local volumes as streams: backup and restore. A move's requests are handled in `transfer`.

use super::table::{ANONYMOUS, LOCAL, Volume, VolumeTable, error};
use crate::browse;
use crate::error::{Error, Result, blocking, io, rejected};
use crate::locks::Hold;
use crate::pipe::{self, produce};
use crate::versions::FIXTURES;
use async_trait::async_trait;
use shoal_api_backend::{BoxStream, Bytes, Class, VolumeData};
use shoal_api_types::files::Directory;
use shoal_api_types::transfer::{Pass, Transfer, TransferAction, TransferReport, VolumeIdentity};
use shoal_node_core_host::lifecycle::Phase;
use shoal_node_drivers_archive as archive;
use shoal_node_drivers_volumes::Mark;
use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;
use std::path::Path;
use tokio_util::sync::CancellationToken;

pub(super) type Tar = BoxStream<Result<Bytes>>;

#[async_trait]
impl VolumeData for VolumeTable {
    async fn backup(&self, name: &str, live: bool) -> Result<Tar> {
        let mut labels = self.stored(name)?.labels;
        labels.remove(ANONYMOUS);
        self.check_complete(name)?;
        let starts = (!live).then(|| self.writer_starts(name)).transpose()?;
        let (top, table, name) = (open(&self.path(name))?, self.clone(), name.to_owned());
        // Keeps the volume from being removed or replaced, which would look like an archive of fewer files.
        let reading = Hold::new(self, &name, "copy");
        produce(CancellationToken::new(), move |out| {
            let _reading = reading;
            let check = || match starts {
                Some(before) if table.writer_starts(&name)? > before => Err(Error::conflict(format!(
                    "a container was started with volume {name} during its backup"
                ))),
                _ => Ok(()),
            };
            archive::backup(top.as_fd(), labels, Checked(out, check))
                .map(drop)
                .map_err(archive_error)
        })
    }

    async fn restore(&self, name: &str, replace: bool, tar: Tar) -> Result<()> {
        let restored = async {
            self.replaceable(name, replace)?;
            let (table, name) = (self.clone(), name.to_owned());
            let (reader, feed) = pipe::reader(tar, CancellationToken::new());
            let work = pipe::thread(move || {
                let staged = table.stage(&name, replace)?;
                let labels =
                    archive::restore(open(&staged.path())?.as_fd(), reader).map_err(archive_error)?;
                table.publish_all(vec![(staged, labels)], replace)
            })?;
            tokio::join!(work, feed).0
        };
        restored
            .await
            .map_err(|e| e.context(format!("could not restore volume {name}")))?;
        self.standbys().report_restore(name).await
    }

    async fn list_files(&self, name: &str, path: &str) -> Result<Directory> {
        browse::list(self.open_for_reading(name).await?, path).await
    }

    async fn read_file(&self, name: &str, path: &str) -> Result<BoxStream<Result<Bytes>>> {
        browse::read(self.open_for_reading(name).await?, path, CancellationToken::new()).await
    }

    async fn step(&self, transfer: Transfer, action: TransferAction) -> Result<TransferReport> {
        if matches!(action, TransferAction::Commit | TransferAction::Recall) {
            return self.recall(transfer, action == TransferAction::Commit).await;
        }
        let Some(transfer) = self.admit_undo(transfer, &action).await? else {
            return Ok(TransferReport::default());
        };
        let (table, (mut session, _)) = (self.clone(), self.sessions.enter(&transfer).await?);
        // The thread holds the session, so a request that is dropped still ends before the next begins.
        blocking(move || table.perform(&transfer, action, &mut session)).await
    }

    async fn send(&self, transfer: Transfer, pass: Pass) -> Result<Tar> {
        match pass.base == Pass::MANIFEST {
            _ if transfer.volume.starts_with('/') => self.send_folder(transfer, pass).await,
            true => self.send_manifest(transfer, pass).await,
            false => self.send_pass(transfer, pass).await,
        }
    }

    async fn receive(&self, transfer: Transfer, pass: Pass, tar: Tar) -> Result<()> {
        match pass.base == Pass::MANIFEST {
            _ if transfer.volume.starts_with('/') => self.receive_folder(transfer, pass, tar).await,
            true => self.receive_manifest(transfer, pass, tar).await,
            false => self.receive_pass(transfer, pass, tar).await,
        }
    }
}

impl VolumeTable {
    /// Blocks.
    pub fn identity(&self, name: &str) -> Result<VolumeIdentity> {
        self.stored(name)?;
        let volume = self.driver().identify(name, crate::new_id()).map_err(error)?;
        Ok(VolumeIdentity {
            id: volume.id,
            filled: volume.filled,
        })
    }

    /// Returns a volume whose data is in the data root.
    pub(super) fn stored(&self, name: &str) -> Result<Volume> {
        let volume = self.get(name)?;
        match volume.driver != LOCAL || self.driver().is_mount(name) {
            true => Err(Error::invalid(format!(
                "volume {name} belongs to a plugin or mounts a device: the engine does not store its data"
            ))),
            false => Ok(volume),
        }
    }

    pub(super) fn has_files(&self, name: &str) -> Result<bool> {
        for entry in std::fs::read_dir(self.path(name)).map_err(io("list volume", name))? {
            let is_fixture = entry.is_ok_and(|entry| FIXTURES.iter().any(|own| entry.file_name() == *own));
            if !is_fixture || !self.has_own_disk(name) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn check_complete(&self, name: &str) -> Result<()> {
        match self.mark(name) {
            Some(Mark::Incoming(_)) => Err(Error::conflict(format!(
                "volume {name} is being copied from another node"
            ))),
            _ => Ok(()),
        }
    }

    /// Counts the starts of the containers that can write to the volume. Refuses if one is running and not paused.
    fn writer_starts(&self, name: &str) -> Result<u64> {
        let mut writers = self.containers_with(name);
        writers.retain(|user| user.mounts.writes(name));
        match writers
            .iter()
            .find(|user| self.is_running(user) && user.state.phase != Phase::Paused)
        {
            Some(user) => Err(Error::conflict(format!(
                "volume {name} is in use by the running container {}, so a backup could be inconsistent: stop or pause it, or use --live",
                user.name
            ))),
            None => Ok(writers.iter().map(|user| user.state.starts).sum()),
        }
    }

    pub(super) fn check_not_pending(&self, name: &str) -> Result<()> {
        match self.pending.lock().iter().find(|(volume, _)| volume == name) {
            Some((_, user)) => Err(Error::conflict(format!("volume {name} is in use by {user}"))),
            None => Ok(()),
        }
    }
}

/// Fails a flush if the check fails. A backup flushes before its checksum, so an inconsistent one gets none.
struct Checked<F>(pipe::PipeWriter, F);

impl<F: Fn() -> Result<()>> Write for Checked<F> {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        (self.1)().map_err(std::io::Error::other)?;
        self.0.flush()
    }
}

pub(super) fn open(path: &Path) -> Result<File> {
    File::open(path).map_err(io("open", path.display()))
}

pub(super) fn archive_error(error: archive::Error) -> Error {
    match error {
        archive::Error::Stream(_) => Error::from_source(Class::Unavailable, error),
        archive::Error::Refused(_) => rejected(error),
        _ => Error::internal(error),
    }
}
