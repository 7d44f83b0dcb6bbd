//! A tree as a tar stream.

use std::collections::HashMap;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{FileType, Stat, fstat, major, minor};
use rustix::io::Errno;

use shoal_node_os::beneath::DEPTH_MAX;
use shoal_node_os::listing::Listing;
use shoal_node_os::{descriptor, root, xattrs};

use crate::error::{Error, Result};
use crate::exact::attributes::Scope;
use crate::exact::{Exact, keep_atime};
use crate::path::ClientPath;
use crate::shift::{Shift, Shifted};
use crate::write::{Entry, Type, Writer};

/// Bytes of names remembered to find files that have several; beyond, such a file is written once per name.
const NAMES_MAX: usize = 32 << 20;

/// Writes what is at `path` in `root`, named as `docker cp` expects it: by its last name, or by `.` and `/` where the
/// path ends so.
pub fn pack<W: Write>(root: BorrowedFd<'_>, path: &ClientPath, shift: &Shift, out: W) -> Result<W> {
    let fd = root::open_itself(root, path.as_str().as_bytes());
    let fd = fd.map_err(Error::on("lstat", path.as_str().as_bytes()))?;
    let name = match path.base() {
        "/" => Vec::new(),
        name => name.as_bytes().to_vec(),
    };
    let mut packer = Packer::new(out);
    packer.shift = Shifted::new(shift, root);
    packer.tree(fd, name, true)?;
    packer.finish()
}

/// Writes those of the absolute `paths` that exist in `root`, without descending. Directories that `target` has are left out, so
/// that they keep their owner and mode there.
pub fn pack_for<'a, W: Write>(
    root: BorrowedFd<'_>,
    paths: impl Iterator<Item = &'a String>,
    target: BorrowedFd<'_>,
    shift: &Shift,
    out: W,
) -> Result<W> {
    let mut packer = Packer::new(out);
    (packer.shift, packer.strict) = (Shifted::new(shift, root), true);
    for path in paths {
        let (name, path) = (path.trim_start_matches('/').as_bytes(), path.as_bytes());
        let Some(fd) = packer.present(root::open_itself(root, path), path)? else {
            continue;
        };
        let stat = fstat(&fd).map_err(Error::on("lstat", path))?;
        if descriptor::kind(&stat) != FileType::Directory || root::open_itself(target, path).is_err() {
            packer.one(fd.as_fd(), &stat, name)?;
        }
    }
    packer.finish()
}

/// Writes everything in `root`, with names that are relative to it.
pub fn export<W: Write>(root: BorrowedFd<'_>, shift: &Shift, out: W) -> Result<W> {
    let mut packer = Packer::new(out);
    packer.shift = Shifted::new(shift, root);
    let top = descriptor::directory(root).map_err(Error::on("open", b"/"))?;
    packer.below(top, Vec::new(), false)?;
    packer.finish()
}

/// Writes a directory itself, as `.`, and everything in it exactly, or fails.
pub fn volume<W: Write>(top: BorrowedFd<'_>, out: W) -> Result<W> {
    let mut packer = Packer::exact(out, Exact::new(Scope::Volume));
    packer.volume(top)?;
    packer.finish()
}

pub(crate) struct Packer<W: Write> {
    pub out: Writer<W>,
    /// Names in the archive of files with several names, by where they are.
    links: HashMap<(u64, u64), Vec<u8>>,
    bytes: usize,
    pub shift: Shifted,
    /// A file that cannot be looked at is an error. Otherwise it is left out, as by `docker cp`.
    pub strict: bool,
    pub exact: Option<Exact>,
}

impl<W: Write> Packer<W> {
    pub fn new(out: W) -> Packer<W> {
        Packer {
            out: Writer::new(out),
            links: HashMap::new(),
            bytes: 0,
            shift: Shifted::default(),
            strict: false,
            exact: None,
        }
    }

    pub fn exact(out: W, exact: Exact) -> Packer<W> {
        Packer {
            strict: true,
            exact: Some(exact),
            ..Packer::new(out)
        }
    }

    /// A directory itself, as `.`, and everything in it.
    pub fn volume(&mut self, top: BorrowedFd<'_>) -> Result<()> {
        let top = descriptor::directory(top).map_err(Error::on("open", b"."))?;
        self.tree(top, b".".to_vec(), true)
    }

    fn list(&self, directory: OwnedFd) -> Result<Listing, Errno> {
        if self.exact.is_some() {
            keep_atime(&directory);
        }
        Listing::open(directory)
    }

    /// None for a file that is left out. One that is gone by now always is.
    pub fn present<T>(&self, found: std::result::Result<T, Errno>, name: &[u8]) -> Result<Option<T>> {
        match found {
            Err(errno) if self.strict && errno != Errno::NOENT => Err(Error::on("read", name)(errno)),
            found => Ok(found.ok()),
        }
    }

    pub fn finish(self) -> Result<W> {
        self.out.finish().map_err(Error::Stream)
    }

    /// One thing, by an `O_PATH` descriptor, and what is below it. `slashed`: names follow `name` after a slash.
    fn tree(&mut self, fd: OwnedFd, name: Vec<u8>, slashed: bool) -> Result<()> {
        let stat = fstat(&fd).map_err(Error::on("lstat", &name))?;
        self.one(fd.as_fd(), &stat, &name)?;
        if descriptor::kind(&stat) == FileType::Directory {
            let below = descriptor::directory(fd.as_fd()).map_err(Error::on("open", &name))?;
            self.below(below, name, slashed)?;
        }
        Ok(())
    }

    /// Everything below a directory whose name in the archive is `prefix`.
    pub fn below(&mut self, top: OwnedFd, prefix: Vec<u8>, slashed: bool) -> Result<()> {
        let mut name = prefix;
        if slashed {
            name.push(b'/');
        }
        let mut levels = vec![(self.list(top).map_err(Error::on("read", &name))?, name.len())];
        while let Some((listing, length)) = levels.last_mut() {
            name.truncate(*length);
            let next = match listing.next() {
                // The directory was removed meanwhile.
                Err(Errno::NOENT) => None,
                next => next.map_err(Error::on("read", &name))?,
            };
            let Some(next) = next else {
                levels.pop();
                continue;
            };
            name.extend_from_slice(next.to_bytes());
            let Some(fd) = self.present(descriptor::entry(listing.fd.as_fd(), next.to_bytes()), &name)?
            else {
                continue;
            };
            let Some(stat) = self.present(fstat(&fd), &name)? else {
                continue;
            };
            self.one(fd.as_fd(), &stat, &name)?;
            if descriptor::kind(&stat) == FileType::Directory {
                if levels.len() >= DEPTH_MAX {
                    return Err(Error::os("read a tree that is too deep", Errno::NAMETOOLONG));
                }
                let Some(below) = self.present(
                    descriptor::directory(fd.as_fd()).and_then(|fd| self.list(fd)),
                    &name,
                )?
                else {
                    continue;
                };
                name.push(b'/');
                levels.push((below, name.len()));
            }
        }
        Ok(())
    }

    /// An entry for one thing, with its data.
    pub fn one(&mut self, fd: BorrowedFd<'_>, stat: &Stat, name: &[u8]) -> Result<()> {
        if let Some(exact) = &mut self.exact {
            let mut stat = *stat;
            (stat.st_uid, stat.st_gid) = self.shift.inside(stat.st_dev, stat.st_uid, stat.st_gid);
            return exact.write(&mut self.out, fd, stat, name);
        }
        let kind = match descriptor::kind(stat) {
            FileType::RegularFile => Type::File,
            FileType::Directory => Type::Directory,
            FileType::Symlink => Type::Symlink,
            FileType::Fifo => Type::Fifo,
            FileType::CharacterDevice => Type::CharDevice,
            FileType::BlockDevice => Type::BlockDevice,
            // A socket means nothing without who listens on it; tar has no word for it.
            _ => return Ok(()),
        };
        let slashed;
        let (uid, gid) = self.shift.inside(stat.st_dev, stat.st_uid, stat.st_gid);
        let mut entry = Entry {
            kind,
            name,
            link: b"",
            mode: stat.st_mode & 0o7777,
            uid,
            gid,
            mtime: stat.st_mtime,
            device: (0, 0),
            size: 0,
            xattrs: &[],
        };
        if kind == Type::Directory && !name.ends_with(b"/") {
            slashed = [name, b"/"].concat();
            entry.name = &slashed;
        }
        if matches!(kind, Type::CharDevice | Type::BlockDevice) {
            entry.device = (major(stat.st_rdev), minor(stat.st_rdev));
        }
        let target;
        if kind == Type::Symlink {
            let Some(link) = self.present(descriptor::link_target(fd), name)? else {
                return Ok(());
            };
            target = link;
            entry.link = &target;
            return self.out.header(&entry).map_err(Error::Stream);
        }
        let key = (stat.st_dev, stat.st_ino);
        if kind != Type::Directory && stat.st_nlink > 1 {
            if let Some(first) = self.links.get(&key) {
                let again = Entry {
                    kind: Type::HardLink,
                    link: first,
                    ..entry
                };
                return self.out.header(&again).map_err(Error::Stream);
            }
            if self.bytes < NAMES_MAX {
                self.bytes += name.len() + size_of::<((u64, u64), Vec<u8>)>();
                self.links.insert(key, name.to_vec());
            }
        }
        let file = (kind == Type::File).then(|| descriptor::regular_file(fd));
        let file = file.transpose().map_err(Error::on("open", name))?;
        // An open file has its attributes read without a path lookup.
        let xattrs = match &file {
            Some(file) => xattrs::archived(file).unwrap_or_default(),
            None if kind == Type::Directory => xattrs::archived(fd).unwrap_or_default(),
            None => Vec::new(),
        };
        entry.xattrs = &xattrs;
        let Some(file) = file else {
            return self.out.header(&entry).map_err(Error::Stream);
        };
        entry.size = u64::try_from(stat.st_size).unwrap_or(0);
        self.out.header(&entry).map_err(Error::Stream)?;
        self.out
            .data(file, entry.size)
            .map_err(|source| match source.kind() {
                io::ErrorKind::BrokenPipe => Error::Stream(source),
                _ => Error::Io {
                    what: format!("read {}", String::from_utf8_lossy(name)),
                    source,
                },
            })
    }
}
