//! A Kubernetes pod as the engine knows it: what its containers share, and what they have beyond Docker's configuration.
//! Pure, and free of the CRI's messages. `node/core/cri` produces these values; `node/host/engine` stores and executes them.

mod user;

pub use user::{RunAs, User};

use serde::{Deserialize, Serialize};
use shoal_node_core_host::ocispec::{Namespaces, Ns};
use shoal_node_core_host::selinux::Labels;
use shoal_node_core_host::subids::{Extent, IdMap};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// The namespaces, files and parent cgroup that a pod's containers share.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sandbox {
    pub id: String,
    /// On disk, with `hosts`, `hostname` and `resolv.conf`: a container can write to them, and must not fill `/run`.
    pub dir: PathBuf,
    /// Has the mounts that keep the namespaces alive.
    pub run_dir: PathBuf,
    pub cgroup_parent: String,
    pub hostname: String,
    /// Also selects the host's UTS namespace.
    pub host_network: bool,
    pub host_ipc: bool,
    pub pid: PidMode,
    /// Both empty without a user namespace.
    pub uids: Vec<IdRange>,
    pub gids: Vec<IdRange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selinux: Option<Labels>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum PidMode {
    #[default]
    Container,
    Pod,
    Host,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IdRange {
    pub inside: u32,
    pub outside: u32,
    pub size: u32,
}

impl Sandbox {
    /// The pod's own namespaces, by their names in `/proc/PID/ns` and in `run_dir`.
    pub fn namespaces(&self) -> Vec<&'static str> {
        let all = [
            ("net", !self.host_network),
            ("uts", !self.host_network),
            ("ipc", !self.host_ipc),
            ("pid", self.pid == PidMode::Pod),
            ("user", self.is_mapped()),
        ];
        all.into_iter()
            .filter_map(|(name, own)| own.then_some(name))
            .collect()
    }

    pub fn netns(&self) -> Option<PathBuf> {
        (!self.host_network).then(|| self.run_dir.join("net"))
    }

    /// A second mount of [`Sandbox::netns`], where network agents look for it. They identify it by the file's name.
    pub fn named_netns(&self) -> Option<PathBuf> {
        (!self.host_network).then(|| format!("/var/run/netns/shoal-{}", self.id).into())
    }

    pub fn shm(&self) -> PathBuf {
        match self.host_ipc {
            true => "/dev/shm".into(),
            false => self.run_dir.join("shm"),
        }
    }

    /// Whether the pod has a user namespace.
    pub fn is_mapped(&self) -> bool {
        !self.uids.is_empty()
    }

    /// Only a process can create a PID or user namespace.
    pub fn needs_process(&self) -> bool {
        self.pid == PidMode::Pod || self.is_mapped()
    }

    pub fn id_map(&self) -> Option<IdMap> {
        let extent = |&IdRange {
                          inside,
                          outside,
                          size,
                      }: &IdRange| Extent {
            inside,
            outside,
            size,
        };
        self.is_mapped().then(|| IdMap {
            uids: self.uids.iter().map(extent).collect(),
            gids: self.gids.iter().map(extent).collect(),
        })
    }
}

/// The part of a container's record that only a pod's container has.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Member {
    pub sandbox: Sandbox,
    /// It joins the pod's PID namespace. Otherwise Docker's `PidMode` applies.
    pub shares_pid: bool,
    pub user: User,
    pub log: Option<PathBuf>,
    pub limits: ExtraLimits,
    /// Destinations of the bind mounts that get the ID mapping of the pod.
    pub mapped_mounts: BTreeSet<String>,
    /// Destinations of the bind mounts that get the container's SELinux label.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub relabelled_mounts: BTreeSet<String>,
    /// Stored for the CRI endpoint. The engine does not read it.
    pub description: String,
}

impl Member {
    /// Replaces those of a container's namespaces that the pod provides.
    pub fn join(&self, own: Namespaces) -> Namespaces {
        let of_pod = self.sandbox.namespaces();
        let shared = |name: &'static str| match of_pod.contains(&name) {
            true => Ns::Of(self.sandbox.run_dir.join(name)),
            false => Ns::Host,
        };
        Namespaces {
            network: shared("net"),
            uts: shared("uts"),
            ipc: shared("ipc"),
            user: shared("user"),
            pid: if self.shares_pid { shared("pid") } else { own.pid },
            cgroup: own.cgroup,
        }
    }
}

/// Limits that Docker's API lacks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExtraLimits {
    /// Bytes by page size, such as `2MB`.
    pub hugepages: BTreeMap<String, u64>,
    /// Values of cgroup v2 files.
    pub unified: BTreeMap<String, String>,
}

impl ExtraLimits {
    pub fn merge(&mut self, newer: ExtraLimits) {
        self.hugepages.extend(newer.hugepages);
        self.unified.extend(newer.unified);
    }
}
