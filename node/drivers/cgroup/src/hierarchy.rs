//! Which control group interface this host has, and where.

use std::path::{Path, PathBuf};

use crate::dir::Dir;
use crate::error::{Error, Result};

pub(crate) const ROOT: &str = "/sys/fs/cgroup";
const CGROUP_MAGIC: i64 = 0x0027_e0eb;
const CGROUP2_MAGIC: i64 = 0x6367_7270;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    V1,
    V2,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Controller {
    Memory,
    Cpu,
    /// Version 1 only; version 2 counts in `cpu.stat` without a controller.
    Cpuacct,
    Cpuset,
    Pids,
    /// Version 1 only; version 2 attaches a BPF program.
    Devices,
    /// `blkio` on version 1, `io` on version 2.
    BlockIo,
    /// Version 1 only; version 2 freezes every group.
    Freezer,
    Hugetlb,
}

impl Controller {
    pub(crate) fn parse(name: &str) -> Option<Controller> {
        Some(match name {
            "memory" => Controller::Memory,
            "cpu" => Controller::Cpu,
            "cpuacct" => Controller::Cpuacct,
            "cpuset" => Controller::Cpuset,
            "pids" => Controller::Pids,
            "devices" => Controller::Devices,
            "blkio" | "io" => Controller::BlockIo,
            "freezer" => Controller::Freezer,
            "hugetlb" => Controller::Hugetlb,
            _ => return None,
        })
    }

    /// The name as version 2 writes it in `cgroup.subtree_control`.
    pub(crate) fn v2_name(self) -> Option<&'static str> {
        Some(match self {
            Controller::Memory => "memory",
            Controller::Cpu => "cpu",
            Controller::Cpuset => "cpuset",
            Controller::Pids => "pids",
            Controller::BlockIo => "io",
            Controller::Hugetlb => "hugetlb",
            Controller::Cpuacct | Controller::Devices | Controller::Freezer => return None,
        })
    }
}

/// One mounted tree of version 1, with the controllers that share it (`cpu,cpuacct` often do).
#[derive(Clone, Debug)]
pub(crate) struct Mount {
    pub path: PathBuf,
    /// As `cpu,cpuacct`, `systemd` or [`UNIFIED`].
    pub name: String,
    /// Empty for a tree in which nothing is limited or counted here.
    pub controllers: Vec<Controller>,
}

/// The version 2 tree of a hybrid host.
pub(crate) const UNIFIED: &str = "unified";

#[derive(Clone, Debug)]
pub(crate) enum Layout {
    V1(Vec<Mount>),
    V2 {
        mount: PathBuf,
        controllers: Vec<Controller>,
    },
}

/// The host's control group trees. Cheap to find (two small reads), so nobody has to keep it.
#[derive(Clone, Debug)]
pub struct Hierarchy {
    pub(crate) layout: Layout,
}

impl Hierarchy {
    pub fn detect() -> Result<Hierarchy> {
        Self::detect_at(Path::new(ROOT))
    }

    fn detect_at(root: &Path) -> Result<Hierarchy> {
        if file_system(root) == Some(CGROUP2_MAGIC) {
            let text = std::fs::read_to_string(root.join("cgroup.controllers"))
                .map_err(|e| Error::io("read", root.join("cgroup.controllers"), e))?;
            let controllers = text.split_whitespace().filter_map(Controller::parse).collect();
            return Ok(Hierarchy {
                layout: Layout::V2 {
                    mount: root.to_owned(),
                    controllers,
                },
            });
        }
        let text = std::fs::read_to_string("/proc/self/cgroup")
            .map_err(|e| Error::io("read", "/proc/self/cgroup", e))?;
        let mut mounts = Vec::new();
        for names in text.lines().filter_map(|line| line.split(':').nth(1)) {
            let controllers: Vec<Controller> = names.split(',').filter_map(Controller::parse).collect();
            let (name, magic) = match names {
                "" => (UNIFIED, CGROUP2_MAGIC),
                names => (names.trim_start_matches("name="), CGROUP_MAGIC),
            };
            // By convention a tree is mounted under its list of names, with a link for each single name.
            let found = std::iter::once(name)
                .chain(name.split(','))
                .map(|name| root.join(name))
                .find(|path| file_system(path) == Some(magic));
            if let Some(path) = found {
                let name = name.to_owned();
                mounts.push(Mount {
                    path,
                    name,
                    controllers,
                });
            }
        }
        if mounts.iter().all(|mount| mount.controllers.is_empty()) {
            return Err(Error::Unsupported(format!(
                "no cgroups are mounted at {}",
                root.display()
            )));
        }
        Ok(Hierarchy {
            layout: Layout::V1(mounts),
        })
    }

    pub fn version(&self) -> Version {
        match self.layout {
            Layout::V1(_) => Version::V1,
            Layout::V2 { .. } => Version::V2,
        }
    }

    pub fn has(&self, controller: Controller) -> bool {
        match &self.layout {
            Layout::V1(mounts) => mounts.iter().any(|m| m.controllers.contains(&controller)),
            Layout::V2 { controllers, .. } => {
                controllers.contains(&controller)
                    || matches!(
                        controller,
                        Controller::Cpuacct | Controller::Devices | Controller::Freezer
                    )
            }
        }
    }

    /// Whether block devices can be weighed against each other: a matter of the kernel's schedulers on version 1.
    pub fn has_io_weight(&self) -> bool {
        self.has_feature(Controller::BlockIo, &["blkio.weight", "blkio.bfq.weight"])
    }

    /// The same for single devices.
    pub fn has_io_weight_device(&self) -> bool {
        self.has_feature(
            Controller::BlockIo,
            &["blkio.weight_device", "blkio.bfq.weight_device"],
        )
    }

    pub fn has_io_throttling(&self) -> bool {
        self.has_feature(Controller::BlockIo, &["blkio.throttle.read_bps_device"])
    }

    pub fn has_cpu_quota(&self) -> bool {
        self.has_feature(Controller::Cpu, &["cpu.cfs_quota_us"])
    }

    /// Whether the controller is there, and on version 1 with one of these optional files.
    fn has_feature(&self, controller: Controller, v1_files: &[&str]) -> bool {
        match &self.layout {
            Layout::V1(mounts) => mounts
                .iter()
                .find(|m| m.controllers.contains(&controller))
                .is_some_and(|m| v1_files.iter().any(|name| m.path.join(name).exists())),
            Layout::V2 { .. } => self.has(controller),
        }
    }

    /// The processors and memory nodes that groups can be given, as the kernel lists them (`0-3,8`).
    pub fn cpuset(&self) -> (String, String) {
        let read = |path: PathBuf| {
            let text = std::fs::read_to_string(path).unwrap_or_default();
            text.trim().to_owned()
        };
        match &self.layout {
            Layout::V1(mounts) => {
                let mount = mounts
                    .iter()
                    .find(|m| m.controllers.contains(&Controller::Cpuset));
                let of = |name: &str| mount.map(|m| read(m.path.join(name))).unwrap_or_default();
                (of("cpuset.cpus"), of("cpuset.mems"))
            }
            Layout::V2 { mount, .. } => (
                read(mount.join("cpuset.cpus.effective")),
                read(mount.join("cpuset.mems.effective")),
            ),
        }
    }

    /// Whether swap can be limited here (`info` warns when it cannot).
    pub fn has_swap_limit(&self) -> bool {
        match &self.layout {
            Layout::V1(mounts) => mounts
                .iter()
                .find(|m| m.controllers.contains(&Controller::Memory))
                .is_some_and(|m| m.path.join("memory.memsw.limit_in_bytes").exists()),
            Layout::V2 { .. } if !self.has(Controller::Memory) => false,
            // The root group has no limits; a group below it shows once the controller is enabled there.
            Layout::V2 { mount, .. } => {
                match own_group().map(|own| mount.join(own.trim_start_matches('/'))) {
                    Some(own) if own.join("memory.max").exists() => own.join("memory.swap.max").exists(),
                    _ => Path::new("/proc/swaps").exists(),
                }
            }
        }
    }

    /// Names of the groups directly inside `parent`, for finding what an earlier life left behind.
    pub fn list(&self, parent: &str) -> Result<Vec<String>> {
        let mut names = Vec::new();
        for path in self.paths(parent)? {
            match Dir::open(path) {
                Ok(dir) => names.extend(dir.children()?),
                Err(e) if e.is_not_found() => {}
                Err(e) => return Err(e),
            }
        }
        names.sort();
        names.dedup();
        Ok(names)
    }

    /// Where a group lies in each tree.
    pub(crate) fn paths(&self, group: &str) -> Result<Vec<PathBuf>> {
        match &self.layout {
            Layout::V1(mounts) => mounts.iter().map(|m| below(&m.path, group)).collect(),
            Layout::V2 { mount, .. } => Ok(vec![below(mount, group)?]),
        }
    }
}

/// Where a config's group lies inside a tree.
pub(crate) fn group_path(mount: &Path, parent: &str, name: &str) -> Result<PathBuf> {
    if name.is_empty() || name.contains('/') || name == "." || name == ".." {
        return Err(Error::Invalid(format!(
            "cgroup name {name:?} must be a single path component"
        )));
    }
    Ok(below(mount, parent)?.join(name))
}

pub(crate) fn below(mount: &Path, group: &str) -> Result<PathBuf> {
    let mut path = mount.to_owned();
    for part in group.split('/').filter(|part| !part.is_empty()) {
        if part == "." || part == ".." {
            return Err(Error::Invalid(format!(
                "cgroup path {group:?} is outside its hierarchy"
            )));
        }
        path.push(part);
    }
    Ok(path)
}

/// Lists where a path from `/proc/PID/cgroup` may be below the mount, longest first: a rootless daemon mounts only a subtree.
pub fn mounted_paths(group: &str) -> impl Iterator<Item = &str> {
    group.match_indices('/').map(|(at, _)| &group[at..]).chain([""])
}

/// This process's group in the version 2 tree, from the tree's root.
pub(crate) fn own_group() -> Option<String> {
    let text = std::fs::read_to_string("/proc/self/cgroup").ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix("0::"))
        .map(str::to_owned)
}

fn file_system(path: &Path) -> Option<i64> {
    // The field's type differs between architectures.
    #[allow(clippy::unnecessary_cast)]
    rustix::fs::statfs(path).ok().map(|s| s.f_type as i64)
}
