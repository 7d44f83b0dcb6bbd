//! A volume at one instant, on a file system with reflinks: its listing in memory, and a clone of each file.
//!
//! The listing has the originals' inodes and ctimes, so a [`Mirror`] still recognizes renamed and quiet files.

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::io::{BufWriter, Seek, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::time::SystemTime;

use rustix::fs::{
    FileType, IFlags, Mode, OFlags, Stat, fstat, ioctl_ficlone, ioctl_getflags, ioctl_setflags, mkdirat,
    openat,
};
use rustix::io::Errno;
use shoal_node_os::descriptor;
use shoal_node_os::xattrs::Xattr;

use super::walk::{Visitor, walk};
use super::{Mirror, check_memory, quiet};
use crate::error::{Error, Result};
use crate::exact::attributes::{self, Scope};
use crate::exact::member::Member;
use crate::exact::{Exact, Note, checksum};
use crate::write::{Type, Writer};

pub struct Clones {
    scratch: OwnedFd,
    /// In `scratch`. A clone's name is its number.
    directory: String,
    count: u64,
    /// By device and inode.
    prepared: HashMap<(u64, u64), Prepared>,
    listing: Vec<(Vec<u8>, Option<Box<Entry>>)>,
}

/// The clone of a quiet file.
struct Prepared {
    number: u64,
    ctime: i128,
    xattrs: Vec<Xattr>,
}

/// A file that the mirror has unchanged needs none.
struct Entry {
    /// Without its name.
    member: Member<'static>,
    clone: Option<u64>,
}

impl Clones {
    /// Creates `directory` in `scratch`, which the caller deletes in the end.
    pub fn new(scratch: BorrowedFd<'_>, directory: String) -> Result<Self> {
        let failed = Error::on("create", directory.as_bytes());
        mkdirat(scratch, &directory, Mode::RWXU).map_err(&failed)?;
        Ok(Self {
            scratch: descriptor::directory(scratch).map_err(failed)?,
            directory,
            count: 0,
            prepared: HashMap::new(),
            listing: Vec::new(),
        })
    }

    /// Shortens `capture` while the volume is in use: clones the quiet files that `known` lacks, and writes back the others.
    pub fn prepare(&mut self, top: BorrowedFd<'_>, known: Option<&Mirror>, now: SystemTime) -> Result<()> {
        walk(
            top,
            &mut Preparing {
                clones: self,
                known,
                now,
            },
        )
    }

    /// Nothing may write to the volume meanwhile.
    pub fn capture(&mut self, top: BorrowedFd<'_>, known: Option<&Mirror>) -> Result<()> {
        self.listing.clear();
        let exact = Exact::with_notes(BTreeMap::new());
        walk(
            top,
            &mut Capturing {
                clones: self,
                known,
                exact,
                memory: 0,
            },
        )
    }

    /// Like [`Mirror::send`] at the time of `capture`, which had the same mirror or none.
    pub fn send(mut self, mirror: Mirror, out: impl Write) -> Result<Mirror> {
        let stat = fstat(&self.scratch).map_err(Error::on("lstat", b"."))?;
        mirror.pass(stat, None, out, |pass| {
            for (name, entry) in std::mem::take(&mut self.listing) {
                let Some(entry) = entry else {
                    pass.keep(&name)?;
                    continue;
                };
                let mut member = Member {
                    name: &name,
                    ..entry.member
                };
                member.note = pass.exact.first_note.take().or(member.note);
                match entry.clone {
                    Some(number) => {
                        let file = self
                            .open(number, OFlags::RDONLY)
                            .map_err(Error::on("open the clone of", &name))?;
                        let is_quiet = self.prepared(&member).is_some();
                        pass.add_file(member, &file, || is_quiet)?;
                    }
                    None => pass.add_other(&member)?,
                }
            }
            Ok(())
        })
    }

    /// Builds the volume at `path` in the scratch directory, after a `capture` without a mirror. `spool` is an empty file, for
    /// an archive that moves each clone to its place.
    pub fn arrange(mut self, path: &str, mut spool: File) -> Result<()> {
        let placed = |name: &[u8]| [path.as_bytes(), &name[1..]].concat();
        let mut out = Writer::new(checksum::Writer::new(BufWriter::new(&spool)));
        for (name, entry) in std::mem::take(&mut self.listing) {
            let entry = entry.ok_or_else(|| Error::on("find the clone of", &name)(Errno::NOENT))?;
            let name = placed(&name);
            let mut member = Member {
                name: &name,
                ..entry.member
            };
            if let Some(number) = entry.clone {
                member.link = self.path(number).into_bytes();
                member.note = Some(Note::Patch { holes: Vec::new() });
            } else if member.kind == Type::HardLink {
                member.link = placed(&member.link);
            }
            member.write(&mut out, &[], &[][..])?;
        }
        out.finish()
            .and_then(checksum::Writer::finish)
            .map_err(Error::Stream)?;
        spool.rewind().map_err(Error::Stream)?;
        crate::update_unsynced(self.scratch.as_fd(), spool)
    }

    fn prepared(&self, file: &Member<'_>) -> Option<&Prepared> {
        self.prepared
            .get(&file.inode())
            .filter(|clone| clone.ctime == file.ctime())
    }

    fn clone_file(&mut self, original: &File) -> Result<u64, Errno> {
        self.count += 1;
        let clone = self.open(self.count, OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL)?;
        match ioctl_ficlone(&clone, original) {
            // Btrfs clones only between files that agree in this flag, which is often set for databases.
            Err(Errno::INVAL) => {
                ioctl_setflags(&clone, ioctl_getflags(original)? & IFlags::NOCOW)?;
                ioctl_ficlone(&clone, original)?;
            }
            cloned => cloned?,
        }
        Ok(self.count)
    }

    fn open(&self, number: u64, flags: OFlags) -> Result<File, Errno> {
        openat(
            &self.scratch,
            self.path(number),
            flags | OFlags::CLOEXEC,
            Mode::RUSR | Mode::WUSR,
        )
        .map(File::from)
    }

    fn path(&self, number: u64) -> String {
        format!("{}/{number}", self.directory)
    }
}

struct Preparing<'a> {
    clones: &'a mut Clones,
    known: Option<&'a Mirror>,
    now: SystemTime,
}

impl Visitor for Preparing<'_> {
    fn add_known(&mut self, file: Member<'_>) -> Result<bool> {
        Ok(self.known.is_some_and(|mirror| mirror.has_unchanged(&file))
            || self.clones.prepared(&file).is_some())
    }

    fn add(&mut self, fd: BorrowedFd<'_>, stat: Stat, name: &[u8]) -> Result<()> {
        let member = Member::new(name, stat);
        if descriptor::kind(&stat) != FileType::RegularFile || self.clones.prepared(&member).is_some() {
            return Ok(());
        }
        let failed = |errno| Error::on("clone", name)(errno);
        let file = descriptor::regular_file(fd).map_err(failed)?;
        // Cloning a file waits for its dirty pages.
        if quiet::write_back(&file) && quiet::is_old(member.ctime(), self.now) {
            let prepared = Prepared {
                number: self.clones.clone_file(&file).map_err(failed)?,
                ctime: member.ctime(),
                xattrs: attributes::read(file.as_fd(), Scope::Volume).map_err(failed)?,
            };
            self.clones.prepared.insert(member.inode(), prepared);
        }
        check_memory(self.clones.prepared.len() * size_of::<(Prepared, Entry)>())
    }
}

struct Capturing<'a> {
    clones: &'a mut Clones,
    known: Option<&'a Mirror>,
    exact: Exact,
    memory: usize,
}

impl Capturing<'_> {
    fn list(&mut self, name: &[u8], entry: Option<Box<Entry>>) -> Result<()> {
        let item = (name.to_vec(), entry);
        self.memory += size_of_val(&item) + name.len();
        self.clones.listing.push(item);
        check_memory(self.memory)
    }

    fn list_member(&mut self, member: Member<'_>, clone: Option<u64>) -> Result<()> {
        let Member {
            kind,
            name,
            link,
            stat,
            xattrs,
            note,
        } = member;
        let xattr_bytes: usize = xattrs.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.memory += size_of::<Entry>() + link.len() + xattr_bytes;
        let member = Member {
            kind,
            name: b"",
            link,
            stat,
            xattrs,
            note,
        };
        self.list(name, Some(Box::new(Entry { member, clone })))
    }
}

impl Visitor for Capturing<'_> {
    fn add_known(&mut self, mut file: Member<'_>) -> Result<bool> {
        if self.known.is_some_and(|mirror| mirror.has_unchanged(&file)) {
            return self.list(file.name, None).map(|()| true);
        }
        let Some(prepared) = self.clones.prepared(&file) else {
            return Ok(false);
        };
        (file.kind, file.xattrs) = (Type::File, prepared.xattrs.clone());
        self.list_member(file, Some(prepared.number)).map(|()| true)
    }

    fn add(&mut self, fd: BorrowedFd<'_>, stat: Stat, name: &[u8]) -> Result<()> {
        let Some(member) = self.exact.describe(fd, stat, name)? else {
            return Ok(());
        };
        let clone = (member.kind == Type::File).then(|| match self.clones.prepared(&member) {
            Some(prepared) => Ok(prepared.number),
            None => self.clones.clone_file(&descriptor::regular_file(fd)?),
        });
        self.list_member(
            member,
            clone
                .transpose()
                .map_err(|errno| Error::on("clone", name)(errno))?,
        )
    }
}
