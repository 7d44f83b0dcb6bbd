//! A container's own layer as an image layer: a tar with whiteouts by name.

use std::io::Write;
use std::os::fd::{AsFd, BorrowedFd};

use rustix::fs::{FileType, OFlags, fstat};
use rustix::io::Errno;

use shoal_node_os::beneath::DEPTH_MAX;
use shoal_node_os::listing::Listing;
use shoal_node_os::{descriptor, overlay, root, tree};

use crate::error::{Error, Result};
use crate::exact::Exact;
use crate::exact::attributes::Scope;
use crate::pack::Packer;
use crate::shift::{Shift, Shifted};
use crate::write::{Entry, Type};

const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";

/// The container's root with all its layers as one.
#[derive(Clone, Copy)]
pub struct Whole<'a> {
    pub root: BorrowedFd<'a>,
    /// What the container's ids are there.
    pub shift: &'a Shift,
}

/// Writes what the container's own directory holds. Says whether that was anything at all. With `whole`, files that lack
/// their data and directories that lack their contents are written as they are there.
pub fn layer<W: Write>(upper: BorrowedFd<'_>, whole: Option<Whole<'_>>, out: W) -> Result<(W, bool)> {
    write_layer(Packer::new(out), upper, whole)
}

/// The same with ACLs, holes and exact times, which an image's layer lacks.
pub fn exact_layer<W: Write>(upper: BorrowedFd<'_>, whole: Whole<'_>, out: W) -> Result<W> {
    Ok(write_layer(Packer::exact(out, Exact::new(Scope::Layer)), upper, Some(whole))?.0)
}

fn write_layer<W: Write>(
    mut packer: Packer<W>,
    upper: BorrowedFd<'_>,
    whole: Option<Whole<'_>>,
) -> Result<(W, bool)> {
    packer.strict = true;
    if let Some(whole) = whole {
        packer.shift = Shifted::new(whole.shift, whole.root);
    }
    let mut name: Vec<u8> = Vec::new();
    let mut entries = false;
    let failed = Error::on("read", b"/");
    let top = descriptor::directory(upper)
        .and_then(Listing::open)
        .map_err(&failed)?;
    let mut levels = vec![(top, 0)];
    while let Some((listing, length)) = levels.last_mut() {
        name.truncate(*length);
        let Some(next) = listing.next().map_err(Error::on("read", &name))? else {
            levels.pop();
            continue;
        };
        let next = next.to_bytes();
        let Some(fd) = packer.present(descriptor::entry(listing.fd.as_fd(), next), &name)? else {
            continue;
        };
        let Some(stat) = packer.present(fstat(&fd), &name)? else {
            continue;
        };
        if overlay::is_whiteout(&stat) {
            name.extend_from_slice(WHITEOUT);
            name.extend_from_slice(next);
            mark(&mut packer, &name)?;
            entries = true;
            continue;
        }
        name.extend_from_slice(next);
        if descriptor::kind(&stat) == FileType::RegularFile && next.starts_with(WHITEOUT) {
            // In a layer it would mean something else.
            return Err(Error::Refused(format!(
                "{:?} cannot be part of an image: the name is reserved for whiteouts",
                String::from_utf8_lossy(&name)
            )));
        }
        entries = true;
        if let Some(whole) = whole
            && descriptor::kind(&stat) == FileType::RegularFile
            && overlay::lacks_data(fd.as_fd())
        {
            // The container may have taken it away since.
            if let Ok(fd) = root::open_itself(whole.root, &name)
                && let Ok(stat) = fstat(&fd)
            {
                packer.one(fd.as_fd(), &stat, &name)?;
            }
            continue;
        }
        packer.one(fd.as_fd(), &stat, &name)?;
        if descriptor::kind(&stat) == FileType::Directory {
            if levels.len() >= DEPTH_MAX {
                return Err(Error::os("read a tree that is too deep", Errno::NAMETOOLONG));
            }
            let Some(below) = packer.present(descriptor::directory(fd.as_fd()), &name)? else {
                continue;
            };
            if let Some(whole) = whole
                && overlay::lacks_contents(fd.as_fd())
            {
                let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::NOFOLLOW;
                if let Ok(contents) = root::open(whole.root, &name, flags) {
                    mark(&mut packer, &[&name, &b"/"[..], OPAQUE].concat())?;
                    packer.below(contents, name.clone(), true)?;
                }
                continue;
            }
            name.push(b'/');
            let length = name.len();
            if overlay::is_opaque(below.as_fd()) {
                name.extend_from_slice(OPAQUE);
                mark(&mut packer, &name)?;
                name.truncate(length);
            }
            let Some(below) = packer.present(Listing::open(below), &name)? else {
                continue;
            };
            levels.push((below, length));
        }
    }
    Ok((packer.finish()?, entries))
}

fn mark<W: Write>(packer: &mut Packer<W>, name: &[u8]) -> Result<()> {
    let entry = Entry {
        kind: Type::File,
        name,
        link: b"",
        mode: 0o600,
        uid: 0,
        gid: 0,
        mtime: 0,
        device: (0, 0),
        size: 0,
        xattrs: &[],
    };
    packer.out.header(&entry).map_err(Error::Stream)
}

/// Deletes in `parent` what the member `name` of a layer stands for. None if it is no whiteout.
pub(crate) fn whiteout(parent: BorrowedFd<'_>, name: &[u8]) -> Option<rustix::io::Result<()>> {
    Some(match name.strip_prefix(WHITEOUT)? {
        _ if name == OPAQUE => clear(parent),
        b"" | b"." | b".." => Err(Errno::INVAL),
        hidden => match tree::remove(parent, hidden) {
            Err(Errno::NOENT) => Ok(()),
            removed => removed,
        },
    })
}

/// Removes everything in a directory.
pub(crate) fn clear(directory: BorrowedFd<'_>) -> rustix::io::Result<()> {
    let mut listing = Listing::open(descriptor::directory(directory)?)?;
    while let Some(name) = listing.next()? {
        tree::remove(directory, name.to_bytes())?;
    }
    Ok(())
}
