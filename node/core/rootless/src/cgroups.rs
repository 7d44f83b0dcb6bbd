//! Chooses the part of the host's cgroups in which a user's containers run.

use crate::host::Host;
use std::path::{Path, PathBuf};

pub const ROOT: &str = "/sys/fs/cgroup";
/// On cgroup v2, the child into which the engine moves the processes of a delegated cgroup.
pub const LEAF: &str = "daemon";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Delegation {
    /// The user's systemd delegates a scope on request.
    Systemd,
    /// A cgroup v2 directory that the user owns.
    V2(PathBuf),
    /// The user's directory in each hierarchy that has one, with the hierarchy's name.
    V1(Vec<(String, PathBuf)>),
}

/// `parent` is the daemon's `--cgroup-parent`, or empty.
pub fn find(uid: u32, runtime: &Path, parent: &str, host: &dyn Host) -> Option<Delegation> {
    let text = host.text("/proc/self/cgroup");
    let mut own = text
        .lines()
        .filter_map(|line| line.split_once(':')?.1.split_once(':'));
    let owned = |tree: &str, group: &str| {
        let dir = Path::new(ROOT).join(tree).join(group.trim_start_matches('/'));
        host.is_writable(&dir).then_some(dir)
    };
    // A process can start others only in a version 2 subtree that it is in.
    let around = |tree: &str, own: &str| {
        let group = match parent {
            "" => own.strip_suffix(&format!("/{LEAF}")).unwrap_or(own),
            parent => parent,
        };
        owned(tree, group).filter(|_| Path::new(own).starts_with(Path::new("/").join(group)))
    };
    if is_v2(host) {
        if (parent.is_empty() || is_slice(parent)) && host.is_writable(&runtime.join("systemd/private")) {
            return Some(Delegation::Systemd);
        }
        return around("", own.find(|(names, _)| names.is_empty())?.1).map(Delegation::V2);
    }
    let trees = own.filter_map(|(names, own)| {
        let name = if names.is_empty() {
            "unified"
        } else {
            names.trim_start_matches("name=")
        };
        let dir = match (names, parent) {
            ("", _) => around(name, own),
            (_, "") => owned(name, own).or_else(|| owned(name, &v1_default(uid))),
            _ => owned(name, parent),
        }?;
        let is_usable = name != "cpuset" || !host.text(dir.join("cpuset.cpus")).is_empty();
        is_usable.then(|| (name.to_owned(), dir))
    });
    let trees: Vec<_> = trees.collect();
    // Pausing and killing a container need the freezer.
    trees
        .iter()
        .any(|(name, _)| name.contains("freezer"))
        .then_some(Delegation::V1(trees))
}

pub fn is_slice(parent: &str) -> bool {
    parent.ends_with(".slice") && !parent.contains('/')
}

pub(crate) fn is_v2(host: &dyn Host) -> bool {
    host.read(&Path::new(ROOT).join("cgroup.controllers")).is_some()
}

/// The version 1 cgroup that is used even if the daemon does not start in it.
pub(crate) fn v1_default(uid: u32) -> String {
    format!("shoal-user-{uid}")
}
