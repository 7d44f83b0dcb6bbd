//! Whether anything has happened below a cgroup. The kernel adds up its descendants, so two files answer for all of them.

use crate::hierarchy::{Controller, Hierarchy, Layout, below};

/// If two are equal, no process below the cgroup has run between them, and no memory was reclaimed.
#[derive(Debug, PartialEq, Eq)]
pub struct Activity {
    cpu: Vec<u8>,
    /// `None` without a memory controller.
    memory: Option<Vec<u8>>,
}

impl Activity {
    /// Returns `None` if the cgroup does not exist or its CPU time is not counted.
    pub fn read(hierarchy: &Hierarchy, group: &str) -> Option<Activity> {
        let read = |controller, v1_file, v2_file| {
            let (mount, file) = match &hierarchy.layout {
                Layout::V1(mounts) => {
                    let mount = mounts.iter().find(|m| m.controllers.contains(&controller))?;
                    (&mount.path, v1_file)
                }
                Layout::V2 { mount, .. } => (mount, v2_file),
            };
            std::fs::read(below(mount, group).ok()?.join(file)).ok()
        };
        Some(Activity {
            cpu: read(Controller::Cpuacct, "cpuacct.usage", "cpu.stat")?,
            memory: read(Controller::Memory, "memory.usage_in_bytes", "memory.current"),
        })
    }
}
