//! Which services belong on one node: those connected by a local volume, a writable host path or a network namespace.

use shoal_api_types::labels::{Affinity, NETWORK_OF, ServiceOptions};
use shoal_api_types::swarm::{ModeKind, ServiceSpec};
use shoal_node_core_cluster::data::take_group;
use shoal_node_core_cluster::volumes::is_local;
pub(crate) use shoal_node_core_host::data::bound_device;
use shoal_node_core_host::data::data_folder;
use std::path::Path;

/// A local volume or a host path that a service mounts.
pub(crate) struct Data<'a> {
    /// A path begins with a slash.
    pub name: &'a str,
    pub writes: bool,
    /// The path is the `device` of a volume, which the scheduler of 0.4.0 does not look into.
    pub is_device: bool,
}

impl Data<'_> {
    pub fn is_path(&self) -> bool {
        self.name.starts_with('/')
    }

    /// Its name differs between replicas or nodes.
    pub fn is_template(&self) -> bool {
        self.name.contains("{{")
    }

    /// Whether the scheduler keeps a member of a group with it.
    pub fn holds(&self) -> bool {
        !self.is_device && !self.is_template() && (self.writes || !self.is_path())
    }

    fn meets(&self, other: &Data<'_>) -> bool {
        let (own, theirs) = (Path::new(self.name), Path::new(other.name));
        match self.is_path() {
            true => (self.writes || other.writes) && (own.starts_with(theirs) || theirs.starts_with(own)),
            false => own == theirs && !self.name.contains(".Service."),
        }
    }
}

pub(crate) fn data(spec: &ServiceSpec) -> Vec<Data<'_>> {
    let options = ServiceOptions::of(&spec.labels);
    let all = spec.task_template.mounts().filter_map(|mount| {
        Some(Data {
            name: data_folder(mount, &options).or(is_local(mount).then_some(mount.source.as_str()))?,
            writes: !mount.read_only,
            is_device: bound_device(mount).is_some(),
        })
    });
    all.collect()
}

pub(crate) fn is_global(spec: &ServiceSpec) -> bool {
    matches!(spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob)
}

/// The tasks that may run at the same time.
pub(crate) fn replicas(spec: &ServiceSpec) -> u64 {
    match spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob {
            max_concurrent,
            total,
        } => max_concurrent.min(total),
        ModeKind::Global | ModeKind::GlobalJob => 1,
    }
}

/// The service whose network namespace it joins.
pub(crate) fn network_owner(spec: &ServiceSpec) -> Option<&str> {
    let container = spec.task_template.container_spec.as_ref()?;
    container.labels.get(NETWORK_OF).map(String::as_str)
}

/// Divides the indexes of `specs` into connected sets. A global service counts only where it writes, and one that may leave its
/// data behind only by its network.
pub(crate) fn components(specs: &[&ServiceSpec]) -> Vec<Vec<usize>> {
    let mut mounted: Vec<_> = specs.iter().map(|spec| data(spec)).collect();
    let options: Vec<_> = specs
        .iter()
        .map(|spec| ServiceOptions::of(&spec.labels))
        .collect();
    for ((spec, own), options) in specs.iter().zip(&mut mounted).zip(&options) {
        own.retain(|data| options.affinity != Affinity::None && (data.writes || !is_global(spec)));
    }
    let owners: Vec<_> = specs.iter().map(|spec| network_owner(spec)).collect();
    let joins = |a: usize, b: usize| owners[a] == Some(&specs[b].name);
    let are_connected = |a: usize, b: usize| {
        mounted[a]
            .iter()
            .any(|own| mounted[b].iter().any(|other| own.meets(other)))
            || joins(a, b)
            || joins(b, a)
    };
    let mut left: Vec<usize> = (0..specs.len()).collect();
    let mut all = Vec::new();
    while let Some(first) = left.pop() {
        let mut members = take_group(first, &mut left, |a, b| are_connected(*a, *b));
        members.sort_unstable();
        all.push(members);
    }
    all
}
