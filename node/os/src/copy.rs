//! Copying a tree, by descriptor on both sides: no name in it is ever resolved as a path. Hard links stay hard links, and
//! overlayfs' marks are left behind. The kernel copies the data, as a reflink where it can.

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{
    AtFlags, FileType, Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid, chmodat, chownat, copy_file_range,
    fchmod, fchown, fstat, futimens, linkat, mkdirat, mknodat, openat, readlinkat, sendfile, statat,
    symlinkat, unlinkat, utimensat,
};
use rustix::io::Errno;

use crate::beneath::DEPTH_MAX;
use crate::descriptor::{directory, kind, subdirectory};
use crate::listing::Listing;
use crate::root::{ResolveFlags, open_with};
use crate::{overlay, tree, userns, xattrs};

/// Bytes of names remembered to find files that have several; beyond, such a file is copied once per name.
const NAMES_MAX: usize = 32 << 20;
const AT_ONCE: u64 = 1 << 30;

/// What a copy is like. As it is by default, it has the owner and mode of its source.
#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// Who owns all of it instead.
    pub owner: Option<(u32, u32)>,
    /// The permissions of all but links instead.
    pub mode: Option<u32>,
    /// Makes the permissions from those that it would have; the other argument says whether it is a directory.
    pub change_mode: Option<&'a dyn Fn(u32, bool) -> u32>,
    /// Times and extended attributes go along.
    pub attributes: bool,
    /// With `attributes`: times are cut to whole seconds.
    pub whole_seconds: bool,
    /// With `attributes`: extended attributes are not read.
    pub without_xattrs: bool,
    /// With `attributes`: selects extended attributes by name. The default is all of them.
    pub wanted_xattr: Option<&'a dyn Fn(&[u8]) -> bool>,
    /// Something may be there: a directory stays as it is and is filled, everything else is replaced. Nothing but a directory
    /// takes the place of a directory, and a directory only that of one.
    pub merge: bool,
    /// With `merge`: an existing directory gets the owner, mode and attributes that a new one would get.
    pub update_directories: bool,
    /// With `merge`: a directory replaces a file, and a file replaces a directory with its contents.
    pub replace_types: bool,
    /// Selects paths below the source. The default is all of them.
    pub wanted: Option<&'a dyn Fn(&[u8]) -> Wanted>,
}

/// Whether a path is copied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wanted {
    Yes,
    /// A directory is skipped with its contents.
    No,
    /// A directory that is needed only for paths below it. An existing one is never updated, and `change_mode` never makes a
    /// new one impossible to enter.
    AsParent,
}

/// What could not be copied, and why.
#[derive(Debug)]
pub struct Error {
    /// Below the target.
    pub path: Vec<u8>,
    pub errno: Errno,
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.path[..] {
            b"" => self.errno.fmt(f),
            path => write!(f, "{}: {}", String::from_utf8_lossy(path), self.errno),
        }
    }
}

impl std::error::Error for Error {}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        io::Error::new(io::Error::from(error.errno).kind(), error.to_string())
    }
}

/// Copies all that is in a directory into another one.
pub fn contents(source: impl AsFd, target: impl AsFd, options: &Options<'_>) -> Result<(), Error> {
    let (source, target) = (source.as_fd(), target.as_fd());
    Copier::new(target, options).run(|copier| {
        let top = Level::new(directory(source)?, directory(target)?, None, 0)?;
        copier.tree(top)
    })
}

/// Copies all that is in a directory into another one, which becomes like it: owner, mode and what `options` says.
pub fn tree(source: impl AsFd, target: impl AsFd, options: &Options<'_>) -> Result<(), Error> {
    let (source, target) = (source.as_fd(), target.as_fd());
    Copier::new(target, options).run(|copier| {
        let source = directory(source)?;
        let stat = fstat(&source)?;
        let top = Level::new(source, directory(target)?, Some(stat), 0)?;
        copier.tree(top)
    })
}

/// Copies one entry of a directory, with all that is in it, into another directory under the name `new`.
pub fn entry(
    source: impl AsFd,
    name: &[u8],
    target: impl AsFd,
    new: &[u8],
    options: &Options<'_>,
) -> Result<(), Error> {
    let (source, target) = (source.as_fd(), target.as_fd());
    Copier::new(target, options).run(|copier| {
        copier.path.extend_from_slice(new);
        copier.above = new.len() + 1;
        match copier.one(source, name, target, new)? {
            Some(directory) => copier.tree(directory),
            None => Ok(()),
        }
    })
}

struct Copier<'a> {
    options: &'a Options<'a>,
    top: BorrowedFd<'a>,
    /// Of the current entry, below `top`.
    path: Vec<u8>,
    /// How much of that is above the source.
    above: usize,
    /// Where files with several names have gone, below `top`.
    links: HashMap<(u64, u64), Vec<u8>>,
    bytes: usize,
    /// Whether the kernel copies within file systems; not between some.
    ranges: bool,
}

/// A directory that is being copied.
struct Level {
    source: Listing,
    target: OwnedFd,
    /// What it is to be like once it is filled, which changes its times.
    stat: Option<Stat>,
    as_parent: bool,
    /// Of its path.
    length: usize,
}

impl Level {
    fn new(source: OwnedFd, target: OwnedFd, stat: Option<Stat>, length: usize) -> Result<Level, Errno> {
        Ok(Level {
            source: Listing::open(source)?,
            target,
            stat,
            as_parent: false,
            length,
        })
    }
}

impl<'a> Copier<'a> {
    fn new(top: BorrowedFd<'a>, options: &'a Options<'a>) -> Copier<'a> {
        Copier {
            options,
            top,
            path: Vec::new(),
            above: 0,
            links: HashMap::new(),
            bytes: 0,
            ranges: true,
        }
    }

    fn run(mut self, work: impl FnOnce(&mut Copier<'a>) -> Result<(), Errno>) -> Result<(), Error> {
        work(&mut self).map_err(|errno| Error {
            path: self.path,
            errno,
        })
    }

    fn tree(&mut self, top: Level) -> Result<(), Errno> {
        let mut levels = vec![top];
        while let Some(level) = levels.last_mut() {
            self.path.truncate(level.length);
            let Some(name) = level.source.next()? else {
                if let Some(stat) = &level.stat {
                    let mode = match self.mode(stat) {
                        mode if level.as_parent && !mode.contains(Mode::XUSR) => Mode::from_raw_mode(0o755),
                        mode => mode,
                    };
                    self.dress(&level.source.fd, &level.target, stat, mode)?;
                }
                levels.pop();
                continue;
            };
            let name = name.to_bytes();
            if !self.path.is_empty() {
                self.path.push(b'/');
            }
            self.path.extend_from_slice(name);
            if let Some(below) = self.one(level.source.fd.as_fd(), name, level.target.as_fd(), name)? {
                if levels.len() >= DEPTH_MAX {
                    return Err(Errno::NAMETOOLONG);
                }
                levels.push(below);
            }
        }
        Ok(())
    }

    /// Copies one entry. A directory is made and still to be filled.
    fn one(
        &mut self,
        source: BorrowedFd<'_>,
        name: &[u8],
        target: BorrowedFd<'_>,
        new: &[u8],
    ) -> Result<Option<Level>, Errno> {
        let stat = statat(source, name, AtFlags::SYMLINK_NOFOLLOW)?;
        let kind = kind(&stat);
        let below = self.path.get(self.above..).unwrap_or_default();
        let wanted = self.options.wanted.map_or(Wanted::Yes, |wanted| wanted(below));
        let unwanted = wanted == Wanted::No;
        // A socket means nothing without who listens on it.
        if unwanted || overlay::is_whiteout(&stat) || matches!(kind, FileType::Socket | FileType::Unknown) {
            return Ok(None);
        }
        if kind == FileType::Directory {
            let (to, made) = self.make_directory(target, new)?;
            let as_parent = wanted == Wanted::AsParent;
            let update = made || self.options.update_directories && !as_parent;
            let from = subdirectory(source, name)?;
            let level = Level::new(from, to, update.then_some(stat), self.path.len())?;
            return Ok(Some(Level { as_parent, ..level }));
        }
        let inode = (stat.st_dev, stat.st_ino);
        if stat.st_nlink > 1
            && let Some(first) = self.links.get(&inode)
        {
            let (parent, file) = match first.iter().rposition(|&b| b == b'/') {
                Some(slash) => (&first[..slash], &first[slash + 1..]),
                None => (&b"."[..], &first[..]),
            };
            let flags = OFlags::PATH | OFlags::DIRECTORY;
            let rule = ResolveFlags::BENEATH | ResolveFlags::NO_SYMLINKS;
            let parent = open_with(self.top, parent, flags, rule)?;
            self.put(target, new, || {
                linkat(&parent, file, target, new, AtFlags::empty())
            })?;
            return Ok(None);
        }
        match kind {
            FileType::RegularFile => self.file(source, name, target, new, &stat)?,
            FileType::Symlink => {
                let link = readlinkat(source, name, Vec::new())?;
                self.put(target, new, || symlinkat(&*link, target, new))?;
                self.dress_by_name(target, new, &stat)?;
            }
            kind => {
                let mode = Mode::from_raw_mode(0o600);
                match self.put(target, new, || mknodat(target, new, kind, mode, stat.st_rdev)) {
                    Err(error) if userns::forbids_device(error) => return Ok(None),
                    made => made?,
                }
                self.dress_by_name(target, new, &stat)?;
            }
        }
        if stat.st_nlink > 1 && self.bytes < NAMES_MAX {
            self.bytes += self.path.len() + size_of::<((u64, u64), Vec<u8>)>();
            self.links.insert(inode, self.path.clone());
        }
        Ok(None)
    }

    fn file(
        &mut self,
        source: BorrowedFd<'_>,
        name: &[u8],
        target: BorrowedFd<'_>,
        new: &[u8],
        stat: &Stat,
    ) -> Result<(), Errno> {
        // Not to be held up if it is another thing by now.
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        let from = openat(source, name, flags, Mode::empty())?;
        let create = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mode = self.mode(stat);
        // Setuid and setgid wait for the owner.
        let plain = mode - (Mode::SUID | Mode::SGID);
        let to = self.put(target, new, || openat(target, new, create, plain))?;
        let mut left = u64::try_from(stat.st_size).unwrap_or(0);
        while left > 0 {
            let length = left.min(AT_ONCE) as usize;
            let copied = match self.ranges {
                true => copy_file_range(&from, None, &to, None, length),
                false => sendfile(&to, &from, None, length),
            };
            match copied {
                Ok(0) => break,
                Ok(count) => left = left.saturating_sub(count as u64),
                Err(Errno::INTR) => {}
                Err(Errno::XDEV | Errno::INVAL | Errno::OPNOTSUPP | Errno::NOSYS | Errno::PERM)
                    if self.ranges =>
                {
                    self.ranges = false;
                }
                Err(error) => return Err(error),
            }
        }
        self.dress(&from, &to, stat, mode)
    }

    /// Opens the directory, and returns whether it had to be created.
    fn make_directory(&self, target: BorrowedFd<'_>, name: &[u8]) -> Result<(OwnedFd, bool), Errno> {
        let make = || mkdirat(target, name, Mode::from_raw_mode(0o700));
        match make() {
            Err(Errno::EXIST) if self.options.merge => match subdirectory(target, name) {
                Err(Errno::NOTDIR | Errno::LOOP) if self.options.replace_types => {
                    unlinkat(target, name, AtFlags::empty())?;
                    make()?;
                }
                existing => return Ok((existing?, false)),
            },
            made => made?,
        }
        Ok((subdirectory(target, name)?, true))
    }

    /// Makes something, in the place of what is there if that may be.
    fn put<T>(
        &self,
        target: BorrowedFd<'_>,
        name: &[u8],
        make: impl Fn() -> Result<T, Errno>,
    ) -> Result<T, Errno> {
        match make() {
            Err(Errno::EXIST) if self.options.merge => {
                match self.options.replace_types {
                    true => tree::remove(target, name)?,
                    false => unlinkat(target, name, AtFlags::empty())?,
                }
                make()
            }
            made => made,
        }
    }

    /// Owner, mode, extended attributes and times, in the order in which none clears another.
    fn dress(&self, source: &OwnedFd, target: &OwnedFd, stat: &Stat, mode: Mode) -> Result<(), Errno> {
        let (uid, gid) = self.owner(stat);
        // Each change is a write to the journal, and most new files need none.
        let now = fstat(target)?;
        if (uid, gid) != (Some(Uid::from_raw(now.st_uid)), Some(Gid::from_raw(now.st_gid))) {
            fchown(target, uid, gid)?;
        }
        if now.st_mode & 0o7777 != mode.as_raw_mode() {
            fchmod(target, mode)?;
        }
        if !self.options.attributes {
            return Ok(());
        }
        if !self.options.without_xattrs {
            let wanted =
                |(name, _): &&xattrs::Xattr| self.options.wanted_xattr.is_none_or(|wanted| wanted(name));
            xattrs::set(target, xattrs::all(source)?.iter().filter(wanted))?;
        }
        futimens(target, &self.times(stat))
    }

    /// The same for a link or device that was just made.
    fn dress_by_name(&self, target: BorrowedFd<'_>, name: &[u8], stat: &Stat) -> Result<(), Errno> {
        let (uid, gid) = self.owner(stat);
        chownat(target, name, uid, gid, AtFlags::SYMLINK_NOFOLLOW)?;
        if kind(stat) != FileType::Symlink {
            chmodat(target, name, self.mode(stat), AtFlags::empty())?;
        }
        if self.options.attributes {
            utimensat(target, name, &self.times(stat), AtFlags::SYMLINK_NOFOLLOW)?;
        }
        Ok(())
    }

    fn owner(&self, stat: &Stat) -> (Option<Uid>, Option<Gid>) {
        let (uid, gid) = self.options.owner.unwrap_or((stat.st_uid, stat.st_gid));
        (Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))
    }

    fn mode(&self, stat: &Stat) -> Mode {
        let mode = self.options.mode.unwrap_or(stat.st_mode) & 0o7777;
        let directory = kind(stat) == FileType::Directory;
        Mode::from_raw_mode(
            self.options
                .change_mode
                .map_or(mode, |change| change(mode, directory)),
        )
    }

    fn times(&self, stat: &Stat) -> Timestamps {
        let time = |tv_sec, nanos| Timespec {
            tv_sec,
            tv_nsec: if self.options.whole_seconds { 0 } else { nanos },
        };
        Timestamps {
            last_access: time(stat.st_atime, stat.st_atime_nsec as i64),
            last_modification: time(stat.st_mtime, stat.st_mtime_nsec as i64),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File, Permissions};
    use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
    use std::path::Path;

    fn source(dir: &Path) -> File {
        let at = |path: &str| dir.join("source").join(path);
        fs::create_dir_all(at("d/e")).unwrap();
        fs::write(at("d/e/f"), "text").unwrap();
        fs::hard_link(at("d/e/f"), at("d/again")).unwrap();
        symlink("/etc/passwd", at("link")).unwrap();
        fs::write(at("tool"), "#!").unwrap();
        chown(at("tool"), Some(7), Some(8)).unwrap();
        fs::set_permissions(at("tool"), Permissions::from_mode(0o4755)).unwrap();
        fs::set_permissions(at("d"), Permissions::from_mode(0o1777)).unwrap();
        File::open(dir.join("source")).unwrap()
    }

    fn target(dir: &Path) -> File {
        fs::create_dir(dir.join("target")).unwrap();
        File::open(dir.join("target")).unwrap()
    }

    #[test]
    fn a_copy_is_like_its_source() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let (from, to) = (source(dir.path()), target(dir.path()));
        let old = std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1);
        from.set_modified(old).unwrap();
        let options = Options {
            attributes: true,
            ..Options::default()
        };
        tree(&from, &to, &options).unwrap();
        let at = |path: &str| fs::symlink_metadata(dir.path().join("target").join(path)).unwrap();
        assert_eq!(at("d/e/f").ino(), at("d/again").ino());
        assert_eq!(
            (at("d").mode() & 0o7777, at("").modified().unwrap()),
            (0o1777, old)
        );
        let tool = at("tool");
        assert_eq!((tool.uid(), tool.gid(), tool.mode() & 0o7777), (7, 8, 0o4755));
        assert_eq!(fs::read(dir.path().join("target/d/e/f")).unwrap(), b"text");
        assert!(at("link").is_symlink());
        let error = tree(&from, &to, &options).unwrap_err();
        assert_eq!((&error.path[..], error.errno), (&b"d"[..], Errno::EXIST));
    }

    #[test]
    fn a_merge_replaces_files_and_leaves_directories_as_they_are() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let (from, to) = (source(dir.path()), target(dir.path()));
        let at = |path: &str| dir.path().join("target").join(path);
        fs::create_dir_all(at("new/e")).unwrap();
        fs::write(at("new/kept"), "").unwrap();
        fs::write(dir.path().join("outside"), "outside").unwrap();
        symlink(dir.path().join("outside"), at("new/again")).unwrap();
        let options = Options {
            owner: Some((5, 6)),
            mode: Some(0o640),
            merge: true,
            wanted: Some(&|path| if path == b"e" { Wanted::No } else { Wanted::Yes }),
            ..Options::default()
        };
        entry(&from, b"d", &to, b"new", &options).unwrap();
        let again = fs::symlink_metadata(at("new/again")).unwrap();
        assert_eq!((again.uid(), again.gid(), again.mode()), (5, 6, 0o100640));
        assert_eq!(fs::read(dir.path().join("outside")).unwrap(), b"outside");
        assert!(at("new/kept").exists() && !at("new/e/f").exists());
        assert_ne!(fs::metadata(at("new")).unwrap().uid(), 5);
        // Neither kind takes the other's place.
        fs::create_dir(at("tool")).unwrap();
        assert!(entry(&from, b"tool", &to, b"tool", &options).is_err());
        assert!(entry(&from, b"d", &to, b"new/kept", &options).is_err());
    }
}
