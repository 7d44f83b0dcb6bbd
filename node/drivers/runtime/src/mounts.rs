//! The mounts of a specification: planned by the parent (sources on the host opened as detached trees), attached by the
//! child inside the new root.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use oci_spec::runtime::Mount;
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags};
use shoal_node_os::root::{make_directory, make_file, open as open_in_root};

use crate::attributes::{self, Change};
use crate::error::{Error, Result, doing, text};
use crate::idmap::Mapping;
use crate::mount_options::Options;
use crate::mount_tree::{is_dir, tree_of};
use crate::{content, copy_up, root};

/// A directory that every host has, for a short-lived mount in the container's namespace.
const SCRATCH: &str = "/proc";

/// What the engine writes for every container.
const FILES: [&str; 3] = ["/etc/resolv.conf", "/etc/hostname", "/etc/hosts"];

/// One mount, ready to be attached.
pub struct PreparedMount {
    destination: PathBuf,
    /// For messages and the mount table.
    source: String,
    options: Options,
    kind: Kind,
}

enum Kind {
    /// A copy of part of the host's tree, attached nowhere yet.
    Tree { tree: OwnedFd, is_dir: bool },
    /// The same of a file system that was made for this mount: what lies at `subpath` in it.
    Made { tree: OwnedFd, subpath: PathBuf },
    /// A new file system, which has to be made inside the namespaces that it shows.
    New { fs: String },
    /// The container's own version 1 groups, one tree below the other, and links for joined controllers.
    Groups {
        trees: Vec<(String, OwnedFd)>,
        links: Vec<(String, String)>,
    },
}

/// Directories of the container's version 1 control groups by the name of their tree (`cpu,cpuacct`).
pub type GroupDirs<'a> = &'a [(String, PathBuf)];

/// Open everything that lies on the host. `groups` is empty on version 2. A mount with id mappings gets those of the
/// container's user namespace.
pub fn plan(
    mounts: &[Mount],
    groups: GroupDirs<'_>,
    mapping: Option<&Mapping>,
    label: Option<&str>,
) -> Result<Vec<PreparedMount>> {
    mounts
        .iter()
        .map(|mount| plan_one(mount, groups, mapping, label))
        .collect()
}

fn plan_one(
    mount: &Mount,
    groups: GroupDirs<'_>,
    mapping: Option<&Mapping>,
    label: Option<&str>,
) -> Result<PreparedMount> {
    let options = Options {
        label: label.map(String::from),
        ..Options::of(mount)
    };
    let destination = mount.destination().clone();
    let mapping = match (is_mapped(mount), mapping) {
        (false, _) => None,
        (true, Some(mapping)) => Some(mapping),
        (true, None) => {
            let text = format!(
                "the mount at {} has id mappings, but there is no user namespace",
                destination.display()
            );
            return Err(Error::new(text));
        }
    };
    let fs = mount.typ().clone().unwrap_or_default();
    let given = mount.source().as_deref();
    let source = given.map_or_else(|| fs.clone(), |s| s.display().to_string());
    let kind = if let Some(recursive) = options.bind {
        let from = given.ok_or_else(|| {
            Error::new(format!(
                "a bind mount at {} needs a source",
                destination.display()
            ))
        })?;
        let (tree, is_dir) = tree_of(from, recursive).map_err(|e| {
            let mut error = failed(&source, &destination, e);
            if e == Errno::INVAL && !recursive && shoal_node_os::userns::is_inside() {
                error.message +=
                    " (a rootless node cannot leave out the mounts below it: make the bind recursive)";
            }
            error
        })?;
        if let Some(mapping) = mapping {
            // File systems without such mounts are shown as they are: their files belong to nobody then.
            match mapping.apply(tree.as_fd()) {
                Ok(()) | Err(Errno::INVAL) => {}
                Err(e) => return Err(failed(&source, &destination, e)),
            }
        }
        Kind::Tree { tree, is_dir }
    } else if fs == "overlay" {
        overlay(&options, mapping).map_err(|e| failed(&source, &destination, e))?
    } else if fs == content::KIND {
        let (tree, subpath) = content::make(&options).map_err(|e| failed(&source, &destination, e))?;
        Kind::Made { tree, subpath }
    } else if fs == "cgroup" && !groups.is_empty() {
        let trees = groups
            .iter()
            .map(|(name, dir)| {
                let (tree, _) = tree_of(dir, false).map_err(|e| failed(name, &destination, e))?;
                Ok((name.clone(), tree))
            })
            .collect::<Result<Vec<_>>>()?;
        let links = groups
            .iter()
            .filter(|(name, _)| name.contains(','))
            .flat_map(|(name, _)| name.split(',').map(move |one| (one.to_owned(), name.clone())))
            .collect();
        Kind::Groups { trees, links }
    } else if fs == "cgroup" {
        Kind::New { fs: "cgroup2".into() }
    } else {
        Kind::New { fs }
    };
    Ok(PreparedMount {
        destination,
        source,
        options,
        kind,
    })
}

/// Layers, one `lowerdir+` each and top first, made into a file system on the host's side, where their paths mean something.
fn overlay(options: &Options, mapping: Option<&Mapping>) -> Result<Kind, Errno> {
    let all = |key: &'static str| {
        let given = options.data.iter().filter(move |(k, _)| k == key);
        given.filter_map(|(_, value)| value.as_ref().map(PathBuf::from))
    };
    let one = |key| all(key).next().ok_or(Errno::INVAL);
    let lower: Vec<PathBuf> = all("lowerdir+").collect();
    let (upper, work) = (one("upperdir")?, one("workdir")?);
    let tree = match mapping {
        Some(mapping) => {
            root::mapped_overlay(&lower, &upper, &work, false, mapping, options.label.as_deref())?
        }
        None => root::overlay(&lower, &upper, &work, false, false, options.label.as_deref())?,
    };
    let subpath = all("subpath").next().unwrap_or_default();
    Ok(Kind::Made { tree, subpath })
}

pub fn is_mapped(mount: &Mount) -> bool {
    mount.uid_mappings().is_some() || mount.gid_mappings().is_some()
}

/// A detached copy of what lies at `path` in a detached mount; no link leads out of it. The mount namespace must be the
/// container's own.
pub fn below(tree: OwnedFd, path: &Path) -> Result<OwnedFd, Errno> {
    let flags =
        OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC | OpenTreeFlags::AT_EMPTY_PATH;
    let inside = open_in_root(tree.as_fd(), path, OFlags::PATH)?;
    match rustix::mount::open_tree(&inside, "", flags) {
        // Kernels before 6.15 copy from what is attached only. This mount namespace is the container's, and nothing of
        // the host in it is needed any more.
        Err(Errno::INVAL) => {}
        done => return done,
    }
    let mount_point = rustix::fs::open(SCRATCH, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    attach(tree.as_fd(), mount_point.as_fd())?;
    let copy = rustix::mount::open_tree(&inside, "", flags);
    rustix::mount::unmount(SCRATCH, rustix::mount::UnmountFlags::DETACH)?;
    copy
}

/// The file system of a mount that is layered or a bind, attached nowhere, and what of it is meant.
pub fn detached(mount: &Mount, mapping: Option<&Mapping>, label: Option<&str>) -> Result<(OwnedFd, PathBuf)> {
    match plan_one(mount, &[], mapping, label)?.kind {
        Kind::Tree { tree, .. } => Ok((tree, PathBuf::new())),
        Kind::Made { tree, subpath } => Ok((tree, subpath)),
        Kind::New { .. } | Kind::Groups { .. } => {
            let destination = mount.destination();
            Err(failed("", destination, Errno::INVAL))
        }
    }
}

/// A single read-only file of the host at `destination`.
pub fn plan_file(source: &Path, destination: &str) -> Result<PreparedMount> {
    let (tree, is_dir) = tree_of(source, false)
        .map_err(|e| failed(&source.display().to_string(), Path::new(destination), e))?;
    let options = Options {
        bind: Some(false),
        set: libc::MOUNT_ATTR_RDONLY,
        ..Options::default()
    };
    let source = source.display().to_string();
    Ok(PreparedMount {
        destination: destination.into(),
        source,
        options,
        kind: Kind::Tree { tree, is_dir },
    })
}

impl PreparedMount {
    pub fn is_dev_bind(&self) -> bool {
        self.destination == Path::new("/dev") && matches!(self.kind, Kind::Tree { .. })
    }

    /// Whether what is mounted in /dev is seen on the host.
    pub fn shares_dev(&self) -> bool {
        self.is_dev_bind() && matches!(self.options.propagation, Some((libc::MS_SHARED, _)))
    }

    /// Whether events on the host's mounts must still reach the new mount namespace.
    pub fn wants_propagation(&self) -> bool {
        matches!(
            self.options.propagation,
            Some((libc::MS_SHARED | libc::MS_SLAVE, _))
        )
    }

    /// Attach it below `root`. A procfs at /proc is given back. Fresh file systems that are to be read-only go to `closing`:
    /// there may have to be mount points in them for other mounts. `proc` is the procfs that an earlier call returned.
    pub fn attach(
        self,
        root: BorrowedFd<'_>,
        proc: Option<&OwnedFd>,
        closing: &mut Vec<OwnedFd>,
    ) -> Result<Option<OwnedFd>> {
        let (source, destination) = (self.source.clone(), self.destination.clone());
        self.attach_within(root, proc, closing)
            .map_err(|e| failed(&source, &destination, e))
    }

    fn attach_within(
        self,
        root: BorrowedFd<'_>,
        proc: Option<&OwnedFd>,
        closing: &mut Vec<OwnedFd>,
    ) -> Result<Option<OwnedFd>, Errno> {
        let Self {
            destination,
            source,
            options,
            kind,
        } = self;
        let kind = match kind {
            Kind::Made { tree, subpath } => {
                let tree = match subpath.as_os_str().is_empty() {
                    true => tree,
                    false => below(tree, &subpath)?,
                };
                let is_dir = is_dir(&tree)?;
                Kind::Tree { tree, is_dir }
            }
            kind => kind,
        };
        match kind {
            Kind::Made { .. } => Ok(None),
            Kind::Tree { tree, is_dir } => {
                // Copies of shared mounts are their peers: cut that before anything can be mounted below.
                let peers = match options.propagation.unwrap_or((libc::MS_PRIVATE, true)) {
                    (libc::MS_SHARED, _) => Change::default(),
                    (kind, recursive) => Change::propagation(kind, recursive),
                };
                let target = if is_dir {
                    make_directory(root, &destination, 0o755)?
                } else {
                    match make_file(root, &destination) {
                        // Over a read-only volume at /etc there is room for those of them that it has.
                        Err(Errno::ROFS) if FILES.iter().any(|file| destination == Path::new(file)) => {
                            return Ok(None);
                        }
                        made => made?,
                    }
                };
                if !is_dir && self::is_dir(&target)? {
                    // move_mount would only say EINVAL.
                    return Err(Errno::NOTDIR);
                }
                refuse_proc(target.as_fd(), &destination, proc)?;
                let [own, all] = attributes_of(&options);
                attributes::attach(tree.as_fd(), target.as_fd(), &[peers, own, all])?;
                Ok((source == "/proc" && destination == Path::new("/proc")).then_some(tree))
            }
            Kind::New { fs } => {
                let mut set = MountAttrFlags::from_bits_retain((options.set | options.set_all) as u32);
                let closes = fs == "tmpfs" && set.contains(MountAttrFlags::MOUNT_ATTR_RDONLY);
                if closes {
                    set.remove(MountAttrFlags::MOUNT_ATTR_RDONLY);
                }
                let target = make_directory(root, &destination, 0o755)?;
                let new = match fs.as_str() {
                    "tmpfs" | "devpts" => make(&fs, &source, &options.labelled(&options.data), set)?,
                    _ => make(&fs, &source, &options.data, set)?,
                };
                // It was made with its IPC namespace, and takes no `context` later.
                if let ("mqueue", Some(label)) = (fs.as_str(), &options.label) {
                    match shoal_node_os::selinux::set_label(&new, label) {
                        // In a user namespace it belongs to the host's root. The container can run without it.
                        Err(Errno::PERM) => {}
                        set => set?,
                    }
                }
                if options.copy_up {
                    // The image's files are read before the new mount hides them.
                    copy_up::copy(root, &destination, new.as_fd())?;
                }
                attach(new.as_fd(), target.as_fd())?;
                if let Some((kind, recursive)) = options.propagation.filter(|p| p.0 != libc::MS_PRIVATE) {
                    attributes::change(new.as_fd(), Change::propagation(kind, recursive))?;
                }
                if closes {
                    closing.push(new);
                    return Ok(None);
                }
                Ok((fs == "proc" && destination == Path::new("/proc")).then_some(new))
            }
            Kind::Groups { trees, links } => {
                let data = [("mode".to_owned(), Some("755".to_owned()))];
                let keep = options.set & !libc::MOUNT_ATTR_RDONLY;
                let top = make(
                    "tmpfs",
                    "tmpfs",
                    &options.labelled(&data),
                    MountAttrFlags::from_bits_retain(keep as u32),
                )?;
                let target = make_directory(root, &destination, 0o755)?;
                attach(top.as_fd(), target.as_fd())?;
                for (name, tree) in trees {
                    rustix::fs::mkdirat(&top, &name, Mode::from_raw_mode(0o755))?;
                    let mount_point =
                        rustix::fs::openat(&top, &name, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
                    let change = Change {
                        propagation: libc::MS_PRIVATE,
                        ..Change::attributes(options.set, options.clear, false)
                    };
                    attributes::attach(tree.as_fd(), mount_point.as_fd(), &[change])?;
                }
                for (link, name) in links {
                    rustix::fs::symlinkat(&name, &top, &link)?;
                }
                attributes::change(top.as_fd(), Change::attributes(options.set, 0, false))?;
                Ok(None)
            }
        }
    }
}

/// A new file system, attached nowhere.
pub fn make(
    fs: &str,
    source: &str,
    data: &[(String, Option<String>)],
    attributes: MountAttrFlags,
) -> Result<OwnedFd, Errno> {
    let context = rustix::mount::fsopen(fs, FsOpenFlags::FSOPEN_CLOEXEC)?;
    if !source.is_empty() {
        rustix::mount::fsconfig_set_string(&context, "source", source)?;
    }
    for (key, value) in data {
        match value {
            Some(value) => rustix::mount::fsconfig_set_string(&context, key, value)?,
            None => rustix::mount::fsconfig_set_flag(&context, key)?,
        }
    }
    rustix::mount::fsconfig_create(&context)?;
    rustix::mount::fsmount(&context, FsMountFlags::FSMOUNT_CLOEXEC, attributes)
}

/// Put the detached mount `from` on `target`.
pub fn attach(from: BorrowedFd<'_>, target: BorrowedFd<'_>) -> Result<(), Errno> {
    let flags = MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
    rustix::mount::move_mount(from, "", target, "", flags)
}

/// Of the mount itself, and of all below it too.
fn attributes_of(options: &Options) -> [Change; 2] {
    [
        Change::attributes(options.set, options.clear, false),
        Change::attributes(options.set_all, options.clear_all, true),
    ]
}

/// Files of /proc over which a bind mount is harmless (for lxcfs and its like).
const PROC_ALLOWED: &[&str] = &[
    "/proc/cpuinfo",
    "/proc/diskstats",
    "/proc/meminfo",
    "/proc/stat",
    "/proc/swaps",
    "/proc/uptime",
    "/proc/loadavg",
    "/proc/slabinfo",
    "/proc/net/dev",
    "/proc/sys/kernel/ns_last_pid",
    "/proc/sys/crypto/fips_enabled",
];

/// A bind mount inside /proc could redirect what later writes there are meant for (CVE-2019-16884): the descriptor
/// tells where the target really lies, whatever its path looked like.
/// Another procfs, such as the host's below a bind of `/`, has another device number and may be covered.
fn refuse_proc(target: BorrowedFd<'_>, destination: &Path, proc: Option<&OwnedFd>) -> Result<(), Errno> {
    let inside = match proc {
        Some(proc) => rustix::fs::fstat(target)?.st_dev == rustix::fs::fstat(proc)?.st_dev,
        None => {
            destination.starts_with("/proc")
                && rustix::fs::fstatfs(target)?.f_type == rustix::fs::PROC_SUPER_MAGIC
        }
    };
    if inside
        && !PROC_ALLOWED
            .iter()
            .any(|allowed| destination == Path::new(allowed))
    {
        return Err(Errno::PERM);
    }
    Ok(())
}

fn failed(source: &str, destination: &Path, errno: Errno) -> Error {
    let hint = if errno == Errno::NOTDIR || errno == Errno::ISDIR {
        ": Are you trying to mount a directory onto a file (or vice-versa)? Check if the specified host path exists \
         and is the expected type"
    } else {
        ""
    };
    Error {
        code: if hint.is_empty() { 128 } else { 127 },
        message: format!(
            "error mounting {source:?} to rootfs at {:?}: {}{hint}",
            destination.display().to_string(),
            text(errno)
        ),
    }
}

/// Make what happens to mounts here invisible to the host (and, unless `slave`, the other way round).
pub fn isolate(slave: bool) -> Result<()> {
    let root = rustix::fs::open(
        "/",
        OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC,
        Mode::empty(),
    )
    .map_err(doing("open /"))?;
    let kind = if slave { libc::MS_SLAVE } else { libc::MS_PRIVATE };
    attributes::change(root.as_fd(), Change::propagation(kind, true))
        .map_err(doing("make the mount namespace private"))
}
