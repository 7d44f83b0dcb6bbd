//! Keeps a copy of a volume up to date, pass by pass.
//!
//! The sender remembers a hash of each block as it was sent, so it knows the copy's content even of files that changed while
//! they were read. A pass over a volume that nothing writes to therefore makes the copy equal.
//!
//! Timestamps alone miss writes through `mmap` and writes within one clock tick. A file is skipped unread only if its ctime is
//! unchanged and was already old when the file system was synced before the last read. The sync write-protects mapped pages,
//! so any later write sets the ctime.

mod manifest;

pub use manifest::manifest;

use std::collections::{BTreeMap, HashMap};
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::os::fd::BorrowedFd;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::{fstat, fstatfs, syncfs};
use xxhash_rust::xxh3::xxh3_128_with_seed;

use super::member::Member;
use super::{Exact, Note, Versions, checksum, extents};
use crate::error::{Error, Result};
use crate::pack::Packer;
use crate::write::{Type, Writer};

/// A database's page. Blocks are larger in a volume that would have more than `BLOCKS` of them.
const BLOCK_MIN: u64 = 8 << 10;
const BLOCKS: u64 = 4 << 20;
/// Read at a time, so that it is still in the CPU's cache when it is hashed.
const READ_BYTES: u64 = 256 << 10;
/// A file's changes are sent in members with about so much data, and at most so many extents and holes.
const PATCH_BYTES: usize = 4 << 20;
const PATCH_RANGES: usize = 4096;
/// For the list of what was sent.
const MEMORY_MAX: usize = 1 << 30;
/// Covers the timestamps' granularity, and writes that had set the ctime and were still in progress.
const QUIET: Duration = Duration::from_secs(30);
/// ext4, XFS and Btrfs, which set the ctime at the first write to a clean mapped page.
const TRACK_MAPPED_WRITES: [u32; 3] = [0xef53, 0x5846_5342, 0x9123_683e];

/// What the copy contains.
pub struct Mirror {
    paths: BTreeMap<Vec<u8>, Option<SentFile>>,
    block_bytes: u64,
    seed: u64,
    version: u64,
}

/// A regular file under its first name. Everything else is sent in each pass, so no two entries share an inode in the copy.
#[derive(Default)]
struct SentFile {
    inode: (u64, u64),
    /// The ctime, if any later write changes it.
    quiet_ctime: Option<i128>,
    attributes: u128,
    blocks: Vec<Block>,
}

#[derive(PartialEq, Eq)]
struct Block {
    offset: u64,
    end: u64,
    hash: u128,
}

impl Mirror {
    /// An empty copy of a volume with about so many bytes.
    pub fn new(bytes: u64) -> Self {
        Self {
            paths: BTreeMap::new(),
            block_bytes: (bytes / BLOCKS)
                .next_power_of_two()
                .clamp(BLOCK_MIN, PATCH_BYTES as u64),
            seed: RandomState::new().hash_one(0),
            version: 0,
        }
    }

    /// Identifies the copy's content: see [`Versions`].
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Writes the changes for [`crate::update`], and returns the copy as it is once they are applied. `now` is the wall clock,
    /// or None if no further pass follows.
    pub fn send(mut self, top: BorrowedFd<'_>, now: Option<SystemTime>, out: impl Write) -> Result<Self> {
        let old = std::mem::take(&mut self.paths);
        let inodes = old
            .iter()
            .filter_map(|(path, file)| Some((file.as_ref()?.inode, path.clone())));
        let new = RandomState::new().hash_one(self.version);
        let base = std::mem::replace(&mut self.version, new);
        let mut exact = Exact::with_notes(Versions { base, new }.to_labels());
        exact.pass = Some(Pass {
            by_inode: inodes.collect(),
            old,
            quiet_before: now
                .and_then(|now| Some(now.duration_since(UNIX_EPOCH + QUIET).ok()?.as_nanos() as i128)),
            is_protected: None,
            buffer: vec![0; self.block_bytes.max(READ_BYTES) as usize],
            memory: 0,
            new: Mirror {
                paths: BTreeMap::new(),
                ..self
            },
        });
        let mut packer = Packer::exact(checksum::Writer::new(out), exact);
        packer.volume(top)?;
        if let Some(pass) = packer.exact.take().and_then(|exact| exact.pass) {
            let stat = fstat(top).map_err(Error::on("lstat", b"."))?;
            for path in pass.old.keys().rev() {
                let mut gone = Member::new(path, stat);
                gone.note = Some(Note::Remove);
                gone.write(&mut packer.out, &[], &[][..])?;
            }
            self = pass.new;
        }
        packer.finish()?.finish().map_err(Error::Stream)?;
        Ok(self)
    }
}

/// Makes the next write through any mapping of the file system set a ctime. Returns whether that is possible.
fn protect_mappings(file: &File) -> bool {
    fstatfs(file).is_ok_and(|found| TRACK_MAPPED_WRITES.contains(&(found.f_type as u32)))
        && syncfs(file).is_ok()
}

pub(super) struct Pass {
    /// The paths of the copy that this pass has not changed or confirmed yet.
    old: BTreeMap<Vec<u8>, Option<SentFile>>,
    by_inode: HashMap<(u64, u64), Vec<u8>>,
    new: Mirror,
    quiet_before: Option<i128>,
    /// None until a file needs it, since the sync waits for the writes of all containers.
    is_protected: Option<bool>,
    buffer: Vec<u8>,
    memory: usize,
}

impl Pass {
    pub fn has_sent(&self, name: &[u8]) -> bool {
        self.new.paths.contains_key(name)
    }

    /// Records a member that is sent whole.
    pub fn add_other(&mut self, member: &Member<'_>) -> Result<()> {
        self.take_old(member);
        self.record(member.name, None)
    }

    pub fn add_file<W: Write>(
        &mut self,
        out: &mut Writer<W>,
        mut member: Member<'_>,
        file: &File,
    ) -> Result<()> {
        let mut old = self.take_old(&member);
        // PostgreSQL renames up to gigabytes of WAL segments when it stops.
        if let Some(path) = self.by_inode.remove(&member.inode())
            && let Some(renamed) = self.old.remove(&path)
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
            attributes: xxh3_128_with_seed(format!("{attributes:?}").as_bytes(), self.new.seed),
            blocks: Vec::new(),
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
        let is_unchanged = old.inode == new.inode && old.quiet_ctime == Some(ctime);
        let is_old = self.quiet_before.is_some_and(|before| ctime < before);
        if is_unchanged || (is_old && *self.is_protected.get_or_insert_with(|| protect_mappings(file))) {
            new.quiet_ctime = Some(ctime);
        }
        new.blocks = match is_unchanged {
            true => old.blocks,
            false => self.compare(out, file, &old.blocks, &mut patch)?,
        };
        patch.flush(out)?;
        self.record(patch.member.name, Some(new))
    }

    /// Reads the file, adds its differences from `old` to the patch, and returns its blocks.
    fn compare<W: Write>(
        &mut self,
        out: &mut Writer<W>,
        file: &File,
        old: &[Block],
        patch: &mut Patch<'_>,
    ) -> Result<Vec<Block>> {
        let (size, step) = (patch.member.size(), self.new.block_bytes);
        let old_after = |offset| old.get(old.partition_point(|block| block.end <= offset));
        let (mut blocks, mut at) = (Vec::new(), 0);
        while at < size {
            let extent = extents::next(file, at, size).map_err(|e| patch.member.unreadable(e.into()))?;
            let (start, length) = extent.unwrap_or((size, 0));
            if at < start && old_after(at).is_some_and(|block| block.offset < start) {
                patch.add_hole(at, start - at);
            }
            at = start;
            while at < start + length {
                let (from, until) = (
                    at,
                    (at - at % step + self.buffer.len() as u64).min(start + length),
                );
                let buffer = &mut self.buffer[..(until - from) as usize];
                extents::read_at(file, buffer, from).map_err(|e| patch.member.unreadable(e))?;
                while at < until {
                    let end = (at - at % step + step).min(until);
                    let data = &buffer[(at - from) as usize..(end - from) as usize];
                    let block = Block {
                        offset: at,
                        end,
                        hash: xxh3_128_with_seed(data, self.new.seed),
                    };
                    if old_after(at) != Some(&block) {
                        patch.add_data(at, data);
                    }
                    blocks.push(block);
                    at = end;
                }
                self.check_memory(size_of_val(&blocks[..]))?;
                if patch.is_full() {
                    patch.flush(out)?;
                }
            }
        }
        blocks.shrink_to_fit();
        Ok(blocks)
    }

    /// Takes the path out of `old`. Anything but a directory also replaces what was below it.
    fn take_old(&mut self, member: &Member<'_>) -> Option<SentFile> {
        let old = self.old.remove(member.name)?;
        if old.is_none() && member.kind != Type::Directory {
            // `0` is the byte after `/`.
            let below = [member.name, b"/"].concat()..[member.name, b"0"].concat();
            let paths: Vec<_> = self.old.range(below).map(|(path, _)| path.clone()).collect();
            for path in paths {
                self.old.remove(&path);
            }
        }
        old
    }

    fn record(&mut self, name: &[u8], file: Option<SentFile>) -> Result<()> {
        let blocks = file.as_ref().map_or(0, |file| size_of_val(&file.blocks[..]));
        self.memory += size_of::<(Vec<u8>, SentFile)>() + name.len() + blocks;
        match self.new.paths.insert(name.to_vec(), file) {
            // A directory has replaced what was sent under its name.
            Some(_) => Err(Error::Stream(std::io::Error::other(
                "a directory changed while it was listed",
            ))),
            _ => self.check_memory(0),
        }
    }

    fn check_memory(&self, more: usize) -> Result<()> {
        match self.memory + more > MEMORY_MAX {
            true => Err(Error::Refused(
                "the list of the volume's files and blocks would exceed 1 GiB".into(),
            )),
            false => Ok(()),
        }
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
    fn add_data(&mut self, offset: u64, data: &[u8]) {
        match self.extents.last_mut() {
            Some((start, length)) if *start + *length == offset => *length += data.len() as u64,
            _ => self.extents.push((offset, data.len() as u64)),
        }
        self.data.extend_from_slice(data);
        self.is_due = true;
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
