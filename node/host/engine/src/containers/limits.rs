//! Checks the limits of a create or update request, and finds those that a container has reached.

use super::validate::Checks;
use crate::error::{Result, invalid};
use crate::state::View;
use shoal_api_types::container::Resources;
use shoal_node_core_host::cpuset;
use shoal_node_core_host::ocispec::resources::{self, Limits};

impl Checks {
    /// What create and update refuse alike, and what they leave out with a warning because this kernel cannot do it.
    pub fn limits(&self, asked: &mut Resources, update: bool, warnings: &mut Vec<String>) -> Result<()> {
        let (hierarchy, host) = (&self.groups.hierarchy, &self.confinement.host);
        host.admit(|own| own.against_limits(asked))?;
        // Unsupported limits are discarded before they are validated, as Docker does it.
        let support = &self.groups.support;
        support.check(asked).map_err(invalid)?;
        let swap = asked.memory_swap;
        for warning in support.discard(asked) {
            // A service's task has no client that would show it.
            tracing::warn!(warning, "could not apply a resource limit");
            warnings.push(warning);
        }
        let checked = Limits {
            memory_swap: if support.memory { swap } else { asked.memory_swap },
            ..Limits::of(asked)
        };
        resources::check(&checked, host.cpus, update).map_err(invalid)?;
        if asked.oom_kill_disable == Some(true) && asked.memory == 0 {
            warnings.push("OOM killer is disabled for the container, but no memory limit is set, this can result in the system running out of resources.".into());
        }
        if !asked.cpuset_cpus.is_empty() || !asked.cpuset_mems.is_empty() {
            let (cpus, mems) = hierarchy.cpuset();
            cpuset::check(&asked.cpuset_cpus, &cpus, "CPUs", "cpus").map_err(invalid)?;
            cpuset::check(&asked.cpuset_mems, &mems, "memory nodes", "mems").map_err(invalid)?;
        }
        if std::mem::take(&mut asked.cpu_percent) > 0 {
            warnings.push("linux does not support CPU percent. Percent discarded.".into());
        }
        if asked.io_maximum_bandwidth != 0 {
            return Err(invalid(
                "invalid option: QoS maximum bandwidth configuration is not supported on linux",
            ));
        }
        if asked.io_maximum_iops != 0 {
            return Err(invalid(
                "invalid option: QoS maximum IOPs configuration is not supported on linux",
            ));
        }
        Ok(())
    }
}

impl super::Containers {
    /// A running container's limit on processes, while new ones fail because of it. Reads only the kernel's memory, and in
    /// place, since no thread may be available either.
    pub fn reached_pids_limit(&self, view: &View) -> Option<u64> {
        let view = Some(view).filter(|view| view.phase().is_live())?;
        self.actors
            .groups
            .of(&view.record)
            .ok()?
            .reached_pids_limit()
            .ok()?
    }
}
