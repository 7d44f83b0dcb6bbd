//! Lists a volume at the cost of one system call for a file that is known already, since containers may be frozen meanwhile.

use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{AtFlags, FileType, Stat, fstat, statat};
use rustix::io::Errno;
use shoal_node_os::beneath::DEPTH_MAX;
use shoal_node_os::descriptor;
use shoal_node_os::listing::Listing;

use crate::error::{Error, Result};
use crate::exact::member::Member;
use crate::exact::{KEPT_DIRECTORY, keep_atime};

pub(super) trait Visitor {
    /// Offers a regular file that has one name, with only its `stat`. Returns whether that was enough.
    fn add_known(&mut self, file: Member<'_>) -> Result<bool>;
    /// Anything else, by an `O_PATH` descriptor.
    fn add(&mut self, fd: BorrowedFd<'_>, stat: Stat, name: &[u8]) -> Result<()>;
}

/// Visits `top` as `.`, and everything in it that does not vanish first.
pub(super) fn walk(top: BorrowedFd<'_>, visitor: &mut impl Visitor) -> Result<()> {
    let mut name = b".".to_vec();
    let mut levels = Vec::from_iter(visit(top, &name, visitor)?);
    while let Some((listing, length)) = levels.last_mut() {
        name.truncate(*length);
        let Some(next) = present(listing.next(), &name)?.flatten() else {
            levels.pop();
            continue;
        };
        if next.to_bytes() == KEPT_DIRECTORY {
            continue;
        }
        name.push(b'/');
        name.extend_from_slice(next.to_bytes());
        if let Ok(stat) = statat(&listing.fd, &*next, AtFlags::SYMLINK_NOFOLLOW)
            && descriptor::kind(&stat) == FileType::RegularFile
            && stat.st_nlink == 1
            && visitor.add_known(Member::new(&name, stat))?
        {
            continue;
        }
        if let Some(fd) = present(descriptor::entry(&listing.fd, next.to_bytes()), &name)? {
            levels.extend(visit(fd.as_fd(), &name, visitor)?);
        }
        if levels.len() > DEPTH_MAX {
            return Err(Error::os("read a tree that is too deep", Errno::NAMETOOLONG));
        }
    }
    Ok(())
}

/// Returns a directory's listing and the length of its name.
fn visit(fd: BorrowedFd<'_>, name: &[u8], visitor: &mut impl Visitor) -> Result<Option<(Listing, usize)>> {
    let Some(stat) = present(fstat(fd), name)? else {
        return Ok(None);
    };
    visitor.add(fd, stat, name)?;
    if descriptor::kind(&stat) != FileType::Directory {
        return Ok(None);
    }
    let listing = descriptor::directory(fd)
        .inspect(|fd| keep_atime(fd))
        .and_then(Listing::open);
    Ok(present(listing, name)?.map(|listing| (listing, name.len())))
}

/// A volume that has vanished is an error.
fn present<T>(found: Result<T, Errno>, name: &[u8]) -> Result<Option<T>> {
    match found {
        Err(Errno::NOENT) if name != b"." => Ok(None),
        found => found.map(Some).map_err(|errno| Error::on("read", name)(errno)),
    }
}
