//! The parent cgroup of each container and build step, and how their cgroups are found again.
//!
//! A parent is a path, or under systemd a slice. In a slice the cgroups are below a delegated scope of this daemon. A daemon
//! that runs as a systemd service on cgroup v2 uses `system.slice` by default.

use crate::error::{Result, internal, rejected};
use crate::limits::with_devices;
use crate::state::Record;
use oci_spec::runtime::LinuxResources;
use parking_lot::Mutex;
use shoal_node_core_host::limit_support::Support;
use shoal_node_core_host::ocispec::resources;
use shoal_node_drivers_cgroup::{
    self as cgroup, Activity, Cgroup, Controller, Hierarchy, Meter, Scope, Slice, Version,
};
use std::sync::Arc;

/// Scopes that are kept active without a container. The least recently used one ends with its last container.
const SCOPES_MAX: usize = 64;
/// A container without a limit of its own gets one of this many parts of the host's processes. That is also less than the
/// third which systemd allows the user of a rootless daemon.
const PROCESS_SHARES: u64 = 4;

#[derive(Clone)]
pub struct ControlGroups {
    pub hierarchy: Hierarchy,
    pub support: Support,
    /// `shoal-<id>`: names this daemon's own parent and its scopes.
    owner: String,
    /// The daemon's `--cgroup-parent`, or empty.
    configured: String,
    /// The parent when none is given and no scope is used.
    own_parent: String,
    systemd: bool,
    /// Containers without a parent go to `system.slice`.
    system_slice: bool,
    scopes: Arc<Mutex<Scopes>>,
}

#[derive(Default)]
struct Scopes {
    /// The most recently used one is last.
    active: Vec<(Slice, Scope)>,
    /// systemd did not start the default scope, so `own_parent` is used.
    default_failed: bool,
}

impl ControlGroups {
    /// `configured` is the daemon's `--cgroup-parent`, `sid` its short id.
    pub fn new(hierarchy: Hierarchy, configured: &str, sid: &str) -> Self {
        // A rootless daemon sees only its own part of the tree, and may not start the system's scopes.
        let systemd = cgroup::is_systemd_running() && !shoal_node_os::netns::is_detached();
        ControlGroups {
            support: support(&hierarchy),
            owner: format!("shoal-{sid}"),
            configured: configured.to_owned(),
            own_parent: hierarchy.parent_for(sid),
            systemd,
            system_slice: systemd
                && hierarchy.version() == Version::V2
                && hierarchy.delegated_root().is_none()
                && cgroup::own_service().is_some(),
            scopes: Arc::default(),
            hierarchy,
        }
    }

    /// The parent that applies to a container with this `--cgroup-parent`; empty if neither it nor the daemon has one.
    fn effective<'a>(&'a self, asked: &'a str) -> &'a str {
        if asked.is_empty() { &self.configured } else { asked }
    }

    /// The parent, read as a plain path.
    fn path(&self, asked: &str) -> String {
        match self.effective(asked) {
            "" => self.own_parent.clone(),
            parent => format!("/{}", parent.trim_start_matches('/')),
        }
    }

    /// The slice that a `--cgroup-parent` means on this host, if any. Refuses an invalid slice name.
    pub fn slice(&self, asked: &str) -> Result<Option<Slice>> {
        match self.effective(asked) {
            "" => Ok(self.system_slice.then(Slice::system)),
            parent if self.systemd => Slice::of_parent(parent).map_err(rejected),
            parent if cgroup::is_systemd_running() && matches!(Slice::of_parent(parent), Ok(Some(_))) => {
                Err(crate::error::invalid(format!(
                    "a rootless daemon cannot put a single container into the slice {parent}: set the daemon's cgroup-parent instead"
                )))
            }
            _ => Ok(None),
        }
    }

    /// Returns the path below which a new process gets its cgroup. Blocks if a scope has to be started.
    pub fn parent_for_start(&self, asked: &str) -> Result<String> {
        let Some(slice) = self.slice(asked)? else {
            return Ok(self.path(asked));
        };
        let is_default = self.effective(asked).is_empty();
        let mut scopes = self.scopes.lock();
        if is_default && scopes.default_failed {
            return Ok(self.own_parent.clone());
        }
        match self.activate(&mut scopes.active, &slice) {
            Ok(()) => Ok(slice.scope_path(&self.owner)),
            // A slice that the user named may have limits, so only the default has a fallback.
            Err(error) if is_default => {
                tracing::warn!(%error, parent = self.own_parent, "could not start a systemd scope for containers; using a plain cgroup");
                scopes.default_failed = true;
                Ok(self.own_parent.clone())
            }
            Err(error) => Err(internal(error)),
        }
    }

    fn activate(&self, active: &mut Vec<(Slice, Scope)>, slice: &Slice) -> cgroup::Result<()> {
        let known = active.iter().position(|(known, _)| known == slice);
        let known = known.map(|at| active.remove(at).1);
        let scope = match known.and_then(|mut scope| scope.is_active().then_some(scope)) {
            Some(scope) => scope,
            None => Scope::start(&self.hierarchy, slice, &self.owner)?,
        };
        if active.len() == SCOPES_MAX {
            active.remove(0);
        }
        active.push((slice.clone(), scope));
        Ok(())
    }

    /// The scope in which an existing cgroup is looked for first. A daemon that is started by hand also finds the cgroups
    /// that it started as a service.
    fn scope_path(&self, asked: &str) -> Option<String> {
        let slice = match self.effective(asked) {
            "" => self.systemd.then(Slice::system),
            _ => self.slice(asked).ok().flatten(),
        };
        slice.map(|slice| slice.scope_path(&self.owner))
    }

    /// The parents in which a container with this `--cgroup-parent` may be.
    fn possible_parents(&self, asked: &str) -> impl Iterator<Item = String> {
        self.scope_path(asked).into_iter().chain([self.path(asked)])
    }

    pub fn meters(&self, asked: &str) -> Vec<Meter> {
        let open = |parent: String| Meter::open(&self.hierarchy, &parent).ok();
        self.possible_parents(asked).filter_map(open).collect()
    }

    /// Returns `None` if it is unknown.
    pub fn activity(&self, asked: &str) -> Option<Vec<Activity>> {
        let read = |parent: String| Activity::read(&self.hierarchy, &parent);
        let found: Vec<_> = self.possible_parents(asked).filter_map(read).collect();
        (!found.is_empty()).then_some(found)
    }

    /// Opens an existing cgroup. One that was started without a scope, as by earlier versions, is at the plain path.
    fn open(&self, asked: &str, name: &str) -> cgroup::Result<Cgroup> {
        let open = |parent: String| Cgroup::open(&self.hierarchy, &parent, name);
        match self.scope_path(asked).map(open) {
            Some(Err(error)) if !error.is_not_found() => Err(error),
            Some(Ok(group)) => Ok(group),
            _ => open(self.path(asked)),
        }
    }

    /// Of a running container.
    pub fn of(&self, record: &Record) -> Result<Cgroup> {
        let opened = self.open(&record.host.resources.cgroup_parent, &record.id);
        opened.map_err(internal)
    }

    /// The limits of a record that this host can enforce. It may have lost a controller since the container was created.
    pub fn resources(&self, record: &Record) -> Result<LinuxResources> {
        let mut limits = record.host.resources.clone();
        for warning in self.support.discard(&mut limits) {
            tracing::warn!(id = record.id, warning, "could not apply a resource limit");
        }
        // kubelet limits its pods.
        if record.pod.is_none() {
            limits.pids_limit = self.pids_limit(limits.pids_limit);
        }
        let mut resources = resources::resources(&with_devices(&limits)?);
        if let Some(pod) = &record.pod {
            crate::limits::add_extra(&mut resources, &pod.limits);
        }
        Ok(resources)
    }

    /// The requested limit on processes, or the default that keeps a reserve for the host and the other containers.
    pub fn pids_limit(&self, requested: Option<i64>) -> Option<i64> {
        if !self.support.pids || requested.is_some() {
            return requested;
        }
        let capacity = |parent: String| self.hierarchy.process_capacity(&parent);
        let capacity = self.possible_parents("").filter_map(capacity).min()?;
        i64::try_from(capacity.div_ceil(PROCESS_SHARES)).ok()
    }

    /// Applies a record's limits to its running container.
    pub fn limit(&self, record: &Record) -> Result<()> {
        let limited = self.of(record)?.update(&self.hierarchy, &self.resources(record)?);
        limited.map_err(internal)
    }

    /// Creates the default parent. A scope is started in the background: only the first container has to wait for it.
    pub fn prepare(&self) -> Result<()> {
        if self.slice("")?.is_none() {
            let prepared = self.hierarchy.prepare_parent(&self.path(""));
            return prepared.map_err(internal);
        }
        let groups = self.clone();
        shoal_node_spawn::spawn_blocking(move || {
            if let Err(error) = groups.parent_for_start("") {
                tracing::warn!(%error, "could not start the systemd slice named by --cgroup-parent");
            }
        });
        Ok(())
    }

    /// Removes the daemon's own parent, unless something runs there. One that `--cgroup-parent` names is the user's.
    pub fn release(&self) -> Result<()> {
        let released = self.hierarchy.release_parent(&self.own_parent);
        released.map(drop).map_err(internal)
    }

    /// True in doubt.
    pub fn has_processes(&self, record: &Record) -> bool {
        match self.open(&record.host.resources.cgroup_parent, &record.id) {
            Err(error) => !error.is_not_found(),
            Ok(group) => !group.pids().is_ok_and(|pids| pids.is_empty()),
        }
    }

    /// Kills a container's processes, if it has any. Fails if one remains after 10 s.
    pub fn kill(&self, record: &Record) -> Result<()> {
        match self.open(&record.host.resources.cgroup_parent, &record.id) {
            Err(error) if error.is_not_found() => Ok(()),
            opened => opened.and_then(|group| group.kill()).map_err(internal),
        }
    }

    /// Kills what is left in a group whose shim is gone, and removes it. One that is not there is fine.
    pub fn clear(&self, asked: &str, name: &str) {
        if let Ok(group) = self.open(asked, name) {
            let _ = group.kill();
            if let Err(error) = group.delete() {
                tracing::warn!(name, %error, "could not remove a cgroup");
            }
        }
    }
}

fn support(hierarchy: &Hierarchy) -> Support {
    let memory = hierarchy.has(Controller::Memory);
    let memory_v1 = memory && hierarchy.version() == Version::V1;
    Support {
        memory,
        swap: hierarchy.has_swap_limit(),
        swappiness: memory_v1,
        oom_kill_disable: memory_v1,
        pids: hierarchy.has(Controller::Pids),
        cpu_shares: hierarchy.has(Controller::Cpu),
        cpu_quota: hierarchy.has_cpu_quota(),
        cpuset: hierarchy.has(Controller::Cpuset),
        io_weight: hierarchy.has_io_weight(),
        io_weight_device: hierarchy.has_io_weight_device(),
        io_throttling: hierarchy.has_io_throttling(),
    }
}
