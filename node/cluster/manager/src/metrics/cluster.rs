//! The figures of the whole cluster: Docker's `swarm_manager_*`, and ours by node, service and network.

use crate::convert;
use crate::dispatch::tally::{Counted, Tally, success};
use shoal_api_types::swarm::{ModeKind, ServiceStatus};
use shoal_node_core_cluster::allocator::address_usage;
use shoal_node_metrics::{Labels, Scrape};
use shoal_raft_consensus::State;
use shoal_raft_objects::{NodeState, Service, TaskState};

const STACK_LABEL: &str = "com.docker.stack.namespace";

const NODE_STATES: [NodeState; 4] = [
    NodeState::Unknown,
    NodeState::Down,
    NodeState::Ready,
    NodeState::Disconnected,
];

#[rustfmt::skip]
const TASK_STATES: [TaskState; 14] = {
    use TaskState::*;
    [New, Pending, Assigned, Accepted, Preparing, Ready, Starting, Running, Complete, Shutdown, Failed, Rejected, Remove, Orphaned]
};

pub(super) fn add(out: &mut Scrape, state: &State, tally: &Tally) {
    add_totals(out, state);
    add_nodes(out, state);
    add_services(out, state, tally);
    add_networks(out, state);
}

/// These are gauges although their names end in `_total`, as in Docker.
fn add_totals(out: &mut Scrape, state: &State) {
    let networks = state.networks().iter().filter(|network| !network.is_deleted());
    for (name, help, count) in [
        ("swarm_manager_services_total", "Services", state.services().len()),
        (
            "swarm_manager_networks_total",
            "Cluster networks",
            networks.count(),
        ),
        ("swarm_manager_secrets_total", "Secrets", state.secrets().len()),
        ("swarm_manager_configs_total", "Configs", state.configs().len()),
    ] {
        out.gauge(name, help, count as f64);
    }
    let mut tasks = TASK_STATES.map(|state| (state, 0.0));
    for task in state.tasks().iter().filter(|task| task.attached.is_none()) {
        if let Some((_, count)) = tasks.iter_mut().find(|(state, _)| *state == task.status.state) {
            *count += 1.0;
        }
    }
    let tasks = tasks.map(|(state, count)| (Labels::new([("state", state.name())]), count));
    out.gauges("swarm_manager_tasks_total", "Tasks by state", tasks);
}

fn add_nodes(out: &mut Scrape, state: &State) {
    let by_state = NODE_STATES.map(|wanted| {
        let count = state
            .nodes()
            .iter()
            .filter(|node| node.status.state == wanted)
            .count();
        (
            Labels::new([("state", convert::node::state(wanted))]),
            count as f64,
        )
    });
    out.gauges("swarm_manager_nodes", "Nodes by state", by_state);
    // `node` and `node_id` are the labels of the scraped node.
    let ready = state.nodes().iter().map(|node| {
        let labels = Labels::new([
            ("id", node.id.as_str()),
            ("name", node.display_name()),
            (
                "availability",
                convert::node::availability(node.spec.availability),
            ),
        ]);
        (labels, f64::from(node.status.state == NodeState::Ready))
    });
    out.gauges(
        "shoal_node_ready",
        "Whether the managers consider a node ready",
        ready,
    );
}

struct Figures {
    labels: Labels,
    /// As in `service ls`.
    replicas: ServiceStatus,
    pending: usize,
    counted: Counted,
    is_job: bool,
    update: Option<&'static str>,
}

impl Figures {
    fn of(state: &State, service: &Service, tally: &Tally) -> Self {
        let (mut counted, mut pending) = (tally.of(&service.id), 0);
        for task in state.tasks_of_service(&service.id) {
            pending +=
                usize::from(task.status.state <= TaskState::Pending && task.desired <= TaskState::Complete);
            counted.last_success = counted.last_success.max(success(task));
        }
        let mode = service.spec.mode.kind();
        Self {
            labels: Labels::new([
                ("service", service.spec.name.as_str()),
                (
                    "stack",
                    service.spec.labels.get(STACK_LABEL).map_or("", String::as_str),
                ),
                ("mode", convert::service::mode_name(mode)),
            ]),
            replicas: convert::service::counts(state, service),
            pending,
            counted,
            is_job: matches!(mode, ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob),
            update: convert::service::update_state(service),
        }
    }
}

fn add_services(out: &mut Scrape, state: &State, tally: &Tally) {
    let services = state
        .services()
        .iter()
        .map(|service| Figures::of(state, service, tally));
    let all: Vec<Figures> = services.collect();
    let series =
        |value: fn(&Figures) -> Option<f64>| all.iter().filter_map(move |s| Some((&s.labels, value(s)?)));
    out.gauges(
        "shoal_service_replicas_desired",
        "Tasks that should run; for a job, at most at a time",
        series(|s| Some(s.replicas.desired_tasks as f64)),
    );
    out.gauges(
        "shoal_service_replicas_running",
        "Tasks that run, and have passed their health check if they have one",
        series(|s| Some(s.replicas.running_tasks as f64)),
    );
    out.gauges(
        "shoal_service_replicas_pending",
        "Tasks that wait for a node or an address",
        series(|s| Some(s.pending as f64)),
    );
    out.counters(
        "shoal_service_restarts",
        "Tasks that the restart policy replaced, or that were lost with their node",
        series(|s| Some((s.counted.restarts + s.counted.lost) as f64)),
    );
    out.counters(
        "shoal_service_policy_restarts",
        "Tasks that the restart policy replaced",
        series(|s| Some(s.counted.restarts as f64)),
    );
    out.gauges(
        "shoal_job_completed_tasks",
        "Tasks of a job's current run that have completed",
        series(|s| s.is_job.then_some(s.replicas.completed_tasks as f64)),
    );
    out.gauges(
        "shoal_job_last_success_timestamp_seconds",
        "Unix time at which a task of a job last completed",
        series(|s| Some(s.counted.last_success?.0 as f64 / 1e9)),
    );
    let updates = all
        .iter()
        .filter_map(|s| Some((s.labels.with("state", s.update?), 1.0)));
    out.gauges(
        "shoal_service_update_state",
        "State of a service's last update",
        updates,
    );
    let services = state.services().iter().zip(&all);
    let services: Vec<_> = services
        .map(|(service, figures)| (&**service, &figures.labels))
        .collect();
    super::orchestration::add(out, state, &services);
}

fn add_networks(out: &mut Scrape, state: &State) {
    let networks = state
        .networks()
        .iter()
        .filter(|n| n.spec.is_overlay() && !n.is_deleted());
    let usage = networks.map(|network| {
        let labels = Labels::new([("network", network.spec.annotations.name.as_str())]);
        (labels, address_usage(state, network))
    });
    let all: Vec<_> = usage.filter(|(_, usage)| usage.total > 0).collect();
    out.gauges(
        "shoal_network_addresses",
        "IPv4 addresses in an overlay network's range",
        all.iter().map(|(labels, usage)| (labels, usage.total as f64)),
    );
    out.gauges(
        "shoal_network_addresses_free",
        "IPv4 addresses of an overlay network that are not in use",
        all.iter().map(|(labels, usage)| (labels, usage.free as f64)),
    );
}
