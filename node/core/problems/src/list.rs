//! Merges the managers' state and the nodes' reports into one sorted list.

use crate::backups::Backups;
use crate::codes::{BACKUP_TARGET_UNKNOWN, WEBHOOK_FAILING};
use crate::replicas::Context;
use crate::unsaved::FAILURES_MAX;
use crate::{advice, host, ingress, nodes, routes, standbys};
use shoal_api_types::backup::Subject;
use shoal_api_types::problems::{CLUSTER_SOURCE, NodeReport, Problem, ProblemKind, ProblemList, Unchecked};
use shoal_node_core_cluster::{http, standby};
use shoal_raft_objects::{NodeId, Now, Webhook};
use shoal_raft_store::State;
use std::collections::BTreeSet;
use std::sync::Arc;

const TEXT_CHARS_MAX: usize = 400;
const NAME_CHARS_MAX: usize = 128;

/// The outcome of the request for a node's report.
pub enum Response {
    Report(NodeReport),
    /// It denies cluster access, or runs an older build.
    Refused,
    Silent,
    /// It is down, or cannot be reached without a leader.
    NotRequested,
}

pub enum ClusterView<'a> {
    SingleHost,
    /// A worker, or a node that could not resume its membership.
    Member,
    /// The managers have removed this node, and it has not left yet.
    Removed,
    /// This node is the only manager, and could not start as one.
    Stopped {
        error: &'a str,
        is_disk_full: bool,
    },
    Manager {
        state: &'a State,
        /// With `false` for those that the leader cannot reach.
        voters: &'a [(NodeId, bool)],
    },
}

pub struct Input<'a> {
    pub cluster: ClusterView<'a>,
    /// True on a single host.
    pub has_leader: bool,
    /// Id, name and response, with this node first.
    pub nodes: &'a [(String, String, Response)],
    pub webhooks: &'a [Arc<Webhook>],
    /// `None` on a node that does not know them.
    pub backups: Option<&'a Backups>,
    pub now: Now,
}

pub fn list(input: &Input<'_>) -> ProblemList {
    let mut list = of_nodes(input);
    let state = match input.cluster {
        ClusterView::Manager { state, .. } => Some(state),
        _ => None,
    };
    if let ClusterView::Manager { state, voters } = input.cluster {
        list.problems
            .retain(|found| !nodes::is_due_to_reboot(state, found, input.now));
        crate::sharing::add(state, &mut list);
        list.problems.extend(crate::left_data::problems(state));
        list.advice
            .extend(advice::of_managers(state, voters.len()).filter(|_| input.has_leader));
        list.advice.extend(standbys::advice(state));
        list.advice.extend(crate::unleased::advice(state));
        list.advice.extend(crate::repeats::advice(state));
        if let Some(cluster) = state.cluster() {
            list.advice
                .extend(advice::of_users(&cluster.users.list, input.now.wall));
        }
    }
    list.advice.extend(
        input
            .backups
            .into_iter()
            .flat_map(|backups| backups.held_retentions(state)),
    );
    if let Some(backups) = input.backups {
        list.advice.extend(crate::unprotected::advice(
            backups,
            state,
            data_of_containers(input),
        ));
        list.advice
            .extend(advice::of_webhooks(input.webhooks.len(), backups.targets.len()));
    }
    let responding = input
        .nodes
        .iter()
        .filter(|(_, _, response)| matches!(response, Response::Report(_) | Response::Refused));
    let shared = of_state(input)
        .into_iter()
        .chain(responding.filter_map(|(id, name, _)| input.backups?.of_node(id, name)))
        .chain(
            input
                .backups
                .into_iter()
                .flat_map(|backups| backups.problems(state, input.now.wall)),
        )
        .chain(input.webhooks.iter().filter_map(|webhook| failing(webhook)));
    list.problems.extend(shared.map(|found| Problem {
        source: CLUSTER_SOURCE.into(),
        ..found
    }));
    list.problems.retain(|found| match input.backups {
        Some(backups) => !backups.refutes(found),
        None => found.code != BACKUP_TARGET_UNKNOWN.0,
    });
    if let Some((id, name, _)) = input.nodes.first().filter(|_| !input.has_leader) {
        let found = match input.cluster {
            ClusterView::Removed => nodes::removed(id, name),
            ClusterView::Stopped { error, is_disk_full } => nodes::stopped(id, name, error, is_disk_full),
            _ => nodes::no_quorum(name),
        };
        list.problems.push(Problem {
            source: "quorum".into(),
            ..found
        });
    }
    let gap = match (&input.cluster, input.has_leader) {
        (ClusterView::Member | ClusterView::Removed | ClusterView::Stopped { .. }, _) => {
            Some("services and other nodes were not checked: no manager provided its list")
        }
        (ClusterView::Manager { .. }, false) => {
            Some("services and other nodes are shown as the last leader saw them")
        }
        _ => None,
    };
    list.unchecked.extend(gap.map(|reason| Unchecked {
        source: CLUSTER_SOURCE.into(),
        reason: reason.into(),
    }));
    for found in list.problems.iter_mut().chain(&mut list.advice) {
        for text in [
            &mut found.reason,
            &mut found.detail,
            &mut found.hint,
            &mut found.id,
        ] {
            *text = one_line(text, TEXT_CHARS_MAX);
        }
        for text in [
            &mut found.name,
            &mut found.node,
            &mut found.stack,
            &mut found.title,
            &mut found.code,
            &mut found.object_id,
        ] {
            *text = one_line(text, NAME_CHARS_MAX);
        }
    }
    // The sort is stable, so a node's own report of a condition wins over the managers' copy.
    list.problems.sort_by(order);
    let mut ids = BTreeSet::new();
    list.problems.retain(|found| ids.insert(found.id.clone()));
    list
}

pub(crate) fn order(a: &Problem, b: &Problem) -> std::cmp::Ordering {
    (a.severity, a.kind, &a.name).cmp(&(b.severity, b.kind, &b.name))
}

fn of_nodes(input: &Input<'_>) -> ProblemList {
    let lifetime = match input.cluster {
        ClusterView::Manager { state, .. } => {
            state.cluster().map_or(0, |cluster| cluster.spec.node_cert_expiry)
        }
        _ => 0,
    };
    let mut list = ProblemList::default();
    for (id, name, response) in input.nodes {
        let source = format!("node/{id}");
        let why = match response {
            Response::Report(report) => {
                let all = report.problems.iter().cloned().chain(host::of_status(
                    &report.status,
                    lifetime,
                    input.now.wall,
                ));
                list.problems.extend(all.map(|found| Problem {
                    source: source.clone(),
                    ..host::on_node(found, id, name)
                }));
                continue;
            }
            Response::Refused => "it denies cluster access or runs an older version of Shoal",
            Response::Silent | Response::NotRequested => "it cannot be reached",
        };
        let reason = format!(
            "the containers of node {} were not checked: {why}",
            one_line(name, NAME_CHARS_MAX)
        );
        list.unchecked.push(Unchecked { source, reason });
    }
    list
}

fn data_of_containers(input: &Input<'_>) -> Vec<Subject> {
    let mut all = Vec::new();
    for (id, _, response) in input.nodes {
        if let Response::Report(report) = response {
            all.extend(report.data.iter().map(|data| Subject {
                node_id: id.clone(),
                ..data.clone()
            }));
        }
    }
    all
}

fn of_state(input: &Input<'_>) -> Vec<Problem> {
    let ClusterView::Manager { state, voters } = input.cluster else {
        return Vec::new();
    };
    let mut context = Context {
        state,
        now: input.now,
        out_of_memory: BTreeSet::new(),
        unhealthy: BTreeSet::new(),
    };
    let mut silent = BTreeSet::new();
    for (id, _, response) in input.nodes {
        match response {
            Response::Report(report) => {
                context
                    .out_of_memory
                    .extend(report.out_of_memory.iter().map(String::as_str));
                context
                    .unhealthy
                    .extend(report.unhealthy.iter().map(String::as_str));
            }
            Response::Silent => _ = silent.insert(id.as_str()),
            Response::Refused | Response::NotRequested => {}
        }
    }
    let mut found =
        Vec::from_iter(nodes::quorum_at_risk(state, voters, input.now).filter(|_| input.has_leader));
    for node in state.nodes().iter() {
        found.extend(nodes::problems(
            node,
            voters,
            silent.contains(node.id.as_str()),
            state.cluster().is_some_and(|cluster| cluster.spec.autolock),
            shoal_node_core_ingress::unreached::note(state, node),
            input.now,
        ));
    }
    found.extend(
        state
            .services()
            .iter()
            .flat_map(|service| context.service(service)),
    );
    found.extend(crate::networks::problems(state));
    found.extend(
        standby::ended(state, input.now)
            .iter()
            .filter_map(standbys::of_ended),
    );
    for status in standby::statuses(state, None, input.now) {
        found.extend(standbys::problems(state, &status, input.now.wall));
    }
    if http::enabled(state).is_some() {
        let status = shoal_node_core_ingress::status::of(state, input.now.wall);
        found.extend(ingress::problems(&status, input.now.wall));
        let mut proxies = Vec::new();
        for (id, name, response) in input.nodes {
            if let Response::Report(report) = response {
                found.extend(report.proxy.hung.then(|| ingress::hung_proxy(id, name)));
                proxies.push((name.as_str(), &report.proxy));
            }
        }
        found.extend(routes::problems(state, &proxies, input.now));
    }
    found
}

fn failing(webhook: &Webhook) -> Option<Problem> {
    (webhook.delivery.failures >= FAILURES_MAX).then(|| Problem {
        id: format!("webhook/{}", webhook.id),
        kind: ProblemKind::Webhook,
        name: webhook.name.clone(),
        object_id: webhook.id.to_string(),
        hint: format!("shoal notify test {}", webhook.name),
        ..WEBHOOK_FAILING.because(&webhook.delivery.error)
    })
}

/// Replaces the characters that could steer a terminal, begin a line or reverse one.
pub(crate) fn one_line(text: &str, chars_max: usize) -> String {
    let is_unsafe = |c: char| {
        c.is_control()
            || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
    };
    let mut chars = text.chars().map(|c| if is_unsafe(c) { ' ' } else { c });
    let mut line: String = chars.by_ref().take(chars_max).collect();
    line.extend(chars.next().map(|_| '…'));
    line
}
