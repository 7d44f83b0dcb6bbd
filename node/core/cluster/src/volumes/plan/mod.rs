//! Where the data of services will be before they are written, by the scheduler's own rules.

mod findings;
mod groups;
mod warnings;

pub use warnings::{note_silent_nodes, warnings};

use super::survey::Reports;
use super::{Affinity, Replica, prototypes, records};
use crate::draft::Draft;
use shoal_api_types::labels::ServiceOptions;
use shoal_api_types::swarm::{PlannedVolume, VolumeFinding, VolumePlan, VolumePlanRequest};
use shoal_raft_objects::{Node, NodeId, NodeState, Now, Proposal, ServiceSpec, Task};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// One replica of a requested service.
struct Member<'a> {
    spec: &'a ServiceSpec,
    task: Task,
}

impl Member<'_> {
    fn replica<'s>(&'s self, state: &'s State) -> Replica<'s> {
        Replica::with(state, &self.task, Some(self.spec))
    }
}

struct Planner<'a> {
    request: &'a VolumePlanRequest,
    reports: &'a Reports,
    data_node: Option<Arc<Node>>,
    preferred: Option<Arc<Node>>,
    /// The tasks of the groups that were given a node so far.
    planned: BTreeMap<NodeId, Vec<Task>>,
    /// By name, node and whether it is new.
    volumes: BTreeMap<(String, String, bool), BTreeSet<String>>,
    refusals: BTreeSet<VolumeFinding>,
    notes: BTreeSet<VolumeFinding>,
}

/// `state` includes the survey that gave `reports`. The proposals store the choices, if the request asks for that.
pub fn plan(
    state: &State,
    now: impl Into<Now>,
    request: &VolumePlanRequest,
    reports: &Reports,
) -> (VolumePlan, Vec<Proposal>) {
    let mut planner = Planner {
        request,
        reports,
        data_node: find_node(state, &request.data_node),
        preferred: find_node(state, &request.preferred_node),
        planned: BTreeMap::new(),
        volumes: BTreeMap::new(),
        refusals: BTreeSet::new(),
        notes: BTreeSet::new(),
    };
    let specs = request
        .services
        .iter()
        .filter(|spec| ServiceOptions::of(&spec.labels).affinity != Affinity::None);
    let members = specs.flat_map(|spec| {
        prototypes(state, spec)
            .into_iter()
            .map(move |task| Member { spec, task })
    });
    let members: Vec<Member<'_>> = members.collect();
    let mut groups: BTreeMap<&str, Vec<&Member<'_>>> = BTreeMap::new();
    for member in &members {
        if let Some(group) = ServiceOptions::of(&member.spec.labels).group {
            groups.entry(group).or_default().push(member);
        }
    }
    let mut draft = Draft::new(state, now);
    for group in groups.values().filter(|_| records::enabled(state)) {
        planner.settle_copies(&mut draft, group);
        planner.reserve(&mut draft, group);
    }
    members
        .iter()
        .for_each(|member| planner.judge(draft.state(), member));
    planner.note_other_services(draft.state());
    let volumes = planner
        .volumes
        .into_iter()
        .map(|((name, node, new), services)| PlannedVolume {
            name,
            node,
            new,
            services: services.into_iter().collect(),
        });
    let plan = VolumePlan {
        volumes: volumes.collect(),
        refusals: planner.refusals.into_iter().collect(),
        notes: planner.notes.into_iter().collect(),
        port_refusals: Vec::new(),
    };
    let proposals = match request.reserve && plan.refusals.is_empty() {
        true => draft.finish(crate::PROPOSAL_WRITES_MAX),
        false => Vec::new(),
    };
    (plan, proposals)
}

/// By id or name. Of nodes with one host name, one that is up: a host that has joined again leaves its old entry.
fn find_node(state: &State, name: &str) -> Option<Arc<Node>> {
    let nodes = state.nodes().iter().filter(|_| !name.is_empty());
    let nodes =
        nodes.filter(|node| [node.id.as_str(), &node.spec.name, &node.description.hostname].contains(&name));
    nodes
        .max_by_key(|node| node.status.state != NodeState::Down)
        .cloned()
}

fn finding(member: &Member<'_>, message: String) -> VolumeFinding {
    VolumeFinding {
        service: member.spec.name.clone(),
        message,
    }
}
