//! The file system of the data root, checked at start by mounting a small overlay on it.

use crate::error::{Result, plain, system};
use crate::files;
use rustix::fs::{FileType, Mode, OFlags, StatVfsMountFlags, Uid};
use rustix::io::Errno;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags};
use shoal_node_os::descriptor::proc_path;
use shoal_node_os::overlay;
use std::os::fd::OwnedFd;
use std::path::Path;

/// Magic numbers of statfs(2), with Docker's names.
const NAMES: [(u32, &str); 13] = [
    (0xEF53, "extfs"),
    (0x5846_5342, "xfs"),
    (0x9123_683E, "btrfs"),
    (0x2FC1_2FC1, "zfs"),
    (0xF2F5_2010, "f2fs"),
    (0xCA45_1A4E, "bcachefs"),
    (0x0102_1994, "tmpfs"),
    (0x8584_58F6, "ramfs"),
    (0x794C_7630, "overlayfs"),
    (0x6969, "nfs"),
    (0xFF53_4D42, "cifs"),
    (0x6573_5546, "fuse"),
    (0xF15F, "ecryptfs"),
];

#[derive(Clone, Copy, Debug)]
pub struct BackingFs {
    pub name: &'static str,
    /// Directory listings carry file types. Without that overlayfs shows files that a container has deleted.
    pub has_d_type: bool,
}

impl BackingFs {
    /// Fails if no container could start on this file system. `tmp` is a directory in `data_root`.
    pub fn check(data_root: &Path, tmp: &Path, exec_root: &Path) -> Result<BackingFs> {
        let magic = rustix::fs::statfs(tmp).map(|stat| stat.f_type as u32);
        let known = NAMES.iter().find(|(number, _)| magic == Ok(*number));
        let name = known.map_or("<unknown>", |(_, name)| name);
        // The probe takes an eighth of the daemon's start, so a restart does not repeat it.
        let (marker, identity) = (exec_root.join("overlay-checked"), identity(tmp, name));
        if identity.is_some() && std::fs::read_to_string(&marker).ok() == identity {
            return Ok(BackingFs {
                name,
                has_d_type: true,
            });
        }
        let dir = tmp.join("overlay-check");
        let _ = files::remove_tree(&dir);
        let probed = probe(&dir);
        let _ = files::remove_tree(&dir);
        if let (Ok(true), Some(identity)) = (probed, identity) {
            let _ = std::fs::write(&marker, identity);
        }
        let has_d_type = match probed {
            Ok(has_d_type) => has_d_type,
            // The daemon must start on a full disk, so that users can free space with it.
            Err((_, Errno::NOSPC | Errno::DQUOT)) => true,
            Err((what, Errno::NODEV)) => {
                return Err(system(format!(
                    "could not {what}: the kernel module overlay is missing: load it with modprobe, or boot a kernel that has it"
                )));
            }
            Err((what, errno)) => {
                return Err(system(format!(
                    "the data root {} cannot hold containers: could not {what} on its file system ({name}): {}; \
                     use --data-root with a directory on ext4, xfs or btrfs (in a container, a volume)",
                    data_root.display(),
                    plain(&errno.into()),
                )));
            }
        };
        let found = BackingFs { name, has_d_type };
        if let Some(warning) = found.warning() {
            tracing::warn!("{warning}");
        }
        Ok(found)
    }

    pub fn warning(&self) -> Option<String> {
        (!self.has_d_type).then(|| {
            format!(
                "the backing {} filesystem is formatted without d_type support, so deleted files reappear in \
                 containers; reformat it (xfs: ftype=1, ext4: filetype)",
                self.name
            )
        })
    }
}

/// A text that changes with a reboot, and with another file system below `dir`.
fn identity(dir: &Path, name: &str) -> Option<String> {
    let boot = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let (stat, volume) = (rustix::fs::stat(dir).ok()?, rustix::fs::statvfs(dir).ok()?);
    Some(format!("{name} {} {} {boot}", stat.st_dev, volume.f_fsid))
}

/// Returns whether the file system has `d_type`, or the step that failed.
fn probe(dir: &Path) -> Result<bool, (&'static str, Errno)> {
    let create = |path: &Path| {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        let made =
            rustix::fs::mkdir(path, Mode::RWXU).and_then(|()| rustix::fs::open(path, flags, Mode::empty()));
        made.map_err(|e| ("create a directory", e))
    };
    let top = create(dir)?;
    let [lower, upper, work] = ["lower", "upper", "work"].map(|name| create(&dir.join(name)));
    let (lower, upper, work) = (lower?, upper?, work?);
    let root = mount(&lower, &upper, &work).map_err(|e| ("mount an overlay", e))?;
    // overlayfs falls back to read-only if it cannot use the work directory. Repeating its step tells a full disk apart.
    if rustix::fs::fstatvfs(&root).is_ok_and(|stat| stat.f_flag.contains(StatVfsMountFlags::RDONLY)) {
        create(&dir.join("space"))?;
        return Err(("mount a writable overlay", Errno::ROFS));
    }
    drop(root);
    overlay::make_opaque(&lower).map_err(|e| ("set an extended attribute", e))?;
    // A network file system checks the user's own id, and knows nothing of subordinate ones.
    let other = shoal_node_os::userns::highest_ids()[0].min(1);
    rustix::fs::fchown(&lower, Some(Uid::from_raw(other)), None).map_err(|e| ("change a file's owner", e))?;
    let mut entries = rustix::fs::Dir::read_from(&top).map_err(|e| ("list a directory", e))?;
    Ok(!entries.any(|entry| entry.is_ok_and(|entry| entry.file_type() == FileType::Unknown)))
}

/// Mounts an overlay that is attached nowhere.
fn mount(lower: &OwnedFd, upper: &OwnedFd, work: &OwnedFd) -> Result<OwnedFd, Errno> {
    let context = rustix::mount::fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (key, dir) in [("lowerdir", lower), ("upperdir", upper), ("workdir", work)] {
        rustix::mount::fsconfig_set_string(&context, key, proc_path(dir))?;
    }
    rustix::mount::fsconfig_set_string(&context, "index", "off")?;
    // Otherwise the unmount would sync the whole file system.
    rustix::mount::fsconfig_set_flag(&context, "volatile")?;
    if overlay::uses_userxattr() {
        rustix::mount::fsconfig_set_flag(&context, "userxattr")?;
    }
    rustix::mount::fsconfig_create(&context)?;
    rustix::mount::fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, MountAttrFlags::empty())
}
