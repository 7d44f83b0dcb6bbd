//! The cgroups of a host, in every hierarchy of cgroup v1 and v2.

use crate::process::kill_family;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

pub(crate) const ROOT: &str = "/sys/fs/cgroup";

/// A hierarchy, or the tmpfs that holds those of v1.
pub(crate) struct Mount {
    pub target: String,
    pub kind: String,
    /// The controllers or the name of a v1 hierarchy.
    pub controllers: String,
    /// The cgroup of this process in a v1 hierarchy.
    own: String,
}

pub(crate) fn mounts() -> Vec<Mount> {
    let read = |path| std::fs::read_to_string(path).unwrap_or_else(|e| panic!("could not read {path}: {e}"));
    let memberships = read("/proc/self/cgroup");
    let mut mounts: Vec<Mount> = Vec::new();
    for line in read("/proc/self/mounts").lines() {
        let [_, target, kind, options, ..] = line.split(' ').collect::<Vec<_>>()[..] else {
            continue;
        };
        if !target.starts_with(ROOT) || mounts.iter().any(|mount| mount.target == target) {
            continue;
        }
        let (controllers, own) = memberships
            .lines()
            .filter_map(|line| line.split_once(':')?.1.split_once(':'))
            .find(|(controllers, _)| format!(",{options},").contains(&format!(",{controllers},")))
            .unwrap_or_default();
        mounts.push(Mount {
            target: target.into(),
            kind: kind.into(),
            controllers: controllers.into(),
            own: own.into(),
        });
    }
    mounts
}

/// The possible paths of a cgroup directly below the root.
pub(crate) fn top_level(name: &str) -> Vec<PathBuf> {
    children(Path::new(ROOT))
        .chain([ROOT.into()])
        .map(|tree| tree.join(name))
        .collect()
}

/// The paths of a cgroup below that of this process. In v2 it is below the root, because a cgroup with processes
/// delegates no controllers.
pub(crate) fn nested(name: &str) -> Vec<PathBuf> {
    let hierarchies = mounts()
        .into_iter()
        .filter(|mount| mount.kind.starts_with("cgroup"));
    hierarchies
        .map(|mount| PathBuf::from(mount.target + &mount.own).join(name))
        .collect()
}

pub(crate) fn create_and_join(groups: &[PathBuf]) {
    let join = |group: &Path| {
        std::fs::create_dir(group)?;
        // A new cpuset of v1 is empty, and accepts no process.
        for file in ["cpuset.cpus", "cpuset.mems"] {
            if let Ok(inherited) = std::fs::read(group.with_file_name(file)) {
                std::fs::write(group.join(file), inherited)?;
            }
        }
        std::fs::write(group.join("cgroup.procs"), "0")
    };
    for group in groups {
        join(group).unwrap_or_else(|e| panic!("could not join the cgroup {}: {e}", group.display()));
    }
}

/// Thaws a tree, because v1 cannot kill the processes of a paused container.
pub(crate) fn thaw(group: &Path) {
    if std::fs::write(group.join("freezer.state"), "THAWED").is_ok() {
        children(group).for_each(|child| thaw(&child));
    }
}

/// Kills the members of those trees that exist, and removes the trees.
pub(crate) fn remove(groups: &[PathBuf]) {
    groups.iter().for_each(|group| thaw(group));
    let begun = Instant::now();
    for group in groups.iter().filter(|group| group.is_dir()) {
        // The kernel releases the cgroup of a killed process asynchronously.
        while !remove_tree(group) && begun.elapsed() < Duration::from_secs(20) {
            std::thread::sleep(Duration::from_millis(10));
        }
        if group.exists() {
            eprintln!("could not remove {}", group.display());
        }
    }
}

fn remove_tree(dir: &Path) -> bool {
    for child in children(dir) {
        remove_tree(&child);
    }
    // `Host::crash` misses a shim while it is in its container's network namespace. It exits with the container.
    kill_family(&members(dir));
    std::fs::remove_dir(dir).is_ok() || !dir.exists()
}

/// The processes of a tree.
pub(crate) fn members(dir: &Path) -> Vec<u32> {
    let listed = std::fs::read_to_string(dir.join("cgroup.procs")).unwrap_or_default();
    let own = listed.lines().flat_map(str::parse).filter(|&pid| pid > 1);
    own.chain(children(dir).flat_map(|child| members(&child)))
        .collect()
}

fn children(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
}
