//! Keeps a copy of a volume up to date, pass by pass.
//!
//! The sender remembers a hash of each block as it was sent, so it knows the copy's content even of files that changed while
//! they were read. A pass over a volume that nothing writes to therefore makes the copy equal.

mod clones;
mod manifest;
mod quiet;
mod scan;
mod stored;
mod walk;

pub use clones::Clones;
pub use manifest::manifest;
pub use quiet::{QUIET, tracks_mapped_writes};
pub use stored::{QuietFile, QuietFiles, quiet_files};

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::os::fd::BorrowedFd;
use std::sync::Arc;
use std::time::SystemTime;

use rustix::fs::{FileType, Stat, fstat};
use shoal_node_os::descriptor;
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::member::Member;
use super::{Exact, Note, Versions, checksum, extents, open_file};
use crate::error::{Error, Result};
use crate::write::{Type, Writer};
use scan::{Block, Scan};
use walk::{Visitor, walk};

/// A database's page. Blocks are larger in a volume that would have more than `BLOCKS` of them.
const BLOCK_MIN: u64 = 8 << 10;
const BLOCK_MAX: u64 = 4 << 20;
const BLOCKS: u64 = 4 << 20;
/// A file's changes are sent in members with about so much data, and at most so many extents and holes.
const PATCH_BYTES: usize = 1 << 20;
const PATCH_RANGES: usize = 4096;
/// For the list of what was sent.
const MEMORY_MAX: usize = 1 << 30;

/// What the copy contains. Clones share their lists of blocks.
#[derive(Clone)]
pub struct Mirror {
    paths: BTreeMap<Vec<u8>, Option<SentFile>>,
    block_bytes: u64,
    seed: u64,
    version: u64,
    stored: Arc<QuietFiles>,
}

/// A regular file under its first name. Everything else is sent in each pass, so no two entries share an inode in the copy.
#[derive(Clone, Default)]
struct SentFile {
    inode: (u64, u64),
    /// The ctime, if any later write changes it.
    quiet_ctime: Option<i128>,
    /// The only attribute that changes without the ctime.
    atime: i128,
    attributes: u128,
    blocks: Arc<[Block]>,
    is_stand_in: bool,
}

impl Mirror {
    /// An empty copy of a volume with about so many bytes.
    pub fn new(bytes: u64) -> Self {
        Self {
            paths: BTreeMap::new(),
            block_bytes: (bytes / BLOCKS).next_power_of_two().clamp(BLOCK_MIN, BLOCK_MAX),
            seed: RandomState::new().hash_one(0),
            version: 0,
            stored: Arc::default(),
        }
    }

    /// Identifies the copy's content: see [`Versions`].
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Writes the changes for [`crate::update`], and returns the copy as it is once they are applied. `now` is the wall clock,
    /// or None if the pass must not wait for writes to the disk: it then finds no further file to be quiet.
    pub fn send(self, top: BorrowedFd<'_>, now: Option<SystemTime>, out: impl Write) -> Result<Self> {
        let stat = fstat(top).map_err(Error::on("lstat", b"."))?;
        self.pass(stat, now, out, |pass| walk(top, pass))
    }

    /// As `send`, for a private directory that holds only `file`, as `name`.
    pub fn send_file(
        self,
        file: BorrowedFd<'_>,
        name: &str,
        now: Option<SystemTime>,
        out: impl Write,
    ) -> Result<Self> {
        let stat = fstat(file).map_err(Error::on("lstat", name.as_bytes()))?;
        self.pass(stat, now, out, |pass| {
            let mut directory = Member::new(b".", stat);
            (directory.stat.st_mode, directory.note) = (0o700, pass.exact.first_note.take());
            (directory.stat.st_uid, directory.stat.st_gid) = (0, 0);
            pass.add_other(&directory)?;
            pass.add(file, stat, format!("./{name}").as_bytes())
        })
    }

    /// `list` adds every path of the volume. `stat` fills the headers of removals.
    fn pass<W: Write>(
        self,
        stat: Stat,
        now: Option<SystemTime>,
        out: W,
        list: impl FnOnce(&mut Pass<W>) -> Result<()>,
    ) -> Result<Self> {
        let inodes = self
            .paths
            .iter()
            .filter_map(|(path, file)| Some((file.as_ref()?.inode, path.clone())));
        let (base, new) = (self.version, RandomState::new().hash_one(self.version));
        let mut pass = Pass {
            out: Writer::new(checksum::Writer::new(out)),
            exact: Exact::with_notes(Versions { base, new }.to_labels()),
            by_inode: inodes.collect(),
            new: Mirror {
                paths: BTreeMap::new(),
                version: new,
                stored: self.stored.clone(),
                ..self
            },
            old: self,
            now,
            memory: 0,
        };
        list(&mut pass)?;
        for path in pass.old.paths.keys().rev() {
            let mut gone = Member::new(path, stat);
            gone.note = Some(Note::Remove);
            gone.write(&mut pass.out, &[], &[][..])?;
        }
        pass.out
            .finish()
            .and_then(checksum::Writer::finish)
            .map_err(Error::Stream)?;
        Ok(pass.new)
    }

    fn has_unchanged(&self, file: &Member<'_>) -> bool {
        let [atime, _, ctime] = file.times();
        let sent = self.paths.get(file.name).and_then(Option::as_ref);
        sent.is_some_and(|sent| {
            (sent.inode, sent.quiet_ctime, sent.atime) == (file.inode(), Some(ctime), atime)
        })
    }
}

struct Pass<W: Write> {
    out: Writer<checksum::Writer<W>>,
    exact: Exact,
    /// The paths of the copy that this pass has not changed or confirmed yet.
    old: Mirror,
    by_inode: HashMap<(u64, u64), Vec<u8>>,
    new: Mirror,
    now: Option<SystemTime>,
    memory: usize,
}

impl<W: Write> Visitor for Pass<W> {
    fn add_known(&mut self, file: Member<'_>) -> Result<bool> {
        match self.old.has_unchanged(&file) {
            true => self.keep(file.name).map(|()| true),
            false => Ok(false),
        }
    }

    fn add(&mut self, fd: BorrowedFd<'_>, stat: Stat, name: &[u8]) -> Result<()> {
        // A directory that changes can list a name twice, and such a pass could not be replayed.
        if descriptor::kind(&stat) != FileType::Directory && self.new.paths.contains_key(name) {
            return Ok(());
        }
        match self.exact.describe(fd, stat, name)? {
            Some(member) if member.kind == Type::File => {
                let file = open_file(fd, name)?;
                let is_old = self.now.is_some_and(|now| quiet::is_old(member.ctime(), now));
                self.add_file(member, &file, || is_old && quiet::write_back(&file))
            }
            Some(member) => self.add_other(&member),
            None => Ok(()),
        }
    }
}

impl<W: Write> Pass<W> {
    /// Confirms a file that the copy has.
    fn keep(&mut self, name: &[u8]) -> Result<()> {
        let file = self.old.paths.remove(name).ok_or_else(listing_changed)?;
        self.record(name, file)
    }

    /// Sends a member that has no data.
    fn add_other(&mut self, member: &Member<'_>) -> Result<()> {
        self.take_old(member);
        self.record(member.name, None)?;
        member.write(&mut self.out, &[], &[][..])
    }

    fn add_file(
        &mut self,
        mut member: Member<'_>,
        file: &File,
        is_quiet: impl FnOnce() -> bool,
    ) -> Result<()> {
        let mut old = self.take_old(&member);
        // PostgreSQL renames up to gigabytes of WAL segments when it stops.
        if let Some(path) = self.by_inode.remove(&member.inode())
            && let Some(renamed) = self.old.paths.remove(&path)
        {
            (old, member.link) = (renamed, path);
        }
        let (stat, [atime, mtime, ctime]) = (&member.stat, member.times());
        let attributes = (
            stat.st_mode,
            stat.st_uid,
            stat.st_gid,
            stat.st_size,
            atime,
            mtime,
            &member.xattrs,
        );
        let mut new = SentFile {
            inode: member.inode(),
            quiet_ctime: None,
            atime,
            attributes: xxh3_128_with_seed(format!("{attributes:?}").as_bytes(), self.new.seed),
            blocks: Arc::default(),
            is_stand_in: self.new.is_stored(&member) && old.as_ref().is_none_or(|old| old.is_stand_in),
        };
        let mut patch = Patch {
            exists: old.is_some(),
            is_due: !member.link.is_empty()
                || old.as_ref().is_none_or(|old| old.attributes != new.attributes),
            member,
            extents: Vec::new(),
            holes: Vec::new(),
            data: Vec::new(),
        };
        let old = old.unwrap_or_default();
        let is_unchanged =
            new.is_stand_in || (!old.is_stand_in && old.inode == new.inode && old.quiet_ctime == Some(ctime));
        new.quiet_ctime = (is_unchanged || is_quiet()).then_some(ctime);
        new.blocks = match is_unchanged {
            true => old.blocks,
            false => self.compare(file, &old.blocks, &mut patch)?.into(),
        };
        patch.flush(&mut self.out)?;
        self.record(patch.member.name, Some(new))
    }

    /// Reads the file, adds its differences from `old` to the patch, and returns its blocks.
    fn compare(&mut self, file: &File, old: &[Block], patch: &mut Patch<'_>) -> Result<Vec<Block>> {
        let scan = Scan {
            file,
            old,
            block_bytes: self.new.block_bytes,
            seed: self.new.seed,
        };
        let (size, mut blocks, mut at) = (patch.member.size(), Vec::with_capacity(old.len()), 0);
        while at < size {
            let extent = extents::next(file, at, size).map_err(|e| patch.member.unreadable(e.into()))?;
            let (start, length) = extent.unwrap_or((size, 0));
            if at < start
                && scan
                    .old_after(at)
                    .first()
                    .is_some_and(|block| block.offset < start)
            {
                patch.add_hole(at, start - at);
            }
            at = start + length;
            scan.run(start..at, |piece| {
                let piece = piece.map_err(|e| patch.member.unreadable(e))?;
                patch.add_data(&piece.changed, &piece.data);
                blocks.extend(piece.blocks);
                if patch.is_full() {
                    patch.flush(&mut self.out)?;
                }
                check_memory(self.memory + size_of_val(&blocks[..]))
            })?;
        }
        Ok(blocks)
    }

    /// Takes the path out of `old`. Anything but a directory also replaces what was below it.
    fn take_old(&mut self, member: &Member<'_>) -> Option<SentFile> {
        let old = self.old.paths.remove(member.name)?;
        if old.is_none() && member.kind != Type::Directory {
            // `0` is the byte after `/`.
            let below = [member.name, b"/"].concat()..[member.name, b"0"].concat();
            let paths: Vec<_> = self
                .old
                .paths
                .range(below)
                .map(|(path, _)| path.clone())
                .collect();
            for path in paths {
                self.old.paths.remove(&path);
            }
        }
        old
    }

    fn record(&mut self, name: &[u8], file: Option<SentFile>) -> Result<()> {
        let blocks = file.as_ref().map_or(0, |file| size_of_val(&file.blocks[..]));
        self.memory += size_of::<(Vec<u8>, SentFile)>() + name.len() + blocks;
        match self.new.paths.insert(name.to_vec(), file) {
            // A directory has replaced what was sent under its name.
            Some(_) => Err(listing_changed()),
            None => check_memory(self.memory),
        }
    }
}

fn listing_changed() -> Error {
    Error::Stream(std::io::Error::other("a directory changed while it was listed"))
}

fn check_memory(bytes: usize) -> Result<()> {
    match bytes > MEMORY_MAX {
        true => Err(Error::Refused(
            "the list of the volume's files and blocks would exceed 1 GiB".into(),
        )),
        false => Ok(()),
    }
}

/// The changes of one file that are not written yet.
struct Patch<'a> {
    member: Member<'a>,
    /// The copy has the file.
    exists: bool,
    is_due: bool,
    extents: Vec<(u64, u64)>,
    holes: Vec<(u64, u64)>,
    data: Vec<u8>,
}

impl Patch<'_> {
    fn add_data(&mut self, blocks: &[(u64, u64)], data: &[u8]) {
        for &(offset, bytes) in blocks {
            match self.extents.last_mut() {
                Some((start, length)) if *start + *length == offset => *length += bytes,
                _ => self.extents.push((offset, bytes)),
            }
            self.is_due = true;
        }
        self.data.extend_from_slice(data);
    }

    fn add_hole(&mut self, offset: u64, length: u64) {
        self.holes.push((offset, length));
        self.is_due = true;
    }

    fn is_full(&self) -> bool {
        self.data.len() >= PATCH_BYTES || self.extents.len() + self.holes.len() >= PATCH_RANGES
    }

    fn flush<W: Write>(&mut self, out: &mut Writer<W>) -> Result<()> {
        if !std::mem::take(&mut self.is_due) {
            return Ok(());
        }
        let holes = std::mem::take(&mut self.holes);
        self.member.note = self.exists.then_some(Note::Patch { holes });
        self.member.write(out, &self.extents, &self.data[..])?;
        self.exists = true;
        self.member.link.clear();
        self.extents.clear();
        self.data.clear();
        Ok(())
    }
}
