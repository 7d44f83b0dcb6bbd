//! The labels and constraints that keep a stack's services with their data and with each other.
//!
//! Nothing here replaces a running task: the labels are the service's, and a constraint allows the node that the task is on.

use crate::cluster::scheduler_node;
use crate::{Cluster, Finding, Findings, Stack, jobs, loopback, names};
use shoal_api_types::labels::{
    ALLOW_PARTIAL, Affinity, COMPOSE, FAILOVER, FAILOVER_MAX_LOSS, MAX_FREEZE, NODE_LOSS_LEASE,
    STACK_DATA_NODE, STANDBY, STANDBY_RATE, ServiceOptions, VOLUME_AFFINITY, VOLUME_FOLLOW, VOLUME_GROUP,
    VOLUME_SHARED,
};
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{ModeKind, ServiceSpec, Task};
use shoal_node_core_cluster::constraint;
use shoal_node_core_cluster::data::groups::{self, Data, is_global, network_owner};
use shoal_node_core_cluster::data::protection;
use shoal_node_core_cluster::validate;
use shoal_node_core_cluster::volumes::DERIVED_SHARING;
use std::collections::BTreeSet;

const OLDER: &str = "a manager or the connected node runs a release without volume records";

/// What a deploy is placed in.
pub(crate) struct Scene<'a> {
    pub stack: &'a Stack,
    pub cluster: &'a Cluster,
    pub tasks: &'a [Task],
    pub findings: Findings,
}

/// `specs` are those of the stack's services, in their order.
pub(crate) fn apply(stack: &Stack, cluster: &Cluster, tasks: &[Task], specs: &mut [ServiceSpec]) -> Findings {
    let mut scene = Scene {
        stack,
        cluster,
        tasks,
        findings: Findings::default(),
    };
    let components = groups::components(&specs.iter().collect::<Vec<_>>());
    let data_node = stack
        .target
        .data_node
        .clone()
        .or_else(|| remembered_node(stack, cluster));
    for (index, spec) in specs.iter_mut().enumerate() {
        scene.note_reset(index, spec);
        set(spec, VOLUME_AFFINITY, "strict");
    }
    if stack.target.lacks_records {
        scene.check_without_records(&components, specs, data_node.is_some());
        specs.iter_mut().for_each(|spec| keep_earlier_tie(cluster, spec));
        return scene.findings;
    }
    for spec in specs.iter_mut() {
        set(spec, COMPOSE, "true");
        let is_declared = spec.labels.contains_key(VOLUME_SHARED);
        share_among_replicas(spec);
        if !is_declared && spec.labels.contains_key(VOLUME_SHARED) && begins_to_share(cluster, spec) {
            set(spec, DERIVED_SHARING, "true");
        }
        if let Some(node) = &data_node {
            spec.labels.insert(STACK_DATA_NODE.into(), node.clone());
        }
    }
    constrain_owners(specs);
    for members in &components {
        scene.label_group(members, specs);
        scene.share_failover(members, specs);
    }
    for (index, spec) in specs.iter_mut().enumerate() {
        keep_earlier_tie(cluster, spec);
        loopback::pin(&mut scene, index, spec);
    }
    scene.findings
}

/// The `--data-node` of an earlier deploy.
pub fn remembered_node(stack: &Stack, cluster: &Cluster) -> Option<String> {
    let mut deployed = cluster.services_of(&stack.name);
    let labelled = deployed.find_map(|service| service.spec.labels.get(STACK_DATA_NODE).cloned());
    labelled.or_else(|| {
        stack.services.iter().find_map(|service| {
            let old = &cluster.service(&service.spec.name)?.spec;
            earlier_tie(old, &service.spec).map(str::to_owned)
        })
    })
}

/// The host name in the constraint that `--data-node` added before there were groups, if `new` lacks that constraint.
pub(crate) fn earlier_tie<'a>(old: &'a ServiceSpec, new: &ServiceSpec) -> Option<&'a str> {
    let last = constraints(old)
        .last()
        .filter(|last| !constraints(new).contains(last))?;
    let node = last.strip_prefix("node.hostname==")?;
    let is_ours = !is_compose(old) || old.labels.get(STACK_DATA_NODE).is_some_and(|label| label == node);
    is_ours.then_some(node)
}

/// Any change of a job's constraints runs it, so it keeps its tie until it runs for another reason.
fn keep_earlier_tie(cluster: &Cluster, spec: &mut ServiceSpec) {
    let Some(old) = cluster.service(&spec.name) else {
        return;
    };
    if (needs_tie(spec) || jobs::runs_once(spec)) && earlier_tie(&old.spec, spec).is_some() {
        constraints_mut(spec).extend(constraints(&old.spec).last().cloned());
    }
}

/// Whether it binds a path of its node, and no group keeps it there.
pub(crate) fn needs_tie(spec: &ServiceSpec) -> bool {
    let options = ServiceOptions::of(&spec.labels);
    let mut mounts = spec.task_template.mounts();
    options.group.is_none()
        && mounts.any(|mount| mount.kind == MountType::Bind && !options.is_shared_path(&mount.source))
}

/// Whether both would be in one group.
pub(crate) fn shares_data(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    groups::components(&[a, b]).len() == 1
}

pub(crate) fn is_compose(spec: &ServiceSpec) -> bool {
    ServiceOptions::of(&spec.labels).compose
}

pub(crate) fn constraints(spec: &ServiceSpec) -> &[String] {
    spec.task_template
        .placement
        .as_ref()
        .map_or(&[], |placement| &placement.constraints)
}

pub(crate) fn constraints_mut(spec: &mut ServiceSpec) -> &mut Vec<String> {
    &mut spec.task_template.placement.get_or_insert_default().constraints
}

/// The tasks that may run at the same time.
fn replicas(spec: &ServiceSpec) -> u64 {
    match spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob {
            max_concurrent,
            total,
        } => max_concurrent.min(total),
        ModeKind::Global | ModeKind::GlobalJob => 1,
    }
}

/// The file's own value takes precedence.
fn set(spec: &mut ServiceSpec, key: &str, value: &str) {
    spec.labels.entry(key.into()).or_insert_with(|| value.into());
}

/// Under Compose all replicas write to the same volume.
pub(crate) fn share_among_replicas(spec: &mut ServiceSpec) {
    let is_common = |data: &Data<'_>| data.writes && !data.name.contains(".Slot");
    if replicas(spec) > 1 && groups::data(spec).iter().any(is_common) {
        set(spec, VOLUME_SHARED, "replicas");
    }
}

/// Remains true after the deploy, so that the next one changes no label.
fn begins_to_share(cluster: &Cluster, spec: &ServiceSpec) -> bool {
    cluster.service(&spec.name).is_none_or(|old| {
        let labels = &old.spec.labels;
        labels.contains_key(DERIVED_SHARING)
            || (replicas(&old.spec) <= 1 && !labels.contains_key(VOLUME_SHARED))
    })
}

/// The owner of a network namespace is placed first, so it must choose a node that suits those that join it.
fn constrain_owners(specs: &mut [ServiceSpec]) {
    for index in 0..specs.len() {
        let wanted = constraints(&specs[index]).to_vec();
        let mut member = index;
        // The bound ends a cycle.
        for _ in 0..specs.len() {
            let name = network_owner(&specs[member]);
            let Some(owner) = name.and_then(|name| specs.iter().position(|spec| spec.name == name)) else {
                break;
            };
            let own = constraints_mut(&mut specs[owner]);
            let missing: Vec<_> = wanted
                .iter()
                .filter(|rule| !own.contains(rule))
                .cloned()
                .collect();
            own.extend(missing);
            member = owner;
        }
    }
}

impl<'a> Scene<'a> {
    pub fn finding(&self, index: usize, key: &str, message: String) -> Finding {
        Finding::new(
            format!("services.{}.{key}", self.stack.services[index].key),
            message,
        )
    }

    /// The ids of the nodes that the deployed service's tasks are meant to run on.
    pub fn nodes_of(&self, spec: &ServiceSpec) -> BTreeSet<&'a str> {
        let id = self.cluster.service(&spec.name).map(|service| &service.id);
        let own = self.tasks.iter().filter(|task| Some(&task.service_id) == id);
        let placed = own.filter(|task| task.desired_state == "running" && !task.node_id.is_empty());
        placed.map(|task| task.node_id.as_str()).collect()
    }

    /// The nodes that the service's constraints allow.
    pub fn allowed(&self, spec: &ServiceSpec) -> Vec<shoal_raft_objects::Node> {
        let nodes = self.cluster.nodes.iter().map(scheduler_node);
        nodes
            .filter(|node| constraint::satisfies(node, &spec.task_template))
            .collect()
    }

    fn keys(&self, members: &[usize]) -> String {
        names::listed(
            members
                .iter()
                .map(|index| self.stack.services[*index].key.as_str()),
        )
    }

    /// An operator releases a replica by a label, which the file does not have.
    fn note_reset(&mut self, index: usize, spec: &ServiceSpec) {
        let old = self
            .cluster
            .service(&spec.name)
            .and_then(|old| old.spec.labels.get(VOLUME_AFFINITY));
        if let Some(old) = old.filter(|old| *old != "strict" && !spec.labels.contains_key(VOLUME_AFFINITY)) {
            let message = format!(
                "{VOLUME_AFFINITY}={old} is not in the file and becomes strict: each replica stays with the copy that it used \
                 last, and `shoal volume where` lists the others"
            );
            self.findings
                .notes
                .insert(self.finding(index, "deploy.labels", message));
        }
    }

    fn label_group(&mut self, members: &[usize], specs: &mut [ServiceSpec]) {
        let all: Vec<Data<'_>> = members
            .iter()
            .flat_map(|index| groups::data(&specs[*index]))
            .collect();
        let device = all.iter().find(|data| data.is_device && data.writes);
        let anchor = device.or(all.iter().find(|data| data.holds()));
        let (anchor, is_device) = (anchor.map(|data| data.name.to_owned()), device.is_some());
        let has_volume = all.iter().any(|data| !data.is_path());
        let mut members = members.to_vec();
        members.retain(|index| ServiceOptions::of(&specs[*index].labels).affinity != Affinity::None);
        match members[..] {
            [] => return,
            [only]
                if anchor.is_none()
                    || is_global(&specs[only])
                    || self.keeps_copies_apart(only, &specs[only]) =>
            {
                return;
            }
            _ if anchor.is_none() && !has_volume => return,
            _ => {}
        }
        let name = self.group_name(&members, specs);
        for index in members {
            let spec = &mut specs[index];
            set(spec, VOLUME_GROUP, &name);
            let Some(anchor) = anchor.as_ref().filter(|_| !is_global(spec)) else {
                continue;
            };
            if is_device || !groups::data(spec).iter().any(Data::holds) {
                set(spec, VOLUME_FOLLOW, anchor);
            }
            let most = spec
                .task_template
                .placement
                .as_ref()
                .map_or(0, |placement| placement.max_replicas);
            if (1..replicas(spec)).contains(&most) {
                let message = format!(
                    "its replicas share {anchor} with another service, so they run on one node: remove the limit, or use network storage"
                );
                let key = "deploy.placement.max_replicas_per_node";
                self.findings.refusals.insert(self.finding(index, key, message));
            }
        }
    }

    /// A group fails over by itself only if all its writers have a lease, and a task's lease follows from its own service.
    fn share_failover(&mut self, members: &[usize], specs: &mut [ServiceSpec]) {
        let is_automatic = |spec: &ServiceSpec| spec.labels.get(FAILOVER).is_some_and(|mode| mode == "auto");
        let Some(&first) = members.iter().find(|index| is_automatic(&specs[**index])) else {
            return;
        };
        let labels = specs[first].labels.clone();
        for &index in members {
            let spec = &mut specs[index];
            if is_automatic(spec) || ServiceOptions::of(&spec.labels).affinity == Affinity::None {
                continue;
            }
            for key in [
                STANDBY,
                STANDBY_RATE,
                MAX_FREEZE,
                ALLOW_PARTIAL,
                FAILOVER,
                FAILOVER_MAX_LOSS,
                NODE_LOSS_LEASE,
            ] {
                if let Some(value) = labels.get(key) {
                    set(spec, key, value);
                }
            }
            let why = match validate::protection(&protection::as_stored(None, spec), None) {
                _ if !is_automatic(spec) => format!("it has {FAILOVER}=manual: remove that label"),
                Err(why) => why.0,
                Ok(()) => continue,
            };
            let message = format!("fails over together with {}, but {why}", self.keys(&[first]));
            self.findings
                .refusals
                .insert(self.finding(index, "volumes", message));
        }
    }

    /// A renamed member changes the name, so the daemon does not let it write beside its predecessor.
    fn group_name(&mut self, members: &[usize], specs: &[ServiceSpec]) -> String {
        let given = members
            .iter()
            .filter_map(|index| ServiceOptions::of(&specs[*index].labels).group);
        let given: BTreeSet<&str> = given.collect();
        if given.len() > 1 {
            let message = format!(
                "{} share data, so they need the same {VOLUME_GROUP}, or none",
                self.keys(members)
            );
            self.findings
                .refusals
                .insert(self.finding(members[0], "deploy.labels", message));
        }
        let sorted: BTreeSet<&str> = members.iter().map(|index| specs[*index].name.as_str()).collect();
        let derived = || {
            format!(
                "{}-{}",
                self.stack.name,
                names::hash(&Vec::from_iter(sorted).join(" "))
            )
        };
        given.first().map_or_else(derived, |name| (*name).into())
    }

    /// Whether the replicas of a service that shares nothing have a copy on each of their nodes: the file asks for that, or they
    /// have several already.
    fn keeps_copies_apart(&mut self, index: usize, spec: &ServiceSpec) -> bool {
        let placement = spec.task_template.placement.as_ref();
        let is_spread = placement
            .is_some_and(|placement| placement.max_replicas > 0 || !placement.preferences.is_empty());
        let was_spread = self.cluster.service(&spec.name).is_some_and(|old| {
            let options = ServiceOptions::of(&old.spec.labels);
            options.group.is_none()
                && groups::data(&old.spec).iter().any(Data::holds)
                && (options.compose || self.nodes_of(spec).len() > 1)
        });
        let is_apart = replicas(spec) > 1 && (is_spread || was_spread);
        if is_apart {
            let message = "replicas on different nodes do not share their volumes and host paths".into();
            self.findings
                .notes
                .insert(self.finding(index, "volumes", message));
        }
        is_apart
    }

    /// Older managers know no groups, so only the file's constraints can keep one together.
    fn check_without_records(
        &mut self,
        components: &[Vec<usize>],
        specs: &[ServiceSpec],
        has_data_node: bool,
    ) {
        let mut deployed = self.cluster.services_of(&self.stack.name);
        if deployed.any(|service| is_compose(&service.spec)) {
            let message = "the stack relies on volume records, which this connection cannot use: connect to an upgraded node, as a deployer or an admin";
            self.findings.refusals.insert(Finding::new("name", message));
            return;
        }
        for members in components {
            let mut members = members.clone();
            members.retain(|index| !is_global(&specs[*index]));
            let nodes = members.iter().flat_map(|index| self.allowed(&specs[*index]));
            let has_choice = nodes.map(|node| node.id).collect::<BTreeSet<_>>().len() > 1;
            let writes_path = |index: &usize| {
                groups::data(&specs[*index])
                    .iter()
                    .any(|data| data.is_path() && data.writes)
            };
            if has_choice && (members.len() > 1 || (has_data_node && members.iter().any(writes_path))) {
                let message = format!(
                    "{} must stay on one node, but {OLDER}: upgrade it, or name the node in deploy.placement.constraints",
                    self.keys(&members)
                );
                self.findings
                    .refusals
                    .insert(self.finding(members[0], "volumes", message));
            }
        }
        let flag = if has_data_node {
            ", and --data-node has no effect"
        } else {
            ""
        };
        let message =
            format!("{OLDER}: existing volumes may not be found, anonymous ones are not kept{flag}");
        self.findings.notes.insert(Finding::new("name", message));
    }
}
