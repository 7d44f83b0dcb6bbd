//! What a container changed: its own layer compared with what lies below, as `docker diff` shows it.

use std::collections::BTreeSet;
use std::ffi::CString;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{AtFlags, FileType, OFlags, Stat, statat};
use rustix::io::Errno;

use shoal_node_os::beneath::DEPTH_MAX;
use shoal_node_os::listing::Listing;
use shoal_node_os::{descriptor, overlay, root};

use crate::error::{Error, Result};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Modified,
    Added,
    Deleted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    pub kind: Kind,
    /// Absolute.
    pub path: String,
}

/// More than anybody reads; the answer is one piece of memory.
const CHANGES_MAX: usize = 1 << 20;

/// Compares the container's own directory with the layers below it, mounted as one. A directory counts as modified when
/// its owner or mode is another, or when something in it changed; in the order of names, a directory before what is in it.
/// `whole` is the container's root with all its layers as one: a directory that lacks its contents is looked at there.
pub fn changes(
    upper: BorrowedFd<'_>,
    lower: BorrowedFd<'_>,
    whole: Option<BorrowedFd<'_>>,
) -> Result<Vec<Change>> {
    let mut differ = Differ {
        whole,
        out: Vec::new(),
        path: Vec::new(),
    };
    let failed = Error::on("open", b"/");
    let upper = descriptor::directory(upper).map_err(&failed)?;
    let lower = descriptor::directory(lower).map_err(&failed)?;
    let mut levels = vec![differ.enter(upper, Some(lower), false, None)?];
    while let Some(level) = levels.last_mut() {
        match differ.next_directory(level)? {
            Some(_) if levels.len() >= DEPTH_MAX => {
                return Err(Error::on("read", &differ.path)(Errno::NAMETOOLONG));
            }
            Some(below) => levels.push(below),
            None => drop(levels.pop()),
        }
    }
    Ok(differ.out)
}

struct Differ<'a> {
    whole: Option<BorrowedFd<'a>>,
    out: Vec<Change>,
    path: Vec<u8>,
}

/// A directory that is being compared.
struct Level {
    own: Listing,
    /// What was at its path, if that was a directory too.
    lower: Option<OwnedFd>,
    /// What an opaque directory hides. Those that it does not have itself are gone.
    hidden: BTreeSet<CString>,
    /// The length of its path.
    length: usize,
    /// It is read from `whole`, where nothing shines through.
    in_whole: bool,
    /// Its place in the list, if it is not listed for a change of its own.
    unreported: Option<usize>,
}

impl Differ<'_> {
    fn say(&mut self, kind: Kind) -> Result<()> {
        if self.out.len() >= CHANGES_MAX {
            return Err(Error::Refused(format!("more than {CHANGES_MAX} changes")));
        }
        self.out.push(Change {
            kind,
            path: String::from_utf8_lossy(&self.path).into_owned(),
        });
        Ok(())
    }

    /// Begins to compare the directory at the current path.
    fn enter(
        &self,
        upper: OwnedFd,
        lower: Option<OwnedFd>,
        in_whole: bool,
        unreported: Option<usize>,
    ) -> Result<Level> {
        let failed = Error::on("read", &self.path);
        let opaque = in_whole || overlay::is_opaque(upper.as_fd());
        let mut hidden = BTreeSet::new();
        if let (true, Some(lower)) = (opaque, &lower) {
            let mut below = Listing::open(descriptor::directory(lower).map_err(&failed)?).map_err(&failed)?;
            while let Some(name) = below.next().map_err(&failed)? {
                if hidden.len() >= CHANGES_MAX {
                    return Err(Error::Refused(format!("more than {CHANGES_MAX} changes")));
                }
                hidden.insert(name);
            }
        }
        let own = Listing::open(upper).map_err(&failed)?;
        Ok(Level {
            own,
            lower,
            hidden,
            length: self.path.len(),
            in_whole,
            unreported,
        })
    }

    /// Compares the entries of `level` up to the next directory, and returns that. `None` at its end.
    fn next_directory(&mut self, level: &mut Level) -> Result<Option<Level>> {
        loop {
            self.path.truncate(level.length);
            let name = level
                .own
                .next()
                .map_err(|errno| Error::on("read", &self.path)(errno))?;
            while level
                .hidden
                .first()
                .is_some_and(|gone| name.as_ref().is_none_or(|name| gone <= name))
            {
                if let Some(gone) = level
                    .hidden
                    .pop_first()
                    .filter(|gone| Some(gone) != name.as_ref())
                {
                    self.at(level.length, gone.to_bytes());
                    self.say(Kind::Deleted)?;
                }
            }
            let Some(name) = name else {
                self.path.truncate(level.length);
                self.report_if_changed_below(level.unreported);
                return Ok(None);
            };
            self.at(level.length, name.to_bytes());
            if let Some(below) = self.entry(level, name.to_bytes())? {
                return Ok(Some(below));
            }
        }
    }

    /// Lists the current path as modified at `index`, if anything was listed since.
    fn report_if_changed_below(&mut self, index: Option<usize>) {
        if let Some(index) = index.filter(|index| self.out.len() > *index) {
            let path = String::from_utf8_lossy(&self.path).into_owned();
            let kind = Kind::Modified;
            self.out.insert(index, Change { kind, path });
        }
    }

    fn at(&mut self, length: usize, name: &[u8]) {
        self.path.truncate(length);
        self.path.push(b'/');
        self.path.extend_from_slice(name);
    }

    /// Compares one entry. Returns it if it is a directory, whose entries come next.
    fn entry(&mut self, level: &Level, name: &[u8]) -> Result<Option<Level>> {
        let (upper, lower) = (level.own.fd.as_fd(), level.lower.as_ref());
        // The container may be taking it away right now.
        let Ok(now) = statat(upper, name, AtFlags::SYMLINK_NOFOLLOW) else {
            return Ok(None);
        };
        let before = match lower.map(|lower| statat(lower, name, AtFlags::SYMLINK_NOFOLLOW)) {
            Some(Ok(stat)) => Some(stat),
            Some(Err(Errno::NOENT)) | None => None,
            Some(Err(other)) => return Err(Error::on("lstat", &self.path)(other)),
        };
        if overlay::is_whiteout(&now) {
            return match before {
                Some(_) => self.say(Kind::Deleted).map(|()| None),
                None => Ok(None),
            };
        }
        let is_dir = |stat: &Stat| descriptor::kind(stat) == FileType::Directory;
        let was_dir = before.as_ref().is_some_and(is_dir);
        let below = match (lower, was_dir) {
            (Some(lower), true) => {
                Some(descriptor::subdirectory(lower, name).map_err(Error::on("open", &self.path))?)
            }
            _ => None,
        };
        let index = self.out.len();
        match &before {
            None => self.say(Kind::Added)?,
            Some(before) if differs(before, &now) => self.say(Kind::Modified)?,
            Some(_) => {}
        }
        let unreported = (self.out.len() == index).then_some(index);
        if is_dir(&now) {
            let Ok(upper) = descriptor::subdirectory(upper, name) else {
                return Ok(None);
            };
            let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW;
            let entered = match self.whole.filter(|_| overlay::lacks_contents(upper.as_fd())) {
                Some(whole) if !level.in_whole => {
                    let contents = root::open(whole, &self.path, flags);
                    self.enter(
                        contents.map_err(Error::on("open", &self.path))?,
                        below,
                        true,
                        unreported,
                    )
                }
                _ => self.enter(upper, below, level.in_whole, unreported),
            };
            return entered.map(Some);
        }
        if let Some(below) = below {
            let failed = Error::on("read", &self.path);
            let length = self.path.len();
            let mut listing = Listing::open(below).map_err(&failed)?;
            while let Some(gone) = listing.next().map_err(&failed)? {
                self.at(length, gone.to_bytes());
                self.say(Kind::Deleted)?;
            }
            self.path.truncate(length);
        }
        self.report_if_changed_below(unreported);
        Ok(None)
    }
}

/// As Docker compares: a directory's size and time tell nothing.
fn differs(before: &Stat, now: &Stat) -> bool {
    let attributes = |s: &Stat| (s.st_mode, s.st_uid, s.st_gid, s.st_rdev);
    let contents = |s: &Stat| (s.st_size, s.st_mtime, s.st_mtime_nsec);
    attributes(before) != attributes(now)
        || descriptor::kind(now) != FileType::Directory && contents(before) != contents(now)
}
