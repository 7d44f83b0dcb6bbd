//! The files of a result, as a directory or a tar.

use std::any::Any;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::Arc;

use bytes::Bytes;
use rustix::fs::{AtFlags, FileType, Mode, OFlags, Timespec, Timestamps, futimens, openat, utimensat};
use shoal_api_backend::BoxStream;
use shoal_node_drivers_archive::{Shift, export};
use shoal_node_drivers_images::{Digest, Predicate};
use shoal_node_os::descriptor::kind;
use shoal_node_os::{copy, root};
use tokio::sync::mpsc;

use crate::builder::Inner;
use crate::error::{Error, Result};
use crate::files::{Files, Hashes, walk};
use crate::solved::Solved;

/// Bytes of a tar that go on at a time, and pieces that may wait.
const PIECE_BYTES: usize = 256 << 10;
const PIECES_MAX: usize = 8;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct FileOptions {
    /// Whether each platform has a directory of its own, `linux_arm64`. None: only if there are several.
    pub split: Option<bool>,
    /// None, or one for each platform of the result: the name of a file, and what it states about all others.
    pub attestations: Vec<(String, Predicate)>,
    /// Prepended to the names of the attestations' files.
    pub attestation_prefix: String,
    /// `SOURCE_DATE_EPOCH`: the modification time of every file, in Unix seconds.
    pub time: Option<u64>,
}

/// A directory to read, which stays as it is for as long as this lives.
pub struct Directory {
    pub root: OwnedFd,
    _keeper: Box<dyn Any + Send + Sync>,
}

impl Directory {
    pub fn new(root: OwnedFd, keeper: impl Any + Send + Sync) -> Directory {
        Directory {
            root,
            _keeper: Box::new(keeper),
        }
    }

    pub(super) fn tar(self) -> BoxStream<Result<Bytes>> {
        let (sender, mut pieces) = mpsc::channel(PIECES_MAX);
        shoal_node_spawn::spawn_blocking(move || {
            let out = ChannelWriter {
                sender: sender.clone(),
                buffer: Vec::with_capacity(PIECE_BYTES),
            };
            if let Err(error) = export(self.root.as_fd(), &Shift::default(), out) {
                let _ = sender.blocking_send(Err(Error::step("write a tar", error)));
            }
            drop(self);
        });
        Box::pin(futures_util::stream::poll_fn(move |cx| pieces.poll_recv(cx)))
    }
}

/// The layers of one platform as they are; anything else is put together in a folder.
pub(super) async fn directory(
    inner: &Arc<Inner>,
    solved: &Solved,
    options: FileOptions,
) -> Result<Directory> {
    let split = options.split.unwrap_or(solved.results.len() > 1);
    if let ([built], false, [], None) = (
        &solved.results[..],
        split,
        &options.attestations[..],
        options.time,
    ) {
        let files = Files::layers(&inner.images, built.top.as_ref()).await?;
        let root = files.root().try_clone_to_owned();
        return Ok(Directory::new(
            root.map_err(|e| Error::io("open the result", e))?,
            files,
        ));
    }
    let folder = Arc::new(inner.folders.make()?);
    let prefixed = |(name, predicate)| (format!("{}{name}", options.attestation_prefix), predicate);
    let mut attestations = options.attestations.into_iter().map(prefixed);
    for built in &solved.results {
        let files = Files::layers(&inner.images, built.top.as_ref()).await?;
        let (folder, attestation, platform) =
            (folder.clone(), attestations.next(), built.platform.to_string());
        crate::blocking(move || {
            let below = split.then(|| platform.replace('/', "_"));
            let added =
                File::open(folder.path()).and_then(|top| add(files.root(), top.into(), below, attestation));
            added.map_err(|e| Error::step(format!("export the files for {platform}"), e))
        })
        .await?;
    }
    crate::blocking(move || {
        let root = File::open(folder.path()).map_err(|e| Error::io("open the result", e))?;
        if let Some(seconds) = options.time {
            set_times(&root, seconds).map_err(|e| Error::io("set the times of the result", e))?;
        }
        Ok(Directory::new(root.into(), folder))
    })
    .await
}

fn set_times(top: &File, seconds: u64) -> rustix::io::Result<()> {
    let time = Timespec {
        tv_sec: i64::try_from(seconds).unwrap_or(i64::MAX),
        tv_nsec: 0,
    };
    let times = Timestamps {
        last_access: time,
        last_modification: time,
    };
    // The folder is private and the walk follows no link, so each path stays inside it.
    walk(top, |path, _, _| {
        utimensat(top, path, &times, AtFlags::SYMLINK_NOFOLLOW).map(|()| true)
    })?;
    futimens(top, &times)
}

fn add(
    source: BorrowedFd<'_>,
    top: OwnedFd,
    below: Option<String>,
    attestation: Option<(String, Predicate)>,
) -> io::Result<()> {
    let target = match below {
        Some(name) => root::make_directory(&top, name, 0o755)?,
        None => top,
    };
    let (hashes, mut subjects, mut twice) = (Hashes::default(), BTreeMap::new(), None);
    walk(source, |path, fd, stat| {
        let name = || String::from_utf8_lossy(path).into_owned();
        if kind(stat) != FileType::Directory && root::open_itself(&target, path).is_ok() {
            twice = Some(name());
        }
        if kind(stat) == FileType::RegularFile && attestation.is_some() {
            subjects.insert(name(), Digest::from(hashes.of(fd, stat)?));
        }
        Ok(true)
    })?;
    if let Some(path) = twice {
        return Err(io::Error::other(format!(
            "{path} exists for several platforms: remove platform-split=false"
        )));
    }
    let options = copy::Options {
        attributes: true,
        merge: true,
        ..copy::Options::default()
    };
    copy::contents(source, &target, &options)?;
    if let Some((name, predicate)) = attestation {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let file = match name.contains('/') {
            true => Err(rustix::io::Errno::INVAL),
            false => openat(&target, &name, flags, Mode::from_raw_mode(0o644)),
        };
        let file = file.map_err(|e| io::Error::other(format!("create {name}: {e}")))?;
        File::from(file).write_all(&predicate.statement(subjects))?;
    }
    Ok(())
}

struct ChannelWriter {
    sender: mpsc::Sender<Result<Bytes>>,
    buffer: Vec<u8>,
}

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= PIECE_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let piece = std::mem::replace(&mut self.buffer, Vec::with_capacity(PIECE_BYTES));
        if piece.is_empty() {
            return Ok(());
        }
        let sent = self.sender.blocking_send(Ok(piece.into()));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
