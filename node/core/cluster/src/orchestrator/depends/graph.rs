//! Resolves the names in `shoal.depends-on`, and finds cycles.

use crate::secret_versions::STACK_LABEL;
use crate::validate::{Invalid, invalid};
use shoal_node_core_schedule::depends::{self, Condition, LABEL};
use shoal_raft_objects::{Service, ServiceId, ServiceSpec};
use shoal_raft_store::State;
use std::collections::BTreeMap;

pub(super) struct Edge<'a> {
    /// The dependency's full name.
    pub name: String,
    pub condition: Condition,
    pub service: Option<&'a Service>,
}

impl Edge<'_> {
    /// Empty if the dependency does not exist.
    pub fn id(&self) -> ServiceId {
        self.service.map(|service| service.id.clone()).unwrap_or_default()
    }
}

pub(super) fn stack(spec: &ServiceSpec) -> Option<&String> {
    spec.labels.get(STACK_LABEL)
}

/// A service of a stack sees only that stack, so its deployer learns nothing of others.
pub(super) fn edges<'a>(state: &'a State, spec: &ServiceSpec) -> Vec<Edge<'a>> {
    let own = stack(spec);
    let find = |name: &str| {
        let service = state.service_named(name).map(|service| &**service);
        service.filter(|service| own.is_none() || stack(&service.spec) == own)
    };
    // An earlier release may have stored any value.
    let all = depends::of(spec).unwrap_or_default().into_iter();
    all.map(|dependency| {
        let prefix = own.map(|stack| format!("{stack}_")).unwrap_or_default();
        let prefixed = format!("{prefix}{}", dependency.name);
        let service = find(&prefixed).or_else(|| find(&dependency.name));
        let name = match service {
            Some(service) => service.spec.name.clone(),
            None if dependency.name.starts_with(&prefix) => dependency.name,
            None => prefixed,
        };
        Edge {
            name,
            condition: dependency.condition,
            service,
        }
    })
    .collect()
}

/// Refuses `spec` if a cycle would be reachable from it.
pub fn check_cycles(state: &State, spec: &ServiceSpec) -> Result<(), Invalid> {
    let mut graph: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut open = vec![spec];
    while let Some(spec) = open.pop() {
        graph.entry(spec.name.to_ascii_lowercase()).or_insert_with(|| {
            let edges = edges(state, spec);
            open.extend(edges.iter().filter_map(|edge| Some(&edge.service?.spec)));
            edges.iter().map(|edge| edge.name.to_ascii_lowercase()).collect()
        });
    }
    match depends::order(&graph) {
        Ok(_) => Ok(()),
        Err(cycle) => invalid(format!(
            "invalid label {LABEL}: the dependencies form a cycle: {cycle}"
        )),
    }
}
