//! The SELinux labels of files, trees and new sockets.

use std::ffi::OsStr;
use std::io;
use std::ops::ControlFlow;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

use rustix::fs::{Mode, OFlags, ResolveFlags, XattrFlags, getxattr, openat2, removexattr, setxattr};
use rustix::io::Errno;

use crate::beneath::DEPTH_MAX;
use crate::descriptor::{directory, proc_path};
use crate::listing::Listing;

pub(crate) const XATTR: &[u8] = b"security.selinux";
/// Set on the top of a tree while its files may have two labels.
const UNFINISHED: &str = "user.shoal.relabelling";
/// The entries that [`is_labelled`] reads. This finds a file that was moved into a small tree, at a fixed cost for a large one.
const SAMPLE: usize = 256;

#[derive(Debug, PartialEq, Eq)]
pub struct Failure {
    /// Relative to the top of the tree.
    pub path: PathBuf,
    pub errno: Errno,
}

/// `file` may be an `O_PATH` descriptor, also of a symbolic link.
pub fn label_of(file: impl AsFd) -> Option<String> {
    let mut value = [0; 4096];
    let length = getxattr(proc_path(&file), XATTR, &mut value[..]).ok()?;
    Some(
        String::from_utf8_lossy(&value[..length])
            .trim_end_matches('\0')
            .to_owned(),
    )
}

pub fn set_label(file: impl AsFd, label: &str) -> Result<(), Errno> {
    setxattr(
        proc_path(&file),
        XATTR,
        format!("{label}\0").as_bytes(),
        XattrFlags::empty(),
    )
}

/// Ignores the user, which a file takes from the process that created it.
pub fn has_label(file: impl AsFd, label: &str) -> bool {
    label_of(file).is_some_and(|found| found.split(':').skip(1).eq(label.split(':').skip(1)))
}

/// Whether the last [`relabel`] of a tree was to this label and has finished.
pub fn is_labelled(top: BorrowedFd<'_>, label: &str) -> bool {
    let mut labelled =
        has_label(top, label) && getxattr(proc_path(top), UNFINISHED, &mut [0_u8; 1][..]).is_err();
    let mut seen = 0;
    let walked = walk(top, |entry| {
        labelled = labelled && has_label(entry, label);
        seen += 1;
        Ok(if labelled && seen < SAMPLE {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        })
    });
    labelled && walked.is_ok()
}

/// Labels a file or a tree, without following links or entering other mounts.
pub fn relabel(top: BorrowedFd<'_>, label: &str) -> Result<(), Failure> {
    let apply = |file: BorrowedFd<'_>| match has_label(file, label) {
        true => Ok(()),
        false => set_label(file, label),
    };
    // Not every file system stores the mark, so the top also gets its label last.
    let _ = setxattr(proc_path(top), UNFINISHED, b"", XattrFlags::empty());
    let done = walk(top, |entry| apply(entry).map(ControlFlow::Continue)).and_then(|()| {
        apply(top).map_err(|errno| Failure {
            path: PathBuf::new(),
            errno,
        })
    });
    if matches!(
        done,
        Ok(())
            | Err(Failure {
                errno: Errno::OPNOTSUPP,
                ..
            })
    ) {
        let _ = removexattr(proc_path(top), UNFINISHED);
    }
    done
}

/// Visits everything below `top` on the same mount.
fn walk(
    top: BorrowedFd<'_>,
    mut visit: impl FnMut(BorrowedFd<'_>) -> Result<ControlFlow<()>, Errno>,
) -> Result<(), Failure> {
    let list = |file: BorrowedFd<'_>| match directory(file).and_then(Listing::open) {
        Err(Errno::NOTDIR | Errno::NOENT) => Ok(None),
        listing => listing.map(Some),
    };
    let mut path = PathBuf::new();
    let mut run = || {
        let mut levels = Vec::from_iter(list(top)?);
        while let Some(level) = levels.last_mut() {
            let name = match level.next() {
                Ok(Some(name)) => name,
                Ok(None) | Err(Errno::NOENT) => {
                    levels.pop();
                    path.pop();
                    continue;
                }
                Err(errno) => return Err(errno),
            };
            path.push(OsStr::from_bytes(name.to_bytes()));
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            let below = match openat2(&level.fd, &*name, flags, Mode::empty(), ResolveFlags::NO_XDEV) {
                Err(Errno::NOENT | Errno::XDEV) => None,
                Err(errno) => return Err(errno),
                Ok(entry) if visit(entry.as_fd())?.is_break() => break,
                Ok(entry) => list(entry.as_fd())?,
            };
            match below {
                Some(_) if levels.len() >= DEPTH_MAX => return Err(Errno::NAMETOOLONG),
                Some(listing) => levels.push(listing),
                None => _ = path.pop(),
            }
        }
        Ok(())
    };
    run().map_err(|errno| Failure { path, errno })
}

/// Gives the sockets that `create` makes on this thread a process label, which decides who may connect to them.
pub fn with_socket_label<T>(label: Option<&str>, create: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let Some(label) = label else { return create() };
    let attribute = std::fs::File::options()
        .write(true)
        .open("/proc/thread-self/attr/sockcreate")?;
    rustix::io::write(&attribute, label.as_bytes())?;
    let created = create();
    rustix::io::pwrite(&attribute, b"\n", 0)?;
    created
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::{self, File};

    const OURS: &str = "system_u:object_r:container_file_t:s0:c1,c2";
    const THEIRS: &str = "system_u:object_r:container_file_t:s0:c3,c4";

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn a_tree_is_relabelled_once_and_again_after_an_interruption() {
        let dir = tempfile::tempdir_in(env!("CARGO_MANIFEST_DIR")).unwrap();
        let at = |path: &str| dir.path().join(path);
        let open = |path: &str| File::open(at(path)).unwrap();
        fs::create_dir_all(at("top/z/last")).unwrap();
        fs::create_dir_all(at("outside/below")).unwrap();
        std::os::unix::fs::symlink("../outside", at("top/link")).unwrap();
        (0..SAMPLE).for_each(|n| fs::write(at(&format!("top/{n}")), "").unwrap());
        let top = open("top");
        let top = top.as_fd();

        assert!(!is_labelled(top, OURS));
        relabel(top, OURS).unwrap();
        assert!(is_labelled(top, OURS) && has_label(open("top/z/last"), OURS));
        assert!(!has_label(open("outside"), OURS) && !has_label(open("outside/below"), OURS));
        assert!(
            crate::xattrs::all(top).unwrap().is_empty(),
            "a copy would get the label or the mark"
        );

        set_label(open("top/z/last"), THEIRS).unwrap();
        assert!(is_labelled(top, OURS), "only a sample is read");
        setxattr(at("top"), UNFINISHED, b"", XattrFlags::empty()).unwrap();
        assert!(!is_labelled(top, OURS));
        relabel(top, OURS).unwrap();
        assert!(is_labelled(top, OURS) && has_label(open("top/z/last"), OURS));

        set_label(open("top/0"), THEIRS).unwrap();
        assert!(!is_labelled(top, OURS));
    }
}
