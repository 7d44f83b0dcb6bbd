//! The writes that turn the deployed stack into the translated one.

use crate::diff::{self, Change, PORTS, TEMPLATE};
use crate::stack::{IMAGE_LABEL, dependencies};
use crate::{Cluster, ContentKind, Finding, Findings, Service, Stack, conflicts, revision};
use shoal_api_types::swarm::{self as api, ServiceSpec};
use shoal_node_core_schedule::cron;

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
        steps: stack
            .services
            .iter()
            .map(|service| step(service, cluster, tasks))
            .collect(),
        pruned: Vec::new(),
        findings: Findings::default(),
    };
    for deployed in cluster.services_of(&stack.name) {
        let name = &deployed.spec.name;
        match stack
            .services
            .iter()
            .any(|service| service.spec.name.eq_ignore_ascii_case(name))
        {
            true => {}
            false if prune => plan.pruned.push(deployed),
            false => plan
                .findings
                .notes
                .extend([Finding::new(name, "is not in the file: --prune removes it")]),
        }
    }
    repeat_jobs(&mut plan.steps);
    revision::assign(
        &mut plan.steps,
        &cluster.services_of(&stack.name).collect::<Vec<_>>(),
        tasks,
    );
    let refusals = conflicts::find(stack, &plan, cluster, tasks);
    plan.findings.refusals.extend(refusals);
    plan
}

fn step<'a>(service: &'a Service, cluster: &'a Cluster, tasks: &[api::Task]) -> Step<'a> {
    let mut spec = with_ids(service, cluster);
    let deployed = cluster.service(&spec.name);
    let Some(old) = deployed else {
        return Step {
            service,
            deployed,
            spec,
            changes: Vec::new(),
            action: Action::Create,
        };
    };
    carry_over(service, &old.spec, &mut spec);
    let changes = diff::changes(&old.spec, &spec, cluster);
    let count = |prefix| {
        changes
            .iter()
            .filter(|change| change.field.starts_with(prefix))
            .count()
    };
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
    Step {
        service,
        deployed,
        spec,
        changes,
        action,
    }
}

fn with_ids(service: &Service, cluster: &Cluster) -> ServiceSpec {
    let mut spec = service.spec.clone();
    let container = spec.task_template.container_spec.get_or_insert_default();
    if let Some(image) = &service.exact_image {
        container.image.clone_from(image);
    }
    let secrets = container
        .secrets
        .iter_mut()
        .map(|secret| (ContentKind::Secret, &mut secret.secret_id));
    let configs = container
        .configs
        .iter_mut()
        .map(|config| (ContentKind::Config, &mut config.config_id));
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
    let same_name = old.labels.get(IMAGE_LABEL) == new.labels.get(IMAGE_LABEL)
        && (running.starts_with("sha256:") || familiar(running) == familiar(image));
    if same_name && service.exact_image.is_none() && !image.contains('@') {
        running.clone_into(image);
    }
    // `docker stack deploy` stores the image's platforms with its digest.
    let platforms = &mut task.placement.get_or_insert_default().platforms;
    if image == running
        && running.contains('@')
        && platforms.is_empty()
        && let Some(placement) = &old.task_template.placement
    {
        platforms.clone_from(&placement.platforms);
    }
}

/// Without the digest and Docker Hub's prefixes.
fn familiar(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    name.trim_start_matches("docker.io/")
        .trim_start_matches("library/")
}

/// A migration must run again for a database that is new or has another volume.
fn repeat_jobs(steps: &mut [Step<'_>]) {
    let is_fresh = |step: &&Step<'_>| {
        step.action == Action::Create
            || step
                .changes
                .iter()
                .any(|change| change.field.ends_with(".Source"))
    };
    let fresh: Vec<String> = steps
        .iter()
        .filter(is_fresh)
        .map(|step| step.spec.name.clone())
        .collect();
    for step in steps
        .iter_mut()
        .filter(|step| matches!(step.action, Action::Keep | Action::Update))
    {
        let spec = &mut step.spec;
        if spec.mode.is_job()
            && !cron::is_scheduled(spec)
            && dependencies(spec).iter().any(|name| fresh.contains(name))
        {
            spec.task_template.force_update = spec.task_template.force_update.wrapping_add(1);
            step.action = Action::RunAgain;
        }
    }
}
