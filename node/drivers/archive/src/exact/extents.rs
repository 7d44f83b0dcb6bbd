//! The parts of a file that are not holes, each as offset and length.

use std::fs::File;
use std::io::{self, Read};
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileExt;

use rustix::fs::{AtFlags, FileType, SeekFrom, seek, statat};
use rustix::io::Errno;
use shoal_node_core_host::tarball::PIECES_MAX;
use shoal_node_os::beneath::DEPTH_MAX;
use shoal_node_os::descriptor;
use shoal_node_os::listing::Listing;

use super::{KEPT_DIRECTORY, keep_atime};

/// The least space that a file or directory takes.
const ENTRY_BYTES: u64 = 4096;

/// The first extent between `from` and `size`.
pub(super) fn next(file: &File, from: u64, size: u64) -> Result<Option<(u64, u64)>, Errno> {
    let found =
        seek(file, SeekFrom::Data(from)).and_then(|start| Ok((start, seek(file, SeekFrom::Hole(start))?)));
    match found {
        // The extent is empty if a hole was punched between the two calls.
        Ok((start, end)) if start < size => Ok(Some((start, end.clamp(start + 1, size) - start))),
        Ok(_) | Err(Errno::NXIO) => Ok(None),
        Err(errno) => Err(errno),
    }
}

/// All extents. If a tar member cannot have so many, the smallest holes count as data.
pub(super) fn bounded(file: &File, size: u64) -> Result<Vec<(u64, u64)>, Errno> {
    let (mut extents, mut from, mut hole_min) = (Vec::<(u64, u64)>::new(), 0, 4096);
    while let Some((offset, length)) = next(file, from, size)? {
        extents.push((offset, length));
        from = offset + length;
        while extents.len() >= PIECES_MAX {
            hole_min *= 2;
            extents.dedup_by(|later, earlier| {
                let joins = later.0 - (earlier.0 + earlier.1) < hole_min;
                if joins {
                    earlier.1 = later.0 + later.1 - earlier.0;
                }
                joins
            });
        }
    }
    Ok(extents)
}

/// Fills the buffer; with zeros where the file has shrunk since it was measured.
pub(super) fn read_at(file: &File, mut buffer: &mut [u8], mut offset: u64) -> io::Result<()> {
    while !buffer.is_empty() {
        match file.read_at(buffer, offset) {
            Ok(0) => break,
            Ok(count) => {
                buffer = &mut buffer[count..];
                offset += count as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer.fill(0);
    Ok(())
}

/// The data of extents, one after the other.
pub(super) struct Reader<'a> {
    file: &'a File,
    extents: &'a [(u64, u64)],
    /// Bytes read of the first extent.
    done: u64,
}

impl<'a> Reader<'a> {
    pub fn new(file: &'a File, extents: &'a [(u64, u64)]) -> Self {
        Self {
            file,
            extents,
            done: 0,
        }
    }
}

impl Read for Reader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some((&(offset, length), rest)) = self.extents.split_first() else {
            return Ok(0);
        };
        let count = (length - self.done).min(buffer.len() as u64);
        read_at(self.file, &mut buffer[..count as usize], offset + self.done)?;
        self.done += count;
        if self.done == length {
            (self.extents, self.done) = (rest, 0);
        }
        Ok(count as usize)
    }
}

/// Estimates the disk space that a copy of a directory needs. What cannot be read counts as empty.
pub fn data_bytes(top: BorrowedFd<'_>) -> u64 {
    let list = |fd: Result<_, Errno>| fd.inspect(|fd| keep_atime(fd)).and_then(Listing::open);
    let mut levels = Vec::from_iter(list(descriptor::directory(top)));
    let mut sum = 0u64;
    while let Some(level) = levels.last_mut() {
        let Ok(Some(name)) = level.next() else {
            levels.pop();
            continue;
        };
        if name.to_bytes() == KEPT_DIRECTORY {
            continue;
        }
        let Ok(stat) = statat(&level.fd, &*name, AtFlags::SYMLINK_NOFOLLOW) else {
            continue;
        };
        if descriptor::kind(&stat) == FileType::Directory {
            let below = list(descriptor::subdirectory(&level.fd, name.to_bytes()));
            levels.extend(below);
            levels.truncate(DEPTH_MAX);
            sum = sum.saturating_add(ENTRY_BYTES);
        } else {
            let stored = (i128::from(stat.st_blocks) * 512)
                .min(stat.st_size.into())
                .max(ENTRY_BYTES.into());
            sum = sum.saturating_add((stored / i128::from(stat.st_nlink).max(1)) as u64);
        }
    }
    sum
}
