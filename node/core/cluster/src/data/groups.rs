//! The one rule for which services form a data set: those connected by a local volume, a writable host path or a network namespace.
//!
//! A deploy applies it to the specs of a file, and states the result in labels. `site.rs` applies it to the records of a node.

use crate::volumes::{self, is_local};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{Affinity, ServiceOptions, Shared};
use shoal_api_types::swarm::{ModeKind, ServiceSpec};
use shoal_node_core_host::data::{bound_device, data_folder};
use std::path::Path;

/// A local volume or a host path that a service mounts.
pub struct Data<'a> {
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

    fn meets(&self, other: &Data<'_>, counts_nested: bool) -> bool {
        let (own, theirs) = (Path::new(self.name), Path::new(other.name));
        let is_nested = || counts_nested && (own.starts_with(theirs) || theirs.starts_with(own));
        match self.is_path() {
            true => (self.writes || other.writes) && (own == theirs || is_nested()),
            false => own == theirs && !(self.is_template() && self.name.contains(".Service.")),
        }
    }
}

pub fn data(spec: &ServiceSpec) -> Vec<Data<'_>> {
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

pub fn is_global(spec: &ServiceSpec) -> bool {
    matches!(spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob)
}

/// The service whose network namespace it joins.
pub fn network_owner(spec: &ServiceSpec) -> Option<&str> {
    volumes::network_owner(&spec.task_template)
}

/// Whether the service's own spec can make it part of another service's set.
pub(crate) fn joins_others(spec: &ServiceSpec) -> bool {
    Links::of_replica(spec, Vec::new(), false).is_tied || network_owner(spec).is_some()
}

/// What can connect a service, or one of its replicas, with others.
pub(super) struct Links<'a> {
    spec: &'a ServiceSpec,
    data: Vec<Data<'a>>,
    group: Option<&'a str>,
    /// It means to share its data: a common file or a label says so. A common name alone may be an accident.
    is_tied: bool,
    /// It runs on another node than the one in question.
    is_elsewhere: bool,
}

impl<'a> Links<'a> {
    /// A global service counts only where it writes, and one that may leave its data behind only by its network.
    fn in_file(spec: &'a ServiceSpec) -> Self {
        let (mut data, affinity) = (data(spec), ServiceOptions::of(&spec.labels).affinity);
        data.retain(|data| affinity != Affinity::None && (data.writes || !is_global(spec)));
        Self {
            spec,
            data,
            group: None,
            is_tied: true,
            is_elsewhere: false,
        }
    }

    pub fn of_replica(spec: &'a ServiceSpec, data: Vec<Data<'a>>, is_elsewhere: bool) -> Self {
        let options = ServiceOptions::of(&spec.labels);
        let is_tied = options.group.is_some() || options.follow.is_some();
        Self {
            spec,
            data,
            group: options.group,
            is_tied,
            is_elsewhere,
        }
    }

    pub fn reaches(&self, other: &Self) -> bool {
        let shares = || {
            // A file manager that binds /srv must not unite all stacks.
            let is_one_stack = self.spec.labels.get(STACK) == other.spec.labels.get(STACK);
            self.data
                .iter()
                .any(|own| other.data.iter().any(|theirs| own.meets(theirs, is_one_stack)))
        };
        if self.spec.name == other.spec.name {
            let is_shared = || ServiceOptions::of(&self.spec.labels).shared != Shared::No;
            return shares() && (self.is_tied || self.spec.mode.is_job() || is_shared());
        }
        let has_data = !self.data.is_empty() && !other.data.is_empty();
        let joins = |a: &Self, b: &Self| network_owner(a.spec) == Some(&b.spec.name);
        (has_data && self.group.is_some() && self.group == other.group)
            || (self.is_tied && other.is_tied && shares())
            || (!self.is_elsewhere && !other.is_elsewhere && (joins(self, other) || joins(other, self)))
    }
}

/// Divides the indexes of a file's services into sets.
pub fn components(specs: &[&ServiceSpec]) -> Vec<Vec<usize>> {
    let links: Vec<_> = specs.iter().map(|spec| Links::in_file(spec)).collect();
    let mut left: Vec<usize> = (0..specs.len()).collect();
    let mut all = Vec::new();
    while let Some(first) = left.pop() {
        let mut members = take_group(first, &mut left, |a, b| links[*a].reaches(&links[*b]));
        members.sort_unstable();
        all.push(members);
    }
    all
}

/// Returns `first` with all that is linked to it, also through others, and removes those from `rest`.
pub fn take_group<T>(first: T, rest: &mut Vec<T>, are_linked: impl Fn(&T, &T) -> bool) -> Vec<T> {
    let (mut group, mut done) = (vec![first], 0);
    while let Some(member) = group.get(done) {
        let linked: Vec<T> = rest.extract_if(.., |other| are_linked(member, other)).collect();
        group.extend(linked);
        done += 1;
    }
    group
}
