//! Archives that keep everything: ACLs, extended attributes, holes, hard links, special files and times in nanoseconds.
//!
//! They are POSIX tar with GNU's sparse files, so GNU tar and earlier releases can read them. What tar cannot express is a
//! [`Note`] in a member's PAX comment. A [`backup`] holds a whole volume; a [`Mirror`] sends one again and again, each time
//! only what has changed. Both end with a checksum.

pub(crate) mod attributes;
pub(crate) mod checksum;
mod extents;
mod member;
mod mirror;
mod versions;

pub use extents::data_bytes;
pub use mirror::{Clones, Mirror, QUIET, QuietFile, QuietFiles, manifest, quiet_files, tracks_mapped_writes};
pub use versions::Versions;

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::Write;
use std::os::fd::BorrowedFd;

use rustix::fs::{FileType, OFlags, Stat};
use serde::{Deserialize, Serialize};
use shoal_node_os::descriptor;

use crate::error::{Error, Result};
use crate::pack::Packer;
use crate::write::{Type, Writer};
use attributes::Scope;
use member::Member;

/// Bytes of names that are remembered to find hard links, or to set the times of directories.
pub(crate) const NAMES_BYTES_MAX: usize = 512 << 20;

/// Holds the earlier versions of a host folder, which are no part of its data. Mirrors leave it out.
const KEPT_DIRECTORY: &[u8] = b".shoal-kept";

/// Backups store these names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "shoal", rename_all = "lowercase")]
pub(crate) enum Note {
    /// On the first member: the archive ends with a checksum.
    Volume {
        labels: BTreeMap<String, String>,
    },
    /// The FIFO stands for a socket.
    Socket,
    /// The file keeps the data that the member lacks, except in `holes` (offset and length). If the member has a link name,
    /// the file has that path so far.
    Patch {
        holes: Vec<(u64, u64)>,
    },
    Remove,
}

/// Writes a volume for [`crate::restore`].
pub fn backup<W: Write>(top: BorrowedFd<'_>, labels: BTreeMap<String, String>, out: W) -> Result<W> {
    let mut packer = Packer::exact(checksum::Writer::new(out), Exact::with_notes(labels));
    packer.volume(top)?;
    packer.finish()?.finish().map_err(Error::Stream)
}

/// The state of a [`Packer`] that writes exact members.
#[derive(Default)]
pub(crate) struct Exact {
    scope: Scope,
    /// False if the reader may be release 0.2.0, which ignores notes.
    has_notes: bool,
    first_note: Option<Note>,
    /// The first names of files that have several, by device and inode.
    links: HashMap<(u64, u64), Vec<u8>>,
    link_bytes: usize,
}

impl Exact {
    pub fn new(scope: Scope) -> Self {
        Self {
            scope,
            ..Self::default()
        }
    }

    fn with_notes(labels: BTreeMap<String, String>) -> Self {
        Self {
            has_notes: true,
            first_note: Some(Note::Volume { labels }),
            ..Self::default()
        }
    }

    /// Writes the member for one file, given by an `O_PATH` descriptor.
    pub fn write<W: Write>(
        &mut self,
        out: &mut Writer<W>,
        fd: BorrowedFd<'_>,
        stat: Stat,
        name: &[u8],
    ) -> Result<()> {
        match self.describe(fd, stat, name)? {
            Some(member) if member.kind == Type::File => {
                let file = open_file(fd, name)?;
                let extents =
                    extents::bounded(&file, member.size()).map_err(|e| member.unreadable(e.into()))?;
                member.write(out, &extents, extents::Reader::new(&file, &extents))
            }
            Some(member) => member.write(out, &[], &[][..]),
            None => Ok(()),
        }
    }

    /// None for a file that the archive cannot hold.
    fn describe<'a>(&mut self, fd: BorrowedFd<'_>, stat: Stat, name: &'a [u8]) -> Result<Option<Member<'a>>> {
        let mut member = Member::new(name, stat);
        member.note = self.first_note.take();
        member.kind = match descriptor::kind(&stat) {
            FileType::RegularFile => Type::File,
            FileType::Directory => Type::Directory,
            FileType::Symlink => Type::Symlink,
            FileType::Fifo => Type::Fifo,
            FileType::CharacterDevice => Type::CharDevice,
            FileType::BlockDevice => Type::BlockDevice,
            FileType::Socket if self.has_notes => {
                member.note = Some(Note::Socket);
                Type::Fifo
            }
            _ => return Ok(None),
        };
        let failed = |errno| Error::on("read", name)(errno);
        if let Some(first) = self.first_name(&member)? {
            (member.kind, member.link, member.note) = (Type::HardLink, first, None);
        } else {
            member.xattrs = attributes::read(fd, self.scope).map_err(failed)?;
        }
        if member.kind == Type::Symlink {
            member.link = descriptor::link_target(fd).map_err(failed)?;
        }
        Ok(Some(member))
    }

    /// The name under which the same inode is in the archive already.
    fn first_name(&mut self, member: &Member<'_>) -> Result<Option<Vec<u8>>> {
        if member.kind == Type::Directory || member.stat.st_nlink < 2 {
            return Ok(None);
        }
        if let Some(first) = self.links.get(&member.inode()) {
            return Ok(Some(first.clone()));
        }
        self.link_bytes += member.name.len() + size_of::<((u64, u64), Vec<u8>)>();
        if self.link_bytes > NAMES_BYTES_MAX {
            return Err(Error::Refused("there are too many files with hard links".into()));
        }
        self.links.insert(member.inode(), member.name.to_vec());
        Ok(None)
    }
}

fn open_file(fd: BorrowedFd<'_>, name: &[u8]) -> Result<File> {
    let file = descriptor::regular_file(fd).inspect(|file| keep_atime(file));
    file.map_err(|errno| Error::on("read", name)(errno))
}

/// Keeps reads through this descriptor from changing the access time, where that is permitted.
pub(crate) fn keep_atime(fd: impl std::os::fd::AsFd) {
    let _ = rustix::fs::fcntl_setfl(fd, OFlags::NOATIME);
}
