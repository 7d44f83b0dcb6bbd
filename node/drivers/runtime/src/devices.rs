//! What lies in /dev: nodes, links, the console.

use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use oci_spec::runtime::{LinuxDevice, LinuxDeviceType};
use rustix::fs::{FileType, Gid, Mode, OFlags, Uid};
use rustix::io::Errno;
use shoal_node_os::root::{make_directory, make_file};

use crate::error::{Error, Result, on};
use crate::mounts;

/// One device node to make.
pub struct Node {
    path: PathBuf,
    kind: FileType,
    device: u64,
    mode: u32,
    uid: u32,
    gid: u32,
}

/// Every container has these, whether the specification names them or not.
const ALWAYS: [(&str, u32, u32); 6] = [
    ("/dev/null", 1, 3),
    ("/dev/zero", 1, 5),
    ("/dev/full", 1, 7),
    ("/dev/random", 1, 8),
    ("/dev/urandom", 1, 9),
    ("/dev/tty", 5, 0),
];

const LINKS: [(&str, &str); 5] = [
    ("/proc/self/fd", "fd"),
    ("/proc/self/fd/0", "stdin"),
    ("/proc/self/fd/1", "stdout"),
    ("/proc/self/fd/2", "stderr"),
    ("pts/ptmx", "ptmx"),
];

pub fn nodes(devices: &[LinuxDevice]) -> Result<Vec<Node>> {
    let mut nodes: Vec<Node> = ALWAYS
        .iter()
        .filter(|(path, ..)| !devices.iter().any(|d| d.path() == Path::new(path)))
        .map(|&(path, major, minor)| Node {
            path: path.into(),
            kind: FileType::CharacterDevice,
            device: rustix::fs::makedev(major, minor),
            mode: 0o666,
            uid: 0,
            gid: 0,
        })
        .collect();
    for device in devices {
        let kind = match device.typ() {
            LinuxDeviceType::C | LinuxDeviceType::U => FileType::CharacterDevice,
            LinuxDeviceType::B => FileType::BlockDevice,
            LinuxDeviceType::P => FileType::Fifo,
            LinuxDeviceType::A => {
                return Err(Error::new(format!(
                    "device {} has no type",
                    device.path().display()
                )));
            }
        };
        let number = |n: i64| {
            u32::try_from(n).map_err(|_| {
                Error::new(format!(
                    "device {}: invalid device number {n}",
                    device.path().display()
                ))
            })
        };
        nodes.push(Node {
            path: device.path().clone(),
            kind,
            device: rustix::fs::makedev(number(device.major())?, number(device.minor())?),
            mode: device.file_mode().unwrap_or(0o666) & 0o7777,
            uid: device.uid().unwrap_or(0),
            gid: device.gid().unwrap_or(0),
        });
    }
    Ok(nodes)
}

/// Make the nodes below `root`. In a user namespace nobody may make nodes: the host's are bound instead.
pub fn make(root: BorrowedFd<'_>, nodes: &[Node], bind: bool) -> Result<()> {
    // Almost all lie in /dev itself, which is resolved once.
    let dev = make_directory(root, Path::new("/dev"), 0o755).map_err(on("make", Path::new("/dev")))?;
    for node in nodes {
        let made = if bind && node.path == Path::new("/dev/ptmx") {
            // Becomes a link below, and a mount point could not be replaced by one.
            Ok(())
        } else if bind {
            bind_node(root, node)
        } else {
            match (node.path.parent(), node.path.file_name()) {
                (Some(parent), Some(name)) if parent == Path::new("/dev") => {
                    make_node(dev.as_fd(), Path::new(name), node)
                }
                (Some(parent), Some(name)) => make_directory(root, parent, 0o755)
                    .and_then(|dir| make_node(dir.as_fd(), Path::new(name), node)),
                _ => Err(Errno::INVAL),
            }
        };
        made.map_err(on("create device", &node.path))?;
    }
    for (target, name) in LINKS {
        if name == "ptmx" {
            // An image may bring its own, which could be anything.
            match rustix::fs::unlinkat(&dev, name, rustix::fs::AtFlags::empty()) {
                Ok(()) | Err(Errno::NOENT) => {}
                Err(e) => return Err(on("remove", Path::new("/dev/ptmx"))(e)),
            }
        }
        match rustix::fs::symlinkat(target, &dev, name) {
            Ok(()) | Err(Errno::EXIST) => {}
            Err(e) => return Err(on("create symbolic link", Path::new(name))(e)),
        }
    }
    Ok(())
}

fn make_node(dir: BorrowedFd<'_>, name: &Path, node: &Node) -> Result<(), Errno> {
    match rustix::fs::mknodat(dir, name, node.kind, Mode::from_raw_mode(node.mode), node.device) {
        Ok(()) => {}
        Err(Errno::EXIST) => {
            // It may be there already (a bound directory), but then it has to be this very device.
            let stat = rustix::fs::statat(dir, name, rustix::fs::AtFlags::SYMLINK_NOFOLLOW)?;
            let same = FileType::from_raw_mode(stat.st_mode) == node.kind && stat.st_rdev == node.device;
            return if same { Ok(()) } else { Err(Errno::EXIST) };
        }
        Err(e) => return Err(e),
    }
    if (node.uid, node.gid) != (0, 0) {
        let (uid, gid) = (Uid::from_raw(node.uid), Gid::from_raw(node.gid));
        rustix::fs::chownat(
            dir,
            name,
            Some(uid),
            Some(gid),
            rustix::fs::AtFlags::SYMLINK_NOFOLLOW,
        )?;
    }
    Ok(())
}

/// Opens `path` if it is this very device.
fn open_if_same(path: &Path, node: &Node) -> Option<OwnedFd> {
    let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let fd = rustix::fs::open(path, flags, Mode::empty()).ok()?;
    let stat = rustix::fs::fstat(&fd).ok()?;
    (FileType::from_raw_mode(stat.st_mode) == node.kind && stat.st_rdev == node.device).then_some(fd)
}

/// Searches the host for a device that has another name in the container (`--device /dev/a:/dev/b`).
fn find_on_host(dir: &Path, node: &Node, depth: u32) -> Option<OwnedFd> {
    let mut entries = std::fs::read_dir(dir).ok()?.flatten();
    entries.find_map(|entry| match entry.file_type().ok()?.is_dir() {
        true => find_on_host(&entry.path(), node, depth.checked_sub(1)?),
        false => open_if_same(&entry.path(), node),
    })
}

fn bind_node(root: BorrowedFd<'_>, node: &Node) -> Result<(), Errno> {
    const SEARCH_DEPTH: u32 = 4;
    let host = open_if_same(&node.path, node)
        .or_else(|| find_on_host(Path::new("/dev"), node, SEARCH_DEPTH))
        .ok_or(Errno::NODEV)?;
    let flags = rustix::mount::OpenTreeFlags::OPEN_TREE_CLONE
        | rustix::mount::OpenTreeFlags::OPEN_TREE_CLOEXEC
        | rustix::mount::OpenTreeFlags::AT_EMPTY_PATH;
    let tree = rustix::mount::open_tree(&host, "", flags)?;
    let target = make_file(root, &node.path)?;
    mounts::attach(tree.as_fd(), target.as_fd())
}
