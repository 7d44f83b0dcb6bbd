//! Extended attributes, and which of them may travel.
//!
//! overlayfs keeps its own in them ([`crate::overlay`]): taken from an archive or a tree, they could point a directory
//! elsewhere. No function here writes those.
//! SELinux labels are neither read nor written here: a copy gets the label of its new place.

use std::os::fd::AsFd;

use rustix::fs::{XattrFlags, fgetxattr, flistxattr, fsetxattr, getxattr, listxattr, setxattr};
use rustix::io::Errno;

use crate::descriptor::proc_path;
use crate::selinux;

/// Name and value.
pub type Xattr = (Vec<u8>, Vec<u8>);

const CAPABILITY: &[u8] = b"security.capability";
/// Bytes of a list of names or of one value: at first, and the most that any file system takes (xattr(7)).
const USUAL: usize = 512;
const MOST: usize = 64 << 10;

/// Whether an attribute is overlayfs' own.
pub fn is_overlay(name: &[u8]) -> bool {
    name.starts_with(b"trusted.overlay.") || name.starts_with(b"user.overlay.")
}

/// All that a file has, overlayfs' own too, by name. A file system without attributes has none.
pub fn all(fd: impl AsFd) -> Result<Vec<Xattr>, Errno> {
    chosen(fd, |name| name != selinux::XATTR)
}

/// What an archive of a container's files carries: capabilities and what users set.
pub fn archived(fd: impl AsFd) -> Result<Vec<Xattr>, Errno> {
    let mut found = chosen(fd, |name| {
        name == CAPABILITY || name.starts_with(b"user.") && !is_overlay(name)
    })?;
    for (name, value) in &mut found {
        // Version 3 names the root user of a namespace, which means nothing elsewhere: version 2 is the same without.
        if name == CAPABILITY && value.len() > 20 && value[3] == 3 {
            value[3] = 2;
            value.truncate(20);
        }
    }
    Ok(found)
}

/// Sets what is not overlayfs' own. What the file system does not have or does not allow is left out, as in Docker.
pub fn set<'a>(fd: impl AsFd, xattrs: impl IntoIterator<Item = &'a Xattr>) -> Result<(), Errno> {
    for (name, value) in xattrs
        .into_iter()
        .filter(|(name, _)| !is_overlay(name) && name != selinux::XATTR)
    {
        let set = match fsetxattr(&fd, &name[..], value, XattrFlags::empty()) {
            // An `O_PATH` descriptor.
            Err(Errno::BADF) => setxattr(proc_path(&fd), &name[..], value, XattrFlags::empty()),
            set => set,
        };
        match set {
            Err(Errno::OPNOTSUPP | Errno::PERM) => {}
            other => other?,
        }
    }
    Ok(())
}

fn chosen(fd: impl AsFd, wanted: impl Fn(&[u8]) -> bool) -> Result<Vec<Xattr>, Errno> {
    let list = grown(|room| match flistxattr(&fd, &mut *room) {
        Err(Errno::BADF) => listxattr(proc_path(&fd), room),
        length => length,
    });
    let list = match list {
        Err(Errno::OPNOTSUPP) => return Ok(Vec::new()),
        list => list?,
    };
    let names = list.split(|&b| b == 0).filter(|name| !name.is_empty());
    let mut found = Vec::new();
    for name in names.filter(|name| wanted(name)) {
        let value = grown(|room| match fgetxattr(&fd, name, &mut *room) {
            Err(Errno::BADF) => getxattr(proc_path(&fd), name, room),
            length => length,
        });
        match value {
            // Gone since.
            Err(Errno::NODATA) => {}
            value => found.push((name.to_vec(), value?)),
        }
    }
    found.sort();
    Ok(found)
}

/// Most lists and values are short.
fn grown(read: impl Fn(&mut [u8]) -> Result<usize, Errno>) -> Result<Vec<u8>, Errno> {
    let mut room = vec![0; USUAL];
    let length = match read(&mut room) {
        Err(Errno::RANGE) => {
            room.resize(MOST, 0);
            read(&mut room)
        }
        length => length,
    }?;
    room.truncate(length);
    Ok(room)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_marks_of_overlayfs_are_seen_and_never_set() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let path = dir.path().join("f");
        let file = std::fs::File::create(&path).unwrap();
        let long = vec![b'x'; 1000];
        let given: Vec<Xattr> = [
            ("user.a", &b"1"[..]),
            ("user.long", &long),
            ("user.overlay.redirect", b"/"),
        ]
        .map(|(name, value)| (name.into(), value.into()))
        .into();
        set(&file, &given).unwrap();
        assert_eq!(all(&file).unwrap(), given[..2]);
        let opaque = (&b"user.overlay.opaque"[..], b"y");
        fsetxattr(&file, opaque.0, opaque.1, XattrFlags::empty()).unwrap();
        assert_eq!(all(&file).unwrap().len(), 3);
        assert_eq!(archived(&file).unwrap(), given[..2]);
        let by_path = rustix::fs::open(&path, rustix::fs::OFlags::PATH, rustix::fs::Mode::empty()).unwrap();
        assert_eq!(archived(&by_path).unwrap(), given[..2]);
        set(&by_path, &[(b"user.b".into(), b"2".into())]).unwrap();
        assert_eq!(archived(&file).unwrap().len(), 3);
    }
}
