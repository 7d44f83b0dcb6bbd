//! Where the cgroups of containers may be created, and how version 2 controllers are enabled for them.

use std::path::Path;

use crate::dir::{Dir, make_dir};
use crate::error::{Error, Result};
use crate::hierarchy::{Controller, Hierarchy, Layout, below, own_group};

impl Hierarchy {
    /// The group that systemd handed to this process for its own use (version 2 only), as a path from the root of the
    /// tree: groups of containers must then live below it.
    ///
    /// A service that sits directly in its delegated group is not answered: systemd could not start it a second time
    /// while containers of its first life live below. `DelegateSubgroup=` (which leaves the upper group free of
    /// processes) and scopes are.
    pub fn delegated_root(&self) -> Option<String> {
        let Layout::V2 { mount, .. } = &self.layout else {
            return None;
        };
        let own = own_group()?;
        if own == "/" {
            return None;
        }
        let delegated = |group: &str| {
            let path = mount.join(group.trim_start_matches('/'));
            ["trusted.delegate", "user.delegate"].iter().any(|name| {
                let mut value = [0u8; 8];
                matches!(rustix::fs::getxattr(&path, *name, &mut value), Ok(1) if value[0] == b'1')
            })
        };
        let (upper, _) = own.rsplit_once('/')?;
        if !upper.is_empty() && delegated(upper) {
            return Some(upper.to_owned());
        }
        (own.ends_with(".scope") && delegated(&own)).then_some(own)
    }

    /// Where a daemon's containers live: below its delegated group if it has one, else at the top. `sid` is its short id.
    pub fn parent_for(&self, sid: &str) -> String {
        format!("{}/shoal-{sid}", self.delegated_root().unwrap_or_default())
    }

    /// Drops the controllers that were not delegated to this process.
    #[must_use]
    pub fn only_delegated(mut self) -> Hierarchy {
        let root = self.delegated_root();
        if let (Some(root), Layout::V2 { mount, controllers }) = (root, &mut self.layout)
            && let Ok(offered) = below(mount, &root)
                .and_then(Dir::open)
                .and_then(|dir| offered(&dir))
        {
            controllers.retain(|controller| offered.contains(controller));
        }
        self
    }

    /// Creates the cgroup that will hold containers. On version 2 it enables the controllers down to it. A cgroup that does
    /// so for its children can hold no process, so those of our own top cgroup move to a leaf: the top is a delegated
    /// scope, or the root of a container's cgroup namespace. Idempotent; call it once when the daemon starts.
    pub fn prepare_parent(&self, parent: &str) -> Result<()> {
        match &self.layout {
            Layout::V1(mounts) => {
                for mount in mounts.iter().filter(|mount| !mount.controllers.is_empty()) {
                    make_dir(&below(&mount.path, parent)?)?;
                }
                Ok(())
            }
            Layout::V2 { mount, controllers } => {
                let target = below(mount, parent)?;
                make_dir(&target)?;
                let delegated = self.delegated_root().and_then(|root| below(mount, &root).ok());
                let top = delegated.filter(|top| target.starts_with(top));
                let top = top.unwrap_or_else(|| mount.clone());
                // If processes stay, containers get no controllers, and only those with a limit fail to start.
                let _ = vacate(&top, "daemon");
                enable_controllers(&top, &target, controllers)
            }
        }
    }
}

/// The controllers that a cgroup has, and can enable for its children.
pub(crate) fn offered(dir: &Dir) -> Result<Vec<Controller>> {
    let names = dir.read("cgroup.controllers")?;
    Ok(names.split_whitespace().filter_map(Controller::parse).collect())
}

/// The processes that keep a cgroup from enabling controllers. The machine's root, which has no `cgroup.type`, is exempt.
fn blocking_processes(dir: &Dir) -> Result<Vec<i32>> {
    match dir.has("cgroup.type") {
        true => dir.processes(),
        false => Ok(Vec::new()),
    }
}

/// Writes `+controller` into `cgroup.subtree_control` of every cgroup from `top` down to `target`.
pub(crate) fn enable_controllers(top: &Path, target: &Path, controllers: &[Controller]) -> Result<()> {
    let Ok(inside) = target.strip_prefix(top) else {
        return Ok(());
    };
    let mut path = top.to_owned();
    let mut parts = inside.components();
    loop {
        let dir = Dir::open(path.clone())?;
        // The kernel would accept `cpu` and `pids` here, and turn the cgroup into a threaded one whose children take no
        // process at all.
        if !blocking_processes(&dir)?.is_empty() {
            return Ok(());
        }
        let enabled = dir.read("cgroup.subtree_control")?;
        let offered = offered(&dir)?;
        let wanted = controllers
            .iter()
            .filter(|controller| offered.contains(controller));
        for name in wanted.filter_map(|controller| controller.v2_name()) {
            if !enabled.split_whitespace().any(|enabled| enabled == name) {
                // One at a time: one that is refused must not take the others with it. What is missing afterwards is
                // reported by the write of a limit that needs it.
                let _ = dir.write("cgroup.subtree_control", &format!("+{name}"));
            }
        }
        match parts.next() {
            Some(part) => path.push(part),
            None => return Ok(()),
        }
    }
}

/// Moves the processes of `group` into its child `leaf`.
pub(crate) fn vacate(group: &Path, leaf: &str) -> Result<()> {
    let dir = Dir::open(group.to_owned())?;
    // A process that forks meanwhile is seen by the next round.
    for _ in 0..10 {
        let mut pids = blocking_processes(&dir)?;
        // 0 is a process outside our PID namespace, which cannot be moved from here.
        pids.retain(|pid| *pid > 0);
        if pids.is_empty() {
            return Ok(());
        }
        let (leaf, _) = Dir::make(group.join(leaf))?;
        for pid in pids {
            match leaf.write("cgroup.procs", &pid.to_string()) {
                Err(Error::Refused { source, .. }) if source.raw_os_error() == Some(libc::ESRCH) => {}
                other => other?,
            }
        }
    }
    Err(Error::Timeout {
        what: "move processes out of",
        path: group.to_owned(),
        waited_ms: 0,
    })
}
