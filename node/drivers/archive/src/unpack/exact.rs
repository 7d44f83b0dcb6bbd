//! Reads the archives of [`crate::exact`] into a directory that no container uses.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{
    FallocateFlags, FileType, Gid, Mode, OFlags, Uid, fallocate, fchmod, fchown, fstat, fsync, futimens,
    renameat, syncfs,
};
use shoal_node_core_host::tarball::{Kind, Member, Tar};
use shoal_node_os::decompress::decompress;
use shoal_node_os::{beneath, descriptor};

use super::replay::Pins;
use super::{COPY_BUFFER, Content, Options, Unpacker, clean, quoted, read_error, resize, unreached};
use crate::error::{Error, Result};
use crate::exact::attributes::{self, Scope};
use crate::exact::{Note, Versions, checksum};
use crate::layer::clear;
use crate::path::ClientPath;

/// So many files are synced one by one. Syncing the file system also waits for the writes of all other containers.
const FSYNCS_MAX: usize = 256;

/// Replaces a directory's content with a backup or any other tar archive, plain or compressed. Returns the volume's labels
/// once everything is durable. After an error the content is undefined.
pub fn restore(top: BorrowedFd<'_>, source: impl Read + Send) -> Result<BTreeMap<String, String>> {
    clear(top).map_err(Error::on("clear", b"."))?;
    receive(top, source, None).map_err(|error| match error {
        Error::Refused(why) => Error::Refused(format!(
            "the archive is truncated, damaged or no tar archive: {why}"
        )),
        other => other,
    })
}

/// Applies a later pass of a [`crate::Mirror`], durably. The first one is restored.
pub fn update(top: BorrowedFd<'_>, source: impl Read + Send) -> Result<()> {
    receive(top, source, None).map(drop)
}

/// As [`update`], for a copy that need not outlast a crash.
pub fn update_unsynced(top: BorrowedFd<'_>, source: impl Read + Send) -> Result<()> {
    extract_all(top, source, None).map(drop)
}

/// As [`update`], for a caller that checks the chain of passes.
pub fn advance(top: BorrowedFd<'_>, source: impl Read + Send) -> Result<Versions> {
    Versions::from_labels(&receive(top, source, None)?)
}

pub(super) fn receive(
    top: BorrowedFd<'_>,
    source: impl Read + Send,
    pins: Option<Pins>,
) -> Result<BTreeMap<String, String>> {
    let (unpacker, volume_labels) = extract_all(top, source, pins)?;
    // Our archives name every directory.
    let synced = match volume_labels.is_none() || unpacker.written.len() > FSYNCS_MAX {
        true => syncfs(&unpacker.top),
        false => unpacker.written.values().try_for_each(fsync),
    };
    synced.map_err(Error::on("sync", b"."))?;
    Ok(volume_labels.unwrap_or_default())
}

/// The archive of another program has no labels.
fn extract_all(
    top: BorrowedFd<'_>,
    source: impl Read + Send,
    pins: Option<Pins>,
) -> Result<(Unpacker, Option<BTreeMap<String, String>>)> {
    let options = Options {
        exact: true,
        ..Options::default()
    };
    let mut unpacker = Unpacker::new(top, &ClientPath::new("/"), options)?;
    unpacker.pins = pins;
    let mut source = checksum::Reader::new(decompress(source).map_err(read_error)?);
    let mut tar = Tar::new(BufReader::with_capacity(COPY_BUFFER, &mut source));
    let (mut volume_labels, mut is_empty) = (None, true);
    while let Some(member) = tar.next_member().map_err(read_error)? {
        if let Some(Note::Volume { labels }) = unpacker.note(&member) {
            volume_labels = Some(labels);
        }
        is_empty = false;
        unpacker.member(&mut tar, &member)?;
    }
    tar.drain().map_err(read_error)?;
    let is_foreign = volume_labels.is_none();
    if is_empty || !(source.ends_with_checksum() || (is_foreign && source.ends_with_zeros())) {
        return Err(Error::Refused(
            "its end mark or checksum is missing or wrong".into(),
        ));
    }
    unpacker.set_directory_times();
    Ok((unpacker, volume_labels))
}

impl Unpacker {
    pub(super) fn note(&self, member: &Member) -> Option<Note> {
        let has_note = self.options.exact && !member.comment.is_empty();
        has_note.then(|| serde_json::from_slice(&member.comment).ok())?
    }

    pub(super) fn extract_exactly<R: BufRead>(
        &mut self,
        tar: &mut Tar<R>,
        member: &Member,
        parts: &[&[u8]],
        parent: BorrowedFd<'_>,
        name: &[u8],
    ) -> Result<()> {
        let failed = Error::on("write", &member.path);
        match self.note(member) {
            Some(Note::Remove) => return shoal_node_os::tree::remove(parent, name).map_err(failed),
            Some(Note::Patch { holes }) => {
                if !member.link.is_empty() {
                    self.make_room(member, parts, parent, name)?;
                    match &mut self.pins {
                        Some(pins) => pins.link_next(parent, name).map_err(&failed)?,
                        None => rename(&self.top, &member.link, parent, name)?,
                    }
                }
                self.patch(
                    tar,
                    member,
                    &descriptor::entry(parent, name).map_err(&failed)?,
                    &holes,
                )?;
            }
            _ => self.extract(tar, member, parts, parent, name)?,
        }
        // Release 0.2.0 sends neither access times nor ACLs.
        if member.kind == Kind::HardLink || member.atime.is_none() {
            return Ok(());
        }
        let fd = descriptor::entry(parent, name).map_err(&failed)?;
        let scope = match self.options.content {
            Content::Layer => Scope::Layer,
            Content::Files | Content::Volume => Scope::Volume,
        };
        attributes::replace(fd.as_fd(), scope, &member.xattrs, &member.path)?;
        if matches!(member.kind, Kind::File | Kind::Directory) && self.written.len() <= FSYNCS_MAX {
            let readable = descriptor::reopen(&fd, OFlags::RDONLY | OFlags::NONBLOCK).map_err(&failed)?;
            self.written
                .entry(fstat(&fd).map_err(&failed)?.st_ino)
                .or_insert(readable);
        }
        Ok(())
    }

    fn patch<R: BufRead>(
        &mut self,
        tar: &mut Tar<R>,
        member: &Member,
        fd: &OwnedFd,
        holes: &[(u64, u64)],
    ) -> Result<()> {
        let failed = Error::on("write", &member.path);
        if descriptor::kind(&fstat(fd).map_err(&failed)?) != FileType::RegularFile {
            return Err(Error::Refused(format!(
                "cannot patch {}: it is not a regular file",
                quoted(&member.path)
            )));
        }
        let file = File::from(descriptor::reopen(fd, OFlags::WRONLY).map_err(&failed)?);
        resize(&file, member.size).map_err(&failed)?;
        for &(offset, mut length) in holes {
            // ext4 frees the last, partial block only for a hole that goes beyond the file's end.
            if offset.checked_add(length) == Some(member.size) {
                length = length.saturating_add(member.size.wrapping_neg() % 4096);
            }
            fallocate(
                &file,
                FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
                offset,
                length,
            )
            .map_err(&failed)?;
        }
        self.fill(tar, member, &file)?;
        fchown(
            &file,
            Some(Uid::from_raw(member.uid)),
            Some(Gid::from_raw(member.gid)),
        )
        .map_err(&failed)?;
        fchmod(&file, Mode::from_raw_mode(member.mode)).map_err(&failed)?;
        futimens(&file, &self.times(member)).map_err(&failed)
    }
}

pub(super) fn rename(top: impl AsFd, from: &[u8], parent: impl AsFd, name: &[u8]) -> Result<()> {
    let refused = || Error::Refused(format!("invalid former name {}", quoted(from)));
    let parts = clean(from).ok_or_else(refused)?;
    let (&file, above) = parts.split_last().ok_or_else(refused)?;
    let directory = beneath::open(top, above).map_err(|e| unreached(e, above, from))?;
    renameat(directory, file, parent, name).map_err(Error::on("rename", from))
}
