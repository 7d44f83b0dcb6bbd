//! This node's part in the move of a host folder or file.
//!
//! The target fills the path in place, since it may be a mount point. It claims only an empty one, with a mark in the data root.
//! The source changes no file, because the host may have other uses for them. Its mark keeps tasks off them if the
//! managers forget the move, and lets a move back set them aside.

use super::{ACTIVE_FOR, Session, copy_is_gone, interrupted};
use crate::containers::Container;
use crate::data::{Tar, archive_error, open};
use crate::error::{Error, Result, blocking, failed, io};
use crate::folder::Folder;
use crate::pipe;
use crate::table::VolumeTable;
use crate::versions::FIXTURES;
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::snapshot_entry;
use shoal_api_types::transfer::{MovedFolder, Pass, Transfer, TransferAction, TransferReport};
use shoal_node_core_host::data::is_system_path;
use shoal_node_drivers_archive::{self as archive, Mirror};
use shoal_node_drivers_volumes::Mark;
use shoal_node_os::{file, tree};
use std::fs::{self, DirBuilder};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

/// A single file's name in the passes.
const FILE: &str = "file";
const CLAIM_BYTES_MAX: u64 = 4096;

#[derive(Serialize, Deserialize)]
struct Claim {
    mark: Mark,
    /// The mark is void once the path is another file.
    inode: u64,
    /// Inode numbers are reused.
    born: Option<SystemTime>,
}

impl VolumeTable {
    /// Blocks.
    pub(super) fn perform_on_folder(
        &self,
        transfer: &Transfer,
        action: TransferAction,
        session: &mut Session,
    ) -> Result<TransferReport> {
        let (path, id) = (transfer.volume.as_str(), &transfer.move_id);
        let [incoming, arrived, outgoing] =
            [Mark::Incoming, Mark::Arrived, Mark::Outgoing].map(|mark| mark(id.clone()));
        let has = |path: &str, mark: &Mark| self.claim_of(path).as_ref() == Some(mark);
        let mut parents = Path::new(path).ancestors().skip(1).filter_map(Path::to_str);
        let is_enclosed = parents.any(|parent| has(parent, &incoming) || has(parent, &arrived));
        match action {
            TransferAction::Inspect => return self.inspect_folder(path),
            TransferAction::Status => session.failure.take().map_or(Ok(()), Err)?,
            // The new task's container is created before the first pass.
            TransferAction::Reserve(original) if is_enclosed => {
                create(path, original.folder.unwrap_or_default().is_file)?
            }
            TransferAction::Reserve(_) if has(path, &arrived) => {
                return Err(Error::conflict(format!(
                    "host path {path} has already moved to this node"
                )));
            }
            TransferAction::Reserve(original) if !has(path, &incoming) => {
                *session = Session {
                    attended: Some(Instant::now()),
                    ..Session::default()
                };
                self.reserve_folder(path, original, incoming)?;
            }
            TransferAction::Activate if is_enclosed => self.accept(path),
            TransferAction::Activate if has(path, &incoming) || has(path, &arrived) => {
                self.activate_folder(path, arrived)?
            }
            TransferAction::Activate => return Err(copy_is_gone(path)),
            TransferAction::Release => {
                *session = Session::default();
                if has(path, &outgoing) {
                    self.take_back(path)?;
                }
            }
            TransferAction::Discard if has(path, &incoming) => self.discard_folder(path, session)?,
            TransferAction::Delete | TransferAction::SeedStandby(_) => {
                *session = Session::default();
                if let Some(folder) = self.open_folder(path)? {
                    // Without the move's id, so that no undo of the move removes it.
                    self.claim(path, Mark::retired(), &folder.metadata)?;
                }
            }
            _ => {}
        }
        Ok(TransferReport {
            pass: session.pass.clone(),
            ..TransferReport::default()
        })
    }

    pub(crate) async fn send_folder(&self, transfer: Transfer, pass: Pass) -> Result<Tar> {
        let ((mut session, cancel), table) = (self.sessions.enter(&transfer).await?, self.clone());
        blocking(move || {
            let (folder, mirror) = (table.existing_folder(&transfer.volume)?, session.begin(&pass)?);
            if pass.last {
                table.check_no_writer(&transfer.volume)?;
                // A folder has to be able to leave a full disk. The end of the move marks it again.
                let mark = Mark::Outgoing(transfer.move_id.clone());
                if !table.is_given_away(&transfer.volume)
                    && let Err(error) = table.claim(&transfer.volume, mark, &folder.metadata)
                {
                    tracing::warn!(volume = transfer.volume, %error, "could not mark a moved host path");
                }
            }
            pipe::produce(cancel, move |out| {
                let (mirror, now) = (
                    mirror.unwrap_or_else(|| Mirror::new(bytes_of(&folder))),
                    (!pass.last).then(SystemTime::now),
                );
                let sent = match folder.metadata.is_file() {
                    true => mirror.send_file(folder.top.as_fd(), FILE, now, out),
                    false => mirror.send(folder.top.as_fd(), now, out),
                };
                let sent = sent.map(|mirror| session.mirror = Some(mirror));
                session.end(pass, sent.map_err(archive_error))
            })
        })
        .await
    }

    pub(crate) async fn receive_folder(&self, transfer: Transfer, pass: Pass, tar: Tar) -> Result<()> {
        let ((mut session, cancel), table) = (self.sessions.enter(&transfer).await?, self.clone());
        session.begin(&pass)?;
        let (reader, feed) = pipe::reader(tar, cancel);
        let work = pipe::thread(move || {
            let top = table.open_incoming(transfer, pass.base.is_empty());
            let received = top.and_then(|top| archive::update(top.as_fd(), reader).map_err(interrupted));
            session.attended = Some(Instant::now());
            session.end(pass, received)
        })?;
        tokio::join!(work, feed).0
    }

    fn open_incoming(&self, transfer: Transfer, begins: bool) -> Result<fs::File> {
        let path = &transfer.volume;
        if self.claim_of(path) != Some(Mark::Incoming(transfer.move_id)) {
            return Err(copy_is_gone(path));
        }
        self.check_no_writer(path)?;
        let directory = pass_directory(&self.existing_folder(path)?);
        if begins {
            let created = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
            created
                .and_then(|()| clear(&directory))
                .map_err(io("prepare", directory.display()))?;
        }
        open(&directory)
    }

    fn inspect_folder(&self, path: &str) -> Result<TransferReport> {
        let folder = self.existing_folder(path)?;
        // The leader checks the tasks.
        if let Some(user) = self.running_writers(path).iter().find(|user| !user.is_task) {
            return Err(Error::conflict(format!(
                "host path {path} is also used by container {}: stop it first",
                user.name
            )));
        }
        Ok(TransferReport {
            bytes: bytes_of(&folder),
            folder: Some(MovedFolder {
                is_file: folder.metadata.is_file(),
                real_path: folder.real.display().to_string(),
                identity: identity(&folder)?,
            }),
            ..TransferReport::default()
        })
    }

    fn reserve_folder(&self, path: &str, original: TransferReport, mark: Mark) -> Result<()> {
        let source = original.folder.filter(|_| !is_system_path(path));
        let source = source.ok_or_else(|| Error::invalid(format!("host path {path} cannot be moved")))?;
        if let Some(found) = self.open_folder(path)? {
            if identity(&found)? == source.identity {
                return Err(Error::conflict(format!(
                    "both nodes see the same files at {path}: use --force to move without copying them"
                )));
            }
            self.check_no_writer(path)?;
            let is_free = match source.is_file {
                true => found.metadata.is_file() && found.metadata.len() == 0,
                false => found.is_empty,
            };
            if !is_free && self.claim_of(path).is_none() {
                return Err(Error::conflict(format!(
                    "host path {path} has other files, and a move overwrites none: rename it first, or choose another node"
                )));
            }
            if !is_free {
                self.keep_folder(path)?;
            }
        }
        create(path, source.is_file)?;
        let folder = self.existing_folder(path)?;
        // First, so that a refused move removes what it has created.
        self.claim(path, mark, &folder.metadata)?;
        let disk = rustix::fs::fstatvfs(&folder.top).map_err(|e| failed("measure the free space", e))?;
        match disk.f_bavail.saturating_mul(disk.f_frsize) {
            free if free < original.bytes => Err(Error::conflict(format!(
                "no space left for host path {path}: it needs {} MiB, and {} MiB are free",
                original.bytes.div_ceil(1 << 20),
                free >> 20
            ))),
            _ => Ok(()),
        }
    }

    fn activate_folder(&self, path: &str, mark: Mark) -> Result<()> {
        let folder = self.existing_folder(path)?;
        if folder.metadata.is_file() && self.claim_of(path).as_ref() != Some(&mark) {
            let directory = pass_directory(&folder);
            let copy = directory.join(FILE);
            // After a crash between the two steps the claim is void, and the move is undone.
            let found = copy.symlink_metadata().ok().filter(|copy| copy.is_file());
            self.claim(path, mark, &found.ok_or_else(|| copy_is_gone(path))?)?;
            file::rename(&copy, &folder.real)
                .and_then(|()| fs::remove_dir(&directory))
                .map_err(io("replace", path))?;
        } else {
            self.claim(path, mark, &folder.metadata)?;
        }
        self.accept(path);
        Ok(())
    }

    /// An empty folder stays, since it may have been there before.
    fn discard_folder(&self, path: &str, session: &Session) -> Result<()> {
        let folder = self.existing_folder(path)?;
        let removed = match folder.metadata.is_file() {
            true => {
                file::remove_directory(&pass_directory(&folder)).and_then(|()| match folder.metadata.len() {
                    0 => file::remove(&folder.real),
                    _ => Ok(()),
                })
            }
            false if self.check_no_writer(path).is_err() => Ok(()),
            false if session.attended.is_some_and(|at| at.elapsed() < ACTIVE_FOR) => clear(&folder.real),
            // The request is late, as after an outage, and a user may have put files there.
            false => return self.keep_folder(path),
        };
        removed
            .and_then(|()| file::remove(&self.claim_file(path)))
            .map_err(io("delete the copy of", path))
    }

    fn keep_folder(&self, path: &str) -> Result<()> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.keep(&[path.to_owned()], now.as_secs() as i64, "move")?;
        file::remove(&self.claim_file(path)).map_err(io("unmark", path))
    }

    fn existing_folder(&self, path: &str) -> Result<Folder> {
        self.open_folder(path)?
            .ok_or_else(|| Error::not_found(format!("host path {path} does not exist")))
    }

    fn running_writers(&self, path: &str) -> Vec<Container> {
        self.running_with(path, |point| point.rw)
    }

    fn check_no_writer(&self, path: &str) -> Result<()> {
        self.running_writers(path).first().map_or(Ok(()), |user| {
            Err(Error::conflict(format!(
                "host path {path} is in use by the running container {}",
                user.name
            )))
        })
    }

    /// Whether it is the original that a move has left. Blocks.
    pub(crate) fn is_given_away(&self, path: &str) -> bool {
        matches!(self.claim_of(path), Some(Mark::Outgoing(_)))
    }

    /// Makes such an original data again. It keeps a mark, so that a later move can still set it aside. Blocks.
    pub(crate) fn take_back(&self, path: &str) -> Result<()> {
        let Some(Mark::Outgoing(id)) = self.claim_of(path) else {
            return Ok(());
        };
        let found = fs::metadata(path).map_err(io("examine", path))?;
        // A removal needs no space.
        self.claim(path, Mark::Arrived(id), &found)
            .or_else(|_| file::remove(&self.claim_file(path)).map_err(io("unmark", path)))
    }

    pub(super) fn claim_of(&self, path: &str) -> Option<Mark> {
        let claim: Claim =
            serde_json::from_slice(&file::read(&self.claim_file(path), CLAIM_BYTES_MAX).ok()??).ok()?;
        let found = fs::metadata(path).ok()?;
        ((found.ino(), found.created().ok()) == (claim.inode, claim.born)).then_some(claim.mark)
    }

    fn claim(&self, path: &str, mark: Mark, of: &fs::Metadata) -> Result<()> {
        let (inode, born) = (of.ino(), of.created().ok());
        let text =
            serde_json::to_vec(&Claim { mark, inode, born }).map_err(|e| failed("encode a mark", e))?;
        let claim = self.claim_file(path);
        let created = claim.parent().map_or(Ok(()), fs::create_dir_all);
        created
            .and_then(|()| file::replace(&claim, &text, 0o600))
            .map_err(io("mark", path))
    }

    fn claim_file(&self, path: &str) -> PathBuf {
        self.directory()
            .with_file_name("moved-folders")
            .join(snapshot_entry(path))
            .join("mark")
    }
}

/// Durably creates the path, unless it exists.
fn create(path: &str, is_file: bool) -> Result<()> {
    let own = Path::new(path);
    let parent = own.parent().unwrap_or(own);
    let created = match is_file {
        _ if own.exists() => return Ok(()),
        true => fs::create_dir_all(parent).and_then(|()| fs::File::create_new(own).map(drop)),
        false => fs::create_dir_all(own),
    };
    created
        .and_then(|()| file::sync_file_system(parent))
        .map_err(io("create", path))
}

/// Where the passes are applied. A file is assembled beside its path.
fn pass_directory(folder: &Folder) -> PathBuf {
    match folder.metadata.is_file() {
        true => folder
            .real
            .with_file_name(format!(".shoal-move-{}", folder.metadata.ino())),
        false => folder.real.clone(),
    }
}

pub(crate) fn clear(directory: &Path) -> std::io::Result<()> {
    let top = fs::File::open(directory)?;
    for entry in directory.read_dir()? {
        let name = entry?.file_name();
        if FIXTURES.iter().all(|own| name != *own) {
            tree::remove(&top, name.as_bytes())?;
        }
    }
    Ok(())
}

fn bytes_of(folder: &Folder) -> u64 {
    match folder.metadata.is_file() {
        true => folder.metadata.blocks() * 512,
        false => archive::data_bytes(folder.top.as_fd()),
    }
}

fn identity(folder: &Folder) -> Result<String> {
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").map_err(io("read", "the boot id"))?;
    Ok(format!(
        "{}:{}:{}",
        boot.trim(),
        folder.metadata.dev(),
        folder.metadata.ino()
    ))
}
