//! The engine's part of Kubernetes pods: sandboxes in the kernel, and the operations on their containers that Docker's API
//! lacks. `node/host/cri` owns the sandboxes' records and networks, and decides when each operation runs.

mod members;
mod pause;
mod sandbox;

pub use sandbox::Setup;

use crate::containers::Containers;
use crate::control_groups::ControlGroups;
use crate::host::Host;
use crate::selinux::Selinux;

/// Cheap to clone.
#[derive(Clone)]
pub struct Pods {
    pub(crate) containers: Containers,
}

/// The features that depend on the host's kernel.
#[derive(Clone, Copy)]
pub struct Features {
    pub cgroup_v2: bool,
    pub apparmor: bool,
    pub recursive_read_only: bool,
    pub user_namespaces: bool,
}

impl Pods {
    pub fn features(&self) -> Features {
        let host = self.host();
        Features {
            cgroup_v2: host.cgroup_v2,
            apparmor: host.apparmor,
            recursive_read_only: host.kernel >= (5, 12),
            // kubelet's volumes need ID-mapped mounts of tmpfs.
            user_namespaces: host.kernel >= (6, 3),
        }
    }

    fn selinux(&self) -> &Selinux {
        &self.containers.creator.checks.confinement.selinux
    }

    fn host(&self) -> &Host {
        &self.containers.creator.checks.confinement.host
    }

    fn groups(&self) -> &ControlGroups {
        &self.containers.actors.groups
    }
}
