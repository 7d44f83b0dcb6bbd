//! The writes that turn the deployed stack into the translated one.

use crate::diff::{self, Change, PORTS, TEMPLATE};
use crate::handover::{self, Handover};
use crate::stack::IMAGE_LABEL;
use crate::{
    Cluster, ContentKind, Finding, Findings, Service, Stack, conflicts, jobs, order, placement, revision,
    selection, succession,
};
use shoal_api_types::labels::{VOLUME_LEAVE, http_needs_new_task};
use shoal_api_types::swarm::{self as api, ServiceSpec};
use shoal_node_core_cluster::data::protection;
use shoal_node_core_cluster::node_loss::Policy;
use shoal_node_core_cluster::port_options;
use shoal_node_core_host::granted_folders;
use shoal_node_core_schedule::cron;

pub struct Plan<'a> {
    /// One for each selected service, in the order in which to write them.
    pub steps: Vec<Step<'a>>,
    /// Services of the stack that the file lacks, if they are to be removed.
    pub pruned: Vec<&'a api::Service>,
    pub findings: Findings,
    /// The ports and routes that it leaves with their owners.
    pub handovers: Vec<Handover>,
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
    make(stack, cluster, tasks, prune, false)
}

/// The same, except that no published port or route changes its owner yet. [`plan`] follows once these services are ready.
pub fn plan_before_handover<'a>(
    stack: &'a Stack,
    cluster: &'a Cluster,
    tasks: &[api::Task],
    prune: bool,
) -> Plan<'a> {
    make(stack, cluster, tasks, prune, true)
}

/// A `pre_start` step is a part of its service, so it leaves with its lines in the file.
fn is_step_of(job: &api::Service, stack: &Stack) -> bool {
    let owner = job.spec.labels.get(shoal_api_types::labels::PRE_START);
    stack
        .services
        .iter()
        .any(|service| owner == Some(&service.spec.name))
}

fn make<'a>(
    stack: &'a Stack,
    cluster: &'a Cluster,
    tasks: &[api::Task],
    prune: bool,
    postpones: bool,
) -> Plan<'a> {
    let others = selection::others(stack, cluster);
    let mut specs: Vec<_> = stack
        .services
        .iter()
        .map(|service| with_ids(service, cluster, &others))
        .collect();
    let mut findings = placement::apply(stack, cluster, tasks, &mut specs);
    let mut services: Vec<_> = stack.services.iter().zip(specs).collect();
    services.retain(|(service, _)| stack.target.includes(service));
    // Before the order is chosen, which depends on the ports.
    let handovers = match postpones {
        true => handover::postpone(stack, cluster, &mut services),
        false => Vec::new(),
    };
    for (service, spec) in &mut services {
        let old = cluster.service(&spec.name).map(|old| {
            let was_rolled_back = crate::replicas::update_state(old).starts_with("rollback");
            protection::with_declared(&old.spec, old.previous_spec.as_ref(), was_rolled_back)
        });
        order::apply(stack, service, old.as_ref(), spec);
        findings.notes.extend(order::note(stack, service, spec));
        let login = old
            .as_ref()
            .and_then(|old| crate::namesake::login_note(old, spec));
        findings.notes.extend(login);
        match protection::deploy(old.as_ref(), spec) {
            Ok(kept) => findings
                .notes
                .extend(kept.map(|note| Finding::new(&spec.name, note))),
            Err(why) => findings.refusals.extend([Finding::new(&spec.name, why)]),
        }
    }
    selection::drop_other_notes(stack, &mut findings);
    let mut plan = Plan {
        handovers,
        steps: services
            .into_iter()
            .map(|(service, spec)| step(service, spec, cluster, tasks))
            .collect(),
        pruned: Vec::new(),
        findings,
    };
    for deployed in cluster
        .services_of(&stack.name)
        .filter(|_| stack.target.only.is_empty())
    {
        let name = &deployed.spec.name;
        match stack
            .services
            .iter()
            .any(|service| service.spec.name.eq_ignore_ascii_case(name))
        {
            true => {}
            false
                if plan
                    .handovers
                    .iter()
                    .any(|it| matches!(it, Handover::Port { from, .. } if from == name)) => {}
            false if prune || is_step_of(deployed, stack) => plan.pruned.push(deployed),
            false => plan
                .findings
                .notes
                .extend([Finding::new(name, "is not in the file: --prune removes it")]),
        }
    }
    jobs::repeat(&mut plan.steps);
    for step in plan.steps.iter_mut().filter(|step| step.action != Action::Keep) {
        shoal_node_core_host::data::confirm(&mut step.spec.labels, &stack.target.leave_data);
    }
    revision::assign(
        &mut plan.steps,
        &cluster.services_of(&stack.name).collect::<Vec<_>>(),
        tasks,
    );
    plan.mark_interim();
    succession::order(&mut plan.steps, |step| (step.deployed, &step.spec));
    let refusals = conflicts::find(stack, &plan, cluster);
    plan.findings.refusals.extend(refusals);
    for found in [
        crate::routes::check(stack, &plan, cluster),
        crate::name_clashes::check(stack, &plan, cluster),
        crate::subnets::check(stack, &plan, cluster, tasks),
        crate::traefik_ports::check(&plan),
        selection::check(stack, &plan, cluster),
    ] {
        plan.findings.refusals.extend(found.refusals);
        plan.findings.notes.extend(found.notes);
    }
    plan
}

fn rebinds_ports(spec: &ServiceSpec, old: &ServiceSpec) -> bool {
    let mut endpoint = spec.endpoint_spec.iter();
    endpoint.any(|own| port_options::needs_new_task(&own.ports, &spec.labels, &old.labels))
}

fn step<'a>(
    service: &'a Service,
    mut spec: ServiceSpec,
    cluster: &'a Cluster,
    tasks: &[api::Task],
) -> Step<'a> {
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
    crate::project_files::takeover::settle(&mut spec, old, cluster, tasks);
    crate::first_run::carry_over(&old.spec, &mut spec, cluster);
    let (mut changes, policy) = {
        let stored = protection::as_stored(Some(&old.spec), &spec);
        (diff::changes(&old.spec, &stored, cluster), Policy::of(&stored))
    };
    // The confirmation of an earlier deploy ends with the next real change.
    changes.retain(|change| !change.field.ends_with(VOLUME_LEAVE) || spec.labels.contains_key(VOLUME_LEAVE));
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
    let ports = if handover::is_under_way(&old.spec) {
        0
    } else {
        count(PORTS)
    };
    let action = match (changes.len(), count(TEMPLATE) + ports) {
        (0, _) if exhausted || paused => Action::Retry,
        (0, _) => Action::Keep,
        _ if cron::is_scheduled(&spec) => Action::Update,
        _ if spec.mode.is_job() && (exhausted || count(TEMPLATE) + count("Mode.") > 0) => Action::RunAgain,
        _ if exhausted || http_needs_new_task(&spec.labels, &old.spec.labels) => Action::Restart,
        _ if !spec.mode.is_job() && policy.needs_new_task(Policy::of(&old.spec)) => Action::Restart,
        _ if !spec.mode.is_job() && rebinds_ports(&spec, &old.spec) => Action::Restart,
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

/// `others` are the services that the deploy leaves alone.
fn with_ids(service: &Service, cluster: &Cluster, others: &[&api::Service]) -> ServiceSpec {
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
        let kept = selection::kept_version(kind, id, cluster.service(&service.spec.name), others);
        if let Some(found) = kept.or_else(|| Some(&cluster.content(kind, id)?.id)) {
            id.clone_from(found);
        }
    }
    spec
}

/// Keeps what the file does not decide: the count of forced updates, which binds are a deployer's, and what an unchanged
/// image name was resolved to.
fn carry_over(service: &Service, old: &ServiceSpec, new: &mut ServiceSpec) {
    let task = &mut new.task_template;
    task.force_update = old.task_template.force_update;
    let stored = old.task_template.container_spec.as_ref();
    granted_folders::list(task.container_spec.get_or_insert_default(), stored, |_| false);
    if let Some((container, stored)) = task.container_spec.as_mut().zip(stored) {
        crate::project_files::keep_owners(&old.name, container, stored);
    }
    // Earlier releases asked the node to create a missing source, which it now does unasked.
    for mount in &mut task.container_spec.get_or_insert_default().mounts {
        let mut had = old
            .task_template
            .mounts()
            .filter(|had| had.source == mount.source && had.target == mount.target);
        if had.any(|had| {
            had.bind_options
                .as_ref()
                .is_some_and(|options| options.create_mountpoint)
        }) {
            mount.bind_options.get_or_insert_default().create_mountpoint = true;
        }
    }
    let running = shoal_raft_objects::image_of(&old.task_template);
    let image = &mut task.container_spec.get_or_insert_default().image;
    // `service update --image` changes the image and leaves the label.
    let same_name = old.labels.get(IMAGE_LABEL) == new.labels.get(IMAGE_LABEL)
        && crate::images::may_stand_for(running, image);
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
