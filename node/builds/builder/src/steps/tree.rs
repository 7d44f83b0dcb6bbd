//! Directories in a step's root: made where they are missing, and with their times where they were there.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{
    Gid, Mode, OFlags, Stat, Timespec, Timestamps, Uid, fchmod, fchown, fstat, futimens, mkdirat,
};
use rustix::io::{Errno, fcntl_dupfd_cloexec};
use shoal_node_core_build::{Accounts, Owner, Workdir};
use shoal_node_core_host::users;
use shoal_node_os::descriptor::{directory, subdirectory};
use shoal_node_os::root;

use crate::error::{Error, Result};
use crate::files::{follow, names};

const SETGID: u32 = 0o2000;

/// The owner and mode of directories that have to be created.
#[derive(Clone, Copy)]
pub(super) struct NewDirectory {
    /// None: root, with the group of a setgid parent.
    pub owner: Option<(u32, u32)>,
    /// None: 0755.
    pub mode: Option<u32>,
}

/// The same files make the same layer, whenever they are copied: directories on the way do not have the time of the copy.
pub(super) struct Tree<'a> {
    pub root: BorrowedFd<'a>,
    /// By device and inode, with the times that they had. A new directory has none.
    touched: HashMap<(u64, u64), (OwnedFd, Option<Timestamps>)>,
}

impl<'a> Tree<'a> {
    pub fn new(root: BorrowedFd<'a>) -> Tree<'a> {
        Tree {
            root,
            touched: HashMap::new(),
        }
    }

    /// Opens a directory to write into, and creates the missing parts of its path, also behind a dangling link.
    pub fn directory(&mut self, path: &[u8], new: NewDirectory) -> Result<OwnedFd> {
        self.open_or_create(path, new).map_err(|errno| {
            let path = String::from_utf8_lossy(path);
            let path = path.trim_start_matches('/');
            Error::failed(match errno {
                Errno::NOTDIR => format!("mkdir /{path}: not a directory"),
                errno => format!("mkdir /{path}: {errno}"),
            })
        })
    }

    fn open_or_create(&mut self, path: &[u8], new: NewDirectory) -> Result<OwnedFd, Errno> {
        match root::open(self.root, path, OFlags::RDONLY | OFlags::DIRECTORY) {
            Err(Errno::NOENT) => {}
            found => {
                let found = found?;
                // An earlier source of the same instruction may have created it.
                if self.track(&found, false)? && new.mode.is_some() {
                    set_mode(&found, new)?;
                }
                return Ok(found);
            }
        }
        let mut current = directory(self.root)?;
        for name in names(&follow(self.root, path)?) {
            current = match subdirectory(&current, name) {
                Err(Errno::NOENT) => self.create(&current, name, new)?,
                found => found?,
            };
        }
        self.track(&current, false)?;
        Ok(current)
    }

    fn create(&mut self, parent: &OwnedFd, name: &[u8], new: NewDirectory) -> Result<OwnedFd, Errno> {
        self.track(parent, false)?;
        mkdirat(parent, name, Mode::RWXU)?;
        let made = subdirectory(parent, name)?;
        if let Some((uid, gid)) = new.owner {
            fchown(&made, Some(Uid::from_raw(uid)), Some(Gid::from_raw(gid)))?;
        }
        set_mode(&made, new)?;
        self.track(&made, true)?;
        Ok(made)
    }

    /// Called before a directory is written to. Returns whether this step created it.
    fn track(&mut self, directory: &OwnedFd, is_new: bool) -> Result<bool, Errno> {
        let stat = fstat(directory)?;
        let (_, times) = match self.touched.entry((stat.st_dev, stat.st_ino)) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => free.insert((
                fcntl_dupfd_cloexec(directory, 0)?,
                (!is_new).then(|| times(&stat)),
            )),
        };
        Ok(times.is_none())
    }

    /// Sets the times of directories: those that were there keep theirs, new ones get `time`.
    pub fn finish(self, time: Option<Timespec>) -> Result<()> {
        let new = time.map(|time| Timestamps {
            last_access: time,
            last_modification: time,
        });
        for (directory, old) in self.touched.values() {
            if let Some(times) = old.as_ref().or(new.as_ref()) {
                futimens(directory, times)
                    .map_err(|errno| Error::step("set the time of a directory", errno))?;
            }
        }
        Ok(())
    }
}

/// Ignores the umask, and keeps a setgid bit inherited from the parent.
fn set_mode(directory: &OwnedFd, new: NewDirectory) -> Result<(), Errno> {
    let inherited = fstat(directory)?.st_mode & SETGID;
    fchmod(
        directory,
        Mode::from_raw_mode(new.mode.unwrap_or(0o755) | inherited),
    )
}

fn times(stat: &Stat) -> Timestamps {
    Timestamps {
        last_access: Timespec {
            tv_sec: stat.st_atime,
            tv_nsec: stat.st_atime_nsec as _,
        },
        last_modification: Timespec {
            tv_sec: stat.st_mtime,
            tv_nsec: stat.st_mtime_nsec as _,
        },
    }
}

/// The file system that a COPY, ADD or WORKDIR changes.
pub(super) struct Target {
    pub root: OwnedFd,
    /// False for the first step after `FROM scratch`.
    pub has_layers: bool,
}

impl Target {
    /// Resolves `--chown` or USER with the root's own account files, and adds a warning for each unknown name.
    pub fn owner(
        &self,
        given: &str,
        classic: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Option<(u32, u32)>> {
        if given.is_empty() {
            return Ok(None);
        }
        let read = |path: &str| -> Result<String> {
            let bytes = root::read(&self.root, path, users::FILE_BYTES_MAX as u64);
            let bytes = bytes.map_err(|e| Error::step(format!("read {path}"), e))?;
            Ok(String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned())
        };
        let files = match self.has_layers && Owner::needs_lookup(given) {
            true => Some((read("/etc/passwd")?, read("/etc/group")?)),
            false => None,
        };
        let accounts = files.as_ref().map(|(passwd, group)| Accounts { passwd, group });
        let owner = match classic {
            true => Owner::resolve_classic(given, accounts),
            false => Owner::resolve(given, accounts),
        };
        let owner = owner.map_err(Error::failed)?;
        shoal_node_os::userns::check_ids(owner.uid, owner.gid)
            .map_err(|e| Error::failed(format!("could not set the owner {given}: {e}")))?;
        warnings.extend(owner.warnings);
        Ok(Some((owner.uid, owner.gid)))
    }
}

/// WORKDIR: each missing part belongs to the user. Returns warnings.
pub(super) fn workdir(target: &Target, workdir: &Workdir) -> Result<Vec<String>> {
    let mut warnings = Vec::new();
    if root::open(&target.root, &workdir.path, OFlags::PATH | OFlags::DIRECTORY).is_err() {
        let owner = target.owner(&workdir.user, false, &mut warnings)?;
        let mut tree = Tree::new(target.root.as_fd());
        tree.directory(workdir.path.as_bytes(), NewDirectory { owner, mode: None })?;
        tree.finish(None)?;
    }
    Ok(warnings)
}
