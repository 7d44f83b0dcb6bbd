//! Finds the DNS names that stay ambiguous although each stack's own names come first.

use crate::routes::specs_after;
use crate::{Cluster, Finding, Findings, Plan, STACK_LABEL, Stack, listed};
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_cluster::one_off::is_one_off;
use shoal_raft_objects::network::PREDEFINED;
use std::collections::{BTreeMap, BTreeSet};

/// A service's short names on each of its networks.
struct Member<'a> {
    service: &'a str,
    stack: Option<&'a str>,
    networks: BTreeMap<&'a str, BTreeSet<String>>,
}

impl<'a> Member<'a> {
    fn of(spec: &'a ServiceSpec, cluster: &'a Cluster) -> Self {
        let container = spec.task_template.container_spec.as_ref();
        let hostname = container.map(|container| &container.hostname);
        let hostname = hostname.filter(|name| !name.is_empty() && !name.contains("{{"));
        let networks = spec.task_template.networks.iter().map(|attachment| {
            // A deployed service has the network's id, and a planned one its name.
            let known = cluster.networks.iter().find(|it| it.id == attachment.target);
            let names = attachment.aliases.iter().chain(hostname);
            (
                known.map_or(&attachment.target, |network| &network.name).as_str(),
                names.map(|name| name.to_lowercase()).collect(),
            )
        });
        Self {
            service: &spec.name,
            stack: spec.labels.get(STACK_LABEL).map(String::as_str),
            networks: networks.filter(|(name, _)| !PREDEFINED.contains(name)).collect(),
        }
    }

    fn has(&self, network: &str, name: &str) -> bool {
        self.networks
            .get(network)
            .is_some_and(|names| names.contains(name))
    }

    /// Lists the networks on which `client` finds this service by `name`.
    fn found_on(&self, client: &Member<'a>, name: &str) -> impl Iterator<Item = &'a str> {
        client
            .networks
            .keys()
            .copied()
            .filter(move |network| self.has(network, name))
    }

    fn is_in_stack_of(&self, other: &Member<'_>) -> bool {
        self.service == other.service || self.stack.is_some() && self.stack == other.stack
    }
}

/// Notes each name that is ambiguous for a service of `stack`, or that the plan makes ambiguous for another service.
pub(crate) fn check(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster) -> Findings {
    let specs = specs_after(plan, cluster)
        .into_values()
        .filter(|spec| !is_one_off(spec));
    let members = Vec::from_iter(specs.map(|spec| Member::of(spec, cluster)));
    let deployed = cluster.services_of(&stack.name);
    let before = Vec::from_iter(deployed.map(|service| Member::of(&service.spec, cluster)));
    let mut by_name: BTreeMap<&String, Vec<&Member<'_>>> = BTreeMap::new();
    for member in &members {
        for name in BTreeSet::from_iter(member.networks.values().flatten()) {
            by_name.entry(name).or_default().push(member);
        }
    }
    let is_own = |member: &Member<'_>| member.stack == Some(&stack.name);
    let mut findings = Findings::default();
    for (name, owners) in by_name.into_iter().filter(|(_, owners)| owners.len() > 1) {
        let mut added = BTreeSet::new();
        for owner in owners.iter().filter(|owner| is_own(owner)) {
            added.extend(owner.found_on(owner, name));
        }
        added.retain(|network| !before.iter().any(|old| old.has(network, name)));
        let is_affected = |client: &&Member<'_>| {
            is_own(client) || client.networks.keys().any(|network| added.contains(network))
        };
        let (mut clients, mut services, mut networks) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for client in members.iter().filter(is_affected) {
            for owner in wrong_matches(client, name, &owners) {
                clients.insert(client.service);
                services.insert(owner.service);
                networks.extend(owner.found_on(client, name));
            }
        }
        if let Some(example) = services.first() {
            let message = format!(
                "for {}, the name {name} can mean {} on {}: to reach a certain service, use its full name, such as {example}",
                listed(clients),
                listed(services.iter().copied()),
                listed(networks),
            );
            findings.notes.extend([Finding::new(&stack.name, message)]);
        }
    }
    findings
}

/// Returns the services that `client` finds by `name`, if it may have meant another: they belong to several stacks, or its own
/// stack has the name only on other networks.
fn wrong_matches<'m, 'a>(client: &Member<'a>, name: &str, owners: &[&'m Member<'a>]) -> Vec<&'m Member<'a>> {
    let is_found = |owner: &&Member<'a>| owner.found_on(client, name).next().is_some();
    let own = Vec::from_iter(
        owners
            .iter()
            .copied()
            .filter(|owner| owner.is_in_stack_of(client)),
    );
    // Within a stack, a service's short name needs no alias.
    let is_found_by_key = |owner: &&Member<'a>| {
        owner
            .stack
            .is_some_and(|stack| owner.service == format!("{stack}_{name}"))
            && owner
                .networks
                .keys()
                .any(|network| client.networks.contains_key(network))
    };
    if own.iter().any(|owner| is_found(owner) || is_found_by_key(owner)) {
        return Vec::new();
    }
    let found = Vec::from_iter(owners.iter().copied().filter(is_found));
    let is_ambiguous = found.iter().any(|owner| !owner.is_in_stack_of(found[0]));
    if is_ambiguous || !own.is_empty() {
        found
    } else {
        Vec::new()
    }
}
