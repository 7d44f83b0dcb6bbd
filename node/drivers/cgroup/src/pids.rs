//! How many processes and threads a group may have. The same files in both versions.

use std::path::Path;

use oci_spec::runtime::LinuxResources;

use crate::dir::{Dir, keyed};
use crate::error::Result;
use crate::hierarchy::Hierarchy;
use crate::stats::Pids;

pub(crate) fn apply(dir: &Dir, resources: &LinuxResources) -> Result<()> {
    let Some(pids) = resources.pids() else {
        return Ok(());
    };
    match pids.limit() {
        0 => Ok(()),
        limit if limit < 0 => dir.write("pids.max", "max"),
        limit => dir.write("pids.max", &limit.to_string()),
    }
}

pub(crate) fn stats(dir: &Dir, out: &mut Pids) -> Result<()> {
    out.current = dir.number("pids.current")?.unwrap_or(0);
    out.limit = dir.number("pids.max")?;
    Ok(())
}

/// The limit, if the kernel has refused a process and the group still uses nine tenths of it.
pub(crate) fn reached_limit(dir: &Dir) -> Result<Option<u64>> {
    let events = dir.read_if_there("pids.events")?.unwrap_or_default();
    if !keyed(&events).any(|(key, count)| key == "max" && count > 0) {
        return Ok(None);
    }
    let mut pids = Pids::default();
    stats(dir, &mut pids)?;
    Ok(pids.limit.filter(|limit| pids.current >= limit - limit / 10))
}

impl Hierarchy {
    /// The lowest of the kernel's limits on processes and threads, and those of `group` and its ancestors.
    pub fn process_capacity(&self, group: &str) -> Option<u64> {
        let kernel = ["pid_max", "threads-max"].map(|name| Path::new("/proc/sys/kernel").join(name));
        let dirs = self.paths(group).unwrap_or_default();
        let groups = dirs.iter().flat_map(|dir| dir.ancestors());
        let files = groups.map(|dir| dir.join("pids.max")).chain(kernel);
        let read = |file| std::fs::read_to_string(file).ok()?.trim().parse().ok();
        files.filter_map(read).min()
    }
}
