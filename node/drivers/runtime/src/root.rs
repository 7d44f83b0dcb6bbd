//! The root file system: an overlay or a directory, made, attached, and entered with `pivot_root`.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, MountFlags, UnmountFlags};
use shoal_node_os::overlay::{uses_userxattr, xattr_option};
use shoal_node_os::{descriptor, tree};

use crate::attributes::{self, Change};
use crate::error::{Error, Result, doing};
use crate::idmap::Mapping;
use crate::{kernel, mount_tree, mounts, sys};

/// What becomes `/`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rootfs {
    /// `lower` is ordered top first.
    Overlay {
        lower: Vec<PathBuf>,
        upper: PathBuf,
        work: PathBuf,
        /// `upper` may hold files without their data and directories without their contents, which lie in the layers
        /// below: it was written to as the kernel's defaults were. Any other holds whole ones only.
        partial: bool,
        /// `upper` is discarded after a crash, so syncs may be skipped. Otherwise the unmount syncs the whole file system below.
        volatile: bool,
    },
    Directory(PathBuf),
}

/// Where the new root is attached for the moment before it becomes the root: it exists everywhere, everybody may reach
/// it (a child in a user namespace too), and nothing in it is needed any more.
pub(crate) const TEMPORARY_ROOT: &str = "/etc";

/// The longest string that `fsconfig` takes.
const STRING_MAX: usize = 255;

impl Rootfs {
    /// The root as a mount that is attached nowhere. Works from the host's side or from the child's.
    /// Every file of an overlay shows the SELinux `label`.
    pub fn detached(&self, label: Option<&str>) -> Result<OwnedFd> {
        let root = match self {
            Rootfs::Directory(path) => {
                let tree = mount_tree::tree_of(path, true).map(|(tree, _)| tree);
                tree.and_then(|tree| {
                    match sys::mount_setattr(tree.as_fd(), true, 0, 0, libc::MS_PRIVATE) {
                        // Older kernels change it once it is attached.
                        Ok(()) | Err(Errno::NOSYS) => Ok(tree),
                        Err(e) => Err(e),
                    }
                })
            }
            Rootfs::Overlay {
                lower,
                upper,
                work,
                partial,
                volatile,
            } => overlay(lower, upper, work, *partial, *volatile, label),
        };
        root.map_err(|e| self.failed(e))
    }

    /// Where [`Rootfs::detached`] failed: attach the root in this mount namespace by the old call, which takes more
    /// layers on kernels before 6.7.
    pub fn attached(&self, label: Option<&str>) -> Result<OwnedFd> {
        match self {
            Rootfs::Directory(_) => attach_detached(self.detached(label)?),
            Rootfs::Overlay {
                lower,
                upper,
                work,
                partial,
                ..
            } => {
                mount_overlay(lower, upper, work, *partial, TEMPORARY_ROOT, label)
                    .map_err(|e| self.failed(e))?;
                let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
                rustix::fs::open(TEMPORARY_ROOT, flags, Mode::empty()).map_err(|e| self.failed(e))
            }
        }
    }

    /// [`Rootfs::detached`] with the ids of a user namespace. The calling process must have one thread.
    pub(crate) fn mapped(&self, mapping: &Mapping, label: Option<&str>) -> Result<OwnedFd> {
        match self {
            Rootfs::Directory(_) => {
                let tree = self.detached(label)?;
                mapping.apply(tree.as_fd()).map_err(no_ids(self))?;
                Ok(tree)
            }
            Rootfs::Overlay {
                lower,
                upper,
                work,
                partial,
                ..
            } => mapped_overlay(lower, upper, work, *partial, mapping, label).map_err(no_ids(self)),
        }
    }

    /// The same at a mount point of the caller's.
    pub(crate) fn mount_at(&self, target: &OwnedFd, label: Option<&str>) -> Result<()> {
        match self {
            Rootfs::Directory(_) => mounts::attach(self.detached(label)?.as_fd(), target.as_fd())
                .map_err(doing("attach the root")),
            Rootfs::Overlay {
                lower,
                upper,
                work,
                partial,
                ..
            } => {
                let target = format!("/proc/self/fd/{}", target.as_raw_fd());
                mount_overlay(lower, upper, work, *partial, &target, label).map_err(|e| self.failed(e))
            }
        }
    }

    fn failed(&self, errno: Errno) -> Error {
        match self {
            Rootfs::Directory(path) => {
                Error::os(format_args!("mount the root directory {}", path.display()), errno)
            }
            Rootfs::Overlay { upper, .. } => {
                Error::os(format_args!("mount the overlay of {}", upper.display()), errno)
            }
        }
    }
}

/// Attach a root that was made by [`Rootfs::detached`].
pub fn attach_detached(root: OwnedFd) -> Result<OwnedFd> {
    attach_detached_at(root, Path::new(TEMPORARY_ROOT))
}

pub fn attach_detached_at(root: OwnedFd, path: &Path) -> Result<OwnedFd> {
    let mount_point = rustix::fs::open(
        path,
        OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )
    .map_err(doing("open the mount point for the root"))?;
    let private = Change::propagation(libc::MS_PRIVATE, true);
    attributes::attach(root.as_fd(), mount_point.as_fd(), &[private]).map_err(doing("attach the root"))?;
    Ok(root)
}

/// How the upper directory is written to. With an index the next start would be refused while the last one's file system
/// is still being synced. Copied whole, what lies in it can be read without the layers below: `docker commit` does so.
fn options(partial: bool) -> &'static [(&'static str, &'static str)] {
    const ALL: [(&str, &str); 3] = [("index", "off"), ("redirect_dir", "off"), ("metacopy", "off")];
    // `userxattr` turns the other two off itself, and conflicts with `redirect_dir=off` on some kernels.
    if partial || uses_userxattr() {
        &ALL[..1]
    } else {
        &ALL
    }
}

/// Layers one by one, as kernels from 6.7 on take them; else in one string, which must be short.
pub(crate) fn overlay(
    lower: &[PathBuf],
    upper: &Path,
    work: &Path,
    partial: bool,
    volatile: bool,
    label: Option<&str>,
) -> Result<OwnedFd, Errno> {
    if kernel::takes_single_layers() {
        match overlay_with(upper, work, partial, volatile, label, |context, kept| {
            lower.iter().try_for_each(|layer| {
                rustix::mount::fsconfig_set_string(context, "lowerdir+", &*short(layer, kept)?)
            })
        }) {
            Err(Errno::INVAL) => {}
            other => return other,
        }
    }
    overlay_with(upper, work, partial, volatile, label, |context, kept| {
        let mut names = Vec::with_capacity(lower.len());
        for layer in lower {
            names.push(by_descriptor(layer, kept)?.display().to_string());
        }
        rustix::mount::fsconfig_set_string(context, "lowerdir", names.join(":"))
    })
}

fn overlay_with(
    upper: &Path,
    work: &Path,
    partial: bool,
    volatile: bool,
    label: Option<&str>,
    layers: impl FnOnce(&OwnedFd, &mut Vec<OwnedFd>) -> Result<(), Errno>,
) -> Result<OwnedFd, Errno> {
    let context = rustix::mount::fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    // Descriptors that stand in for long paths live until the file system is made.
    let mut kept = Vec::new();
    let set = |key: &str, value: &Path| rustix::mount::fsconfig_set_string(&context, key, value);
    set("source", Path::new("overlay"))?;
    layers(&context, &mut kept)?;
    let upper = short(upper, &mut kept)?;
    set("upperdir", &upper)?;
    let work = short(work, &mut kept)?;
    set("workdir", &work)?;
    for (key, value) in options(partial) {
        set(key, Path::new(value))?;
    }
    if let Some(label) = label {
        set("context", Path::new(label))?;
    }
    if uses_userxattr() {
        rustix::mount::fsconfig_set_flag(&context, "userxattr")?;
    }
    let volatile = volatile && kernel::has_volatile_overlays();
    if volatile {
        rustix::mount::fsconfig_set_flag(&context, "volatile")?;
    }
    rustix::mount::fsconfig_create(&context)?;
    if volatile {
        // The kernel refuses any later mount while this marker exists, and a build step may mount its root twice.
        let work = rustix::fs::open(work.join("work"), descriptor::DIRECTORY, Mode::empty())?;
        tree::remove(work.as_fd(), b"incompat")?;
    }
    rustix::mount::fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
}

/// A name for `path` that `fsconfig` takes.
fn short(path: &Path, kept: &mut Vec<OwnedFd>) -> Result<PathBuf, Errno> {
    if path.as_os_str().len() <= STRING_MAX {
        return Ok(path.to_owned());
    }
    by_descriptor(path, kept)
}

fn by_descriptor(path: &Path, kept: &mut Vec<OwnedFd>) -> Result<PathBuf, Errno> {
    let fd = rustix::fs::openat(CWD, path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    let name = format!("/proc/self/fd/{}", fd.as_raw_fd()).into();
    kept.push(fd);
    Ok(name)
}

fn mount_overlay(
    lower: &[PathBuf],
    upper: &Path,
    work: &Path,
    partial: bool,
    target: &str,
    label: Option<&str>,
) -> Result<(), Errno> {
    let mut kept = Vec::new();
    // By descriptor every layer takes at most 19 bytes, so two hundred fit into the one page that `mount` takes; and no
    // character of a path can be mistaken for a separator.
    let mut names = Vec::with_capacity(lower.len());
    for layer in lower {
        names.push(by_descriptor(layer, &mut kept)?.display().to_string());
    }
    let upper = by_descriptor(upper, &mut kept)?;
    let work = by_descriptor(work, &mut kept)?;
    let data = format!(
        "lowerdir={},upperdir={},workdir={}{}",
        names.join(":"),
        upper.display(),
        work.display(),
        listed(partial, label)
    );
    let data = std::ffi::CString::new(data).map_err(|_| Errno::INVAL)?;
    rustix::mount::mount(
        "overlay",
        target,
        "overlay",
        MountFlags::empty(),
        Some(data.as_c_str()),
    )
}

/// The options as the end of a list.
fn listed(partial: bool, label: Option<&str>) -> String {
    let options = options(partial).iter();
    options
        .map(|(key, value)| format!(",{key}={value}"))
        // Quoted, since a level has commas.
        .chain(label.map(|label| format!(",context=\"{label}\"")))
        .collect::<String>()
        + xattr_option()
}

/// An overlay looks at its layers through their mounts: each is mounted with the mapping in a mount namespace that lasts
/// for this call, at paths that are short enough for any number of layers.
pub(crate) fn mapped_overlay(
    lower: &[PathBuf],
    upper: &Path,
    work: &Path,
    partial: bool,
    mapping: &Mapping,
    label: Option<&str>,
) -> Result<OwnedFd, Errno> {
    let own = upper.parent().filter(|own| work.parent() == Some(*own));
    let names = (upper.file_name(), work.file_name());
    let (Some(own), (Some(upper), Some(work))) = (own, names) else {
        return Err(Errno::INVAL);
    };
    let namespace = |path: &str| rustix::fs::open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    let home = namespace("/proc/self/ns/mnt")?;
    sys::unshare(libc::CLONE_NEWNS)?;
    let make = || {
        let slash = rustix::fs::open("/", OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        attributes::change(slash.as_fd(), Change::propagation(libc::MS_PRIVATE, true))?;
        let mount_points = mounts::make("tmpfs", "tmpfs", &[], MountAttrFlags::empty())?;
        let mount_point = rustix::fs::open(TEMPORARY_ROOT, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
        mounts::attach(mount_points.as_fd(), mount_point.as_fd())?;
        let make = |name: &str| {
            rustix::fs::mkdirat(&mount_points, name, Mode::from_raw_mode(0o700))?;
            rustix::fs::openat(&mount_points, name, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())
        };
        let mut names = Vec::with_capacity(lower.len());
        for (index, layer) in lower.iter().map(PathBuf::as_path).chain([own]).enumerate() {
            let (tree, _) = mount_tree::tree_of(layer, false)?;
            mapping.apply(tree.as_fd())?;
            let name = index.to_string();
            mounts::attach(tree.as_fd(), make(&name)?.as_fd())?;
            names.push(format!("{TEMPORARY_ROOT}/{name}"));
        }
        let own = names.pop().unwrap_or_default();
        let data = format!(
            "lowerdir={},upperdir={own}/{},workdir={own}/{}{}",
            names.join(":"),
            upper.display(),
            work.display(),
            listed(partial, label)
        );
        let data = std::ffi::CString::new(data).map_err(|_| Errno::INVAL)?;
        drop(make("merged")?);
        let merged = format!("{TEMPORARY_ROOT}/merged");
        rustix::mount::mount(
            "overlay",
            &merged,
            "overlay",
            MountFlags::empty(),
            Some(data.as_c_str()),
        )?;
        mount_tree::tree_of(Path::new(&merged), false).map(|(tree, _)| tree)
    };
    let made = make();
    sys::setns(home.as_fd(), libc::CLONE_NEWNS)?;
    made
}

fn no_ids(root: &Rootfs) -> impl FnOnce(Errno) -> Error + '_ {
    move |errno| {
        let path = match root {
            Rootfs::Directory(path) => path,
            Rootfs::Overlay { upper, .. } => upper,
        };
        Error::os(
            format_args!(
                "mount the root at {} with the ids of a user namespace (its file system and the kernel must have \
                 idmapped mounts)",
                path.display()
            ),
            errno,
        )
    }
}

/// Make the attached `root` this process's `/` and drop everything that was mounted before.
pub fn enter(root: BorrowedFd<'_>) -> Result<()> {
    rustix::process::fchdir(root).map_err(doing("enter the root"))?;
    // The old root ends up below the new one, at the same path.
    sys::pivot_root(c".", c".").map_err(doing("pivot_root"))?;
    rustix::mount::unmount(".", UnmountFlags::DETACH).map_err(doing("leave the host's root"))?;
    rustix::process::chdir("/").map_err(doing("chdir to the new root"))
}
