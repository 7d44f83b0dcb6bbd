//! The writes that turn the deployed stack into the translated one, and the conflicts that would stop them halfway.

use crate::diff::{self, Change, PORTS, TEMPLATE};
use crate::stack::{IMAGE_LABEL, dependencies};
use shoal_node_core_schedule::cron;
use crate::{Cluster, ContentKind, Finding, Findings, Network, STACK_LABEL, Service, Stack, revision};
use shoal_api_types::swarm::{self as api, ServiceSpec};
use shoal_node_core_cluster::validate;
use shoal_node_core_host::volume_options;
use std::collections::BTreeMap;

pub struct Plan<'a> {
    /// One for each service, in the order in which to write them.
    pub steps: Vec<Step<'a>>,
    /// Services of the stack that the file lacks, if they are to be removed.
    pub pruned: Vec<&'a api::Service>,
    pub findings: Findings,
}

pub struct Step<'a> {
    pub service: &'a Service,
    pub deployed: Option<&'a api::Service>,
    pub spec: ServiceSpec,
    pub changes: Vec<Change>,
    pub action: Action,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Keep,
    Create,
    /// Running tasks stay.
    Update,
    /// Tasks on nodes that the placement now excludes are replaced.
    Relocate,
    Restart,
    RunAgain,
    /// The spec is deployed already, but its update has paused or its tasks have failed for good.
    Retry,
}

/// `tasks` are those of the stack's present specs. A secret or config that `cluster` lacks counts as a new version.
pub fn plan<'a>(stack: &'a Stack, cluster: &'a Cluster, tasks: &[api::Task], prune: bool) -> Plan<'a> {
    let mut plan = Plan {
        steps: stack.services.iter().map(|service| step(service, cluster, tasks)).collect(),
        pruned: Vec::new(),
        findings: Findings::default(),
    };
    for deployed in cluster.services_of(&stack.name) {
        let name = &deployed.spec.name;
        match stack.services.iter().any(|service| service.spec.name.eq_ignore_ascii_case(name)) {
            true => {}
            false if prune => plan.pruned.push(deployed),
            false => plan.findings.notes.extend([Finding::new(name, "is not in the file: --prune removes it")]),
        }
    }
    revision::assign(&mut plan.steps, &cluster.services_of(&stack.name).collect::<Vec<_>>());
    let mut refusals = port_conflicts(&plan, cluster);
    refusals.extend(plan.steps.iter().filter_map(service_conflict));
    refusals.extend(stack.networks.iter().filter_map(|network| Some(Finding::new(&network.path, network_conflict(network, cluster)?))));
    for service in &stack.services {
let exists = |name: &String| stack.services.iter().any(|other| other.spec.name == *name) || (!prune && cluster.service(name).is_some());
for name in dependencies(&service.spec).iter().filter(|name| !exists(name)) {
refusals.push(Finding::new(format!("services.{}.deploy.labels", service.key), format!("shoal.depends-on waits for {name}, which the stack lacks")));
}}
for content in &stack.contents {
        let (kind, name) = (content.kind, content.name());
        let message = match cluster.content(kind, name) {
            None if content.external => format!("the external {kind} does not exist: run `shoal {kind} create {name} FILE`"),
            Some(found) if !content.external && found.spec.annotations.labels.get(STACK_LABEL) != Some(&stack.name) => {
                format!("the {kind} {name} exists outside this stack: set external: true, or another name")
            }
            _ => continue,
        };
        refusals.push(Finding::new(&content.path, message));
    }
    plan.findings.refusals.extend(refusals);
    plan
}

fn step<'a>(service: &'a Service, cluster: &'a Cluster, tasks: &[api::Task]) -> Step<'a> {
    let mut spec = with_ids(service, cluster);
    let deployed = cluster.service(&spec.name);
    let Some(old) = deployed else {
        return Step { service, deployed, spec, changes: Vec::new(), action: Action::Create };
    };
    carry_over(service, &old.spec, &mut spec);
    let changes = diff::changes(&old.spec, &spec, cluster);
    let count = |prefix| changes.iter().filter(|change| change.field.starts_with(prefix)).count();
    // The daemon would replace tasks for another spelling of the same.
    if count(TEMPLATE) == 0 {
        spec.task_template.clone_from(&old.spec.task_template);
    }
    if count("EndpointSpec.") == 0 {
        spec.endpoint_spec.clone_from(&old.spec.endpoint_spec);
    }
    let exhausted = crate::replicas::is_exhausted(old, tasks);
    let paused = crate::replicas::is_paused(old);
    if exhausted && !paused && !cron::is_scheduled(&spec) {
        spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
    }
    let action = match (changes.len(), count(TEMPLATE) + count(PORTS)) {
        (0, _) if exhausted || paused => Action::Retry,
        (0, _) => Action::Keep,
        _ if cron::is_scheduled(&spec) => Action::Update,
        _ if spec.mode.is_job() && (exhausted || count(TEMPLATE) + count("Mode.") > 0) => Action::RunAgain,
        _ if exhausted => Action::Restart,
        (_, 0) => Action::Update,
        (_, all) if all == count("TaskTemplate.Placement.") => Action::Relocate,
        _ => Action::Restart,
    };
    if changes.is_empty() {
        spec.labels.clone_from(&old.spec.labels);
    }
    Step { service, deployed, spec, changes, action }
}

fn with_ids(service: &Service, cluster: &Cluster) -> ServiceSpec {
    let mut spec = service.spec.clone();
    let container = spec.task_template.container_spec.get_or_insert_default();
    if let Some(image) = &service.exact_image {
        container.image.clone_from(image);
    }
    let secrets = container.secrets.iter_mut().map(|secret| (ContentKind::Secret, &mut secret.secret_id));
    let configs = container.configs.iter_mut().map(|config| (ContentKind::Config, &mut config.config_id));
    for (kind, id) in secrets.chain(configs) {
        if let Some(found) = cluster.content(kind, id) {
            id.clone_from(&found.id);
        }
    }
    spec
}

/// Keeps what the file does not decide: the count of forced updates, and what an unchanged image name was resolved to.
fn carry_over(service: &Service, old: &ServiceSpec, new: &mut ServiceSpec) {
    let task = &mut new.task_template;
    task.force_update = old.task_template.force_update;
    let running = shoal_raft_objects::image_of(&old.task_template);
    let image = &mut task.container_spec.get_or_insert_default().image;
    // `service update --image` changes the image and leaves the label.
    let same_name = old.labels.get(IMAGE_LABEL) == new.labels.get(IMAGE_LABEL) && (running.starts_with("sha256:") || familiar(running) == familiar(image));
    if same_name && service.exact_image.is_none() && !image.contains('@') {
        running.clone_into(image);
    }
    // `docker stack deploy` stores the image's platforms with its digest.
    let platforms = &mut task.placement.get_or_insert_default().platforms;
    if image == running && running.contains('@') && platforms.is_empty() && let Some(placement) = &old.task_template.placement {
        platforms.clone_from(&placement.platforms);
    }
}

/// Without the digest and Docker Hub's prefixes.
fn familiar(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    name.trim_start_matches("docker.io/").trim_start_matches("library/")
}

fn service_conflict(step: &Step<'_>) -> Option<Finding> {
    let (deployed, name) = (step.deployed?, &step.spec.name);
    let old = &deployed.spec;
    let stored = shoal_raft_objects::Service { spec: old.clone(), ..Default::default() };
    let (key, message) = if old.labels.get(STACK_LABEL) != step.spec.labels.get(STACK_LABEL) {
        ("", format!("the service {name} exists outside this stack: remove it, or rename this one"))
    } else if let Err(why) = validate::change(&stored, &step.spec) {
        (".deploy.mode", format!("{why}: run `shoal service rm {name}` first"))
    } else {
        let goes_back = |mount| deployed.previous_spec.as_ref().is_some_and(|previous| volume_options::uses(&previous.task_template, mount));
        let change = volume_options::changes(old, &step.spec).find(|change| change.conflicts() && !goes_back(change.new))?;
        (".volumes", format!("{change}, but a volume keeps its options: give it a new name"))
    };
    Some(Finding::new(format!("services.{}{key}", step.service.key), message))
}

fn network_conflict(network: &Network, cluster: &Cluster) -> Option<String> {
    let (wanted, name) = (&network.request, &network.request.name);
    let Some(found) = cluster.network(name) else {
        return network.external.then(|| format!("the external network does not exist: run `shoal network create -d overlay {name}`"));
    };
    if found.scope != "swarm" {
        return Some(format!("{name} exists as a network of this node alone: remove it (`docker compose down`), or use another name"));
    }
    let mut pools = wanted.ipam.iter().flat_map(|ipam| ipam.config.iter());
    let differences = [
        ("driver", wanted.driver != found.driver),
        ("internal", wanted.internal != found.internal),
        ("attachable", wanted.attachable && !found.attachable),
        ("enable_ipv6", wanted.enable_ipv6.is_some_and(|on| on != found.enable_ipv6)),
        ("driver_opts", wanted.options.iter().any(|(key, value)| found.options.get(key) != Some(value))),
        ("labels", wanted.labels.iter().any(|(key, value)| key != STACK_LABEL && found.labels.get(key) != Some(value))),
        ("ipam", pools.any(|pool| !found.ipam.config.iter().any(|has| has.subnet == pool.subnet))),
    ];
    let (key, _) = differences.into_iter().find(|(_, differs)| *differs && !network.external)?;
    Some(format!("{key} differs from the existing network {name}, which cannot change: give it a new name"))
}

/// Follows the order of the writes. Only ports in host mode can have several owners.
fn port_conflicts(plan: &Plan<'_>, cluster: &Cluster) -> Vec<Finding> {
    let mut owners: BTreeMap<(u16, &str), BTreeMap<&str, bool>> = BTreeMap::new();
    for service in cluster.services.iter().filter(|service| !plan.pruned.iter().any(|pruned| pruned.id == service.id)) {
        for port in &service.endpoint.ports {
            owners.entry((port.published_port, &port.protocol)).or_default().insert(&service.spec.name, port.publish_mode == "host");
        }
    }
    let mut conflicts = Vec::new();
    for step in plan.steps.iter().filter(|step| step.action != Action::Keep) {
        for names in owners.values_mut() {
            names.remove(step.spec.name.as_str());
        }
        let ports = step.spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
        for port in ports.filter(|port| port.published_port != 0) {
            let (number, on_host) = (port.published_port, port.publish_mode == "host");
            let names = owners.entry((number, &port.protocol)).or_default();
            if let Some((owner, _)) = names.iter().find(|(_, also_on_host)| !(on_host && **also_on_host)) {
                let message = format!("the service {owner} publishes {number}/{}: free the port first, or choose another", port.protocol);
                conflicts.push(Finding::new(format!("services.{}.ports", step.service.key), message));
            }
            names.insert(&step.spec.name, on_host);
        }
    }
    conflicts
}
