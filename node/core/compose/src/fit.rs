//! Predicts which tasks of a plan will find no node, with the scheduler's own filters. Volumes that hold a replica are not considered.

use crate::cluster::scheduler_node;
use crate::{Action, Finding, Findings, Plan, Step};
use shoal_api_types::swarm::{self as api, ModeKind};
use shoal_node_core_cluster::constraint;
use shoal_node_core_cluster::scheduler::Load;
use shoal_node_core_cluster::scheduler::filter::resources::Claim;
use shoal_node_core_cluster::scheduler::filter::{allow_list, platform};
use shoal_node_core_cluster::scheduler::fit::objections;
use shoal_raft_objects::{Node, Task, TaskState};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Nodes that are named for one reason.
const NAMES_MAX: usize = 5;

type Fleet<'a> = BTreeMap<&'a str, (Node, Load)>;

/// `tasks` are those that should be running in the whole cluster.
pub fn check(plan: &Plan<'_>, nodes: &[api::Node], tasks: &[api::Task]) -> Findings {
    let mut steps: Vec<&Step<'_>> = plan
        .steps
        .iter()
        .filter(|step| step.action != Action::Keep)
        .collect();
    let replaced = steps
        .iter()
        .filter_map(|step| step.deployed)
        .chain(plan.pruned.iter().copied());
    let replaced: BTreeSet<&str> = replaced.map(|service| service.id.as_str()).collect();
    let mut fleet: Fleet<'_> = nodes
        .iter()
        .map(|node| (node.id.as_str(), (scheduler_node(node), Load::default())))
        .collect();
    for task in tasks
        .iter()
        .filter(|task| !replaced.contains(task.service_id.as_str()))
    {
        if let Some((_, load)) = fleet.get_mut(task.node_id.as_str()) {
            load.add(&running(
                &task.service_id,
                &task.spec,
                &task.status.port_status.ports,
            ));
        }
    }
    // Those with the least choice go first, so that the order of the file causes no refusal.
    steps.sort_by_cached_key(|step| {
        let template = &step.spec.task_template;
        let choice = fleet
            .values()
            .filter(|(node, _)| constraint::satisfies(node, template))
            .count();
        let claim = Claim::of(template);
        (
            !step.spec.mode.is_job(),
            step.spec.mode.global.is_none(),
            choice,
            Reverse((claim.memory_bytes, claim.nano_cpus)),
        )
    });
    let mut findings = Findings::default();
    for step in steps {
        let key = format!("services.{}", step.service.key);
        let ports = step.spec.endpoint_spec.clone().unwrap_or_default().ports;
        let task = running(&step.spec.name, &step.spec.task_template, &ports);
        let (placed, wanted) = place(step, &task, &mut fleet);
        if placed < wanted {
            let reasons = by_reason(&fleet, |node, load| {
                objections(&task, node, load).into_iter().next()
            });
            // A node that is down must not block a new image.
            let kind = if changes_needs(step) {
                &mut findings.refusals
            } else {
                &mut findings.notes
            };
            kind.insert(Finding::new(
                key,
                format!("{} of {wanted} tasks will not fit ({reasons})", wanted - placed),
            ));
        } else if let Some(filter) = allow_list::filter(&task) {
            let reasons = by_reason(&fleet, |node, load| {
                (!filter.admits(node, load)).then(|| filter.reason(node, load))
            });
            findings
                .notes
                .extend((!reasons.is_empty()).then(|| Finding::new(key, format!("cannot run on {reasons}"))));
        }
    }
    findings
}

fn changes_needs(step: &Step<'_>) -> bool {
    let needs = [
        "Mode.",
        "Placement.",
        "Reservations.",
        "Ports.",
        "LogDriver.",
        shoal_api_types::swarm::run_options::LABEL_PREFIX,
    ];
    step.deployed.is_none()
        || step
            .changes
            .iter()
            .any(|change| needs.iter().any(|part| change.field.contains(part)))
}

/// Spreads the service's tasks. Returns how many found a node, and how many need one.
fn place(step: &Step<'_>, task: &Task, fleet: &mut Fleet<'_>) -> (u64, u64) {
    let qualifies = |node: &Node| {
        node.is_schedulable()
            && constraint::satisfies(node, &task.spec)
            && platform::supports(node, &task.spec)
    };
    let mut open: Vec<_> = fleet.values_mut().filter(|(node, _)| qualifies(node)).collect();
    open.sort_by_key(|(_, load)| load.total());
    let (wanted, rounds) = match step.spec.mode.kind() {
        ModeKind::Replicated { replicas } => (replicas, replicas),
        // Its tasks can take turns.
        ModeKind::ReplicatedJob { total, .. } => (total.min(1), 1),
        ModeKind::Global => (open.len() as u64, 1),
        ModeKind::GlobalJob => (open.len().max(1) as u64, 1),
    };
    let mut placed = 0;
    for _ in 0..rounds {
        open.retain_mut(|(node, load)| {
            let fits = placed < wanted && objections(task, node, load).is_empty();
            placed += u64::from(fits);
            if fits && !step.spec.mode.is_job() {
                load.add(task);
            }
            fits
        });
    }
    (placed, wanted)
}

fn running(service: &str, spec: &api::TaskSpec, ports: &[api::PortConfig]) -> Task {
    let mut task = Task {
        service_id: service.into(),
        node_id: "any".into(),
        spec: spec.clone().into(),
        ports: ports.to_vec(),
        desired: TaskState::Running,
        ..Task::default()
    };
    task.status.state = TaskState::Running;
    task
}

/// `a, b: REASON; c: REASON`.
fn by_reason(fleet: &Fleet<'_>, reason: impl Fn(&Node, &Load) -> Option<String>) -> String {
    let mut groups: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (node, load) in fleet.values() {
        if let Some(reason) = reason(node, load) {
            groups.entry(reason).or_default().push(node.display_name());
        }
    }
    let line = |(reason, mut names): (String, Vec<&str>)| {
        names.sort_unstable();
        match names.len().saturating_sub(NAMES_MAX) {
            0 => format!("{}: {reason}", names.join(", ")),
            more => format!("{} and {more} more: {reason}", names[..NAMES_MAX].join(", ")),
        }
    };
    groups.into_iter().map(line).collect::<Vec<_>>().join("; ")
}
