//! A deploy of named services. Groups and project folders still follow from the whole file, but only the named services are written.

use crate::names::listed;
use crate::placement::shares_data;
use crate::stack::dependencies;
use crate::{Action, Cluster, Content, ContentKind, Finding, Findings, Plan, Service, Stack};
use shoal_api_types::labels::{STACK_DATA_NODE, ServiceOptions, http_secrets};
use shoal_api_types::swarm::{self as api, ServiceSpec};
use std::collections::BTreeSet;

/// Fails if the file lacks one of `keys`.
pub fn select(stack: &mut Stack, keys: Vec<String>) -> Result<(), String> {
    let all = || stack.services.iter().map(|service| service.key.as_str());
    if let Some(key) = keys.iter().find(|key| all().all(|known| known != *key)) {
        return Err(format!(
            "no such service: {key}. The selected profiles of stack {} have {}; --profile selects another",
            stack.name,
            listed(all())
        ));
    }
    // A service's pre_start steps are part of it.
    let steps = |key| {
        let jobs = (0..).map(move |index| crate::translate::job_key(key, index));
        jobs.take_while(|job| all().any(|known| known == job))
    };
    let steps: Vec<String> = keys.iter().map(String::as_str).flat_map(steps).collect();
    stack.target.only = [keys, steps].concat();
    Ok(())
}

/// The services whose builds the deploy needs, with those that these builds name as contexts.
pub fn needed_builds(stack: &Stack) -> Vec<&Service> {
    let direct = stack
        .services
        .iter()
        .filter(|service| needs_build(stack, service));
    let mut pending: Vec<&str> = direct.map(|service| service.key.as_str()).collect();
    let mut needed = BTreeSet::new();
    while let Some(key) = pending.pop() {
        let service = stack.services.iter().find(|service| service.key == key);
        if needed.insert(key)
            && let Some(build) = service.and_then(|service| service.build.as_ref())
        {
            pending.extend(build.service_contexts().map(|(_, other)| other));
        }
    }
    let built = stack.services.iter().filter(|service| service.build.is_some());
    built.filter(|service| needed.contains(&*service.key)).collect()
}

/// Whether the deploy needs this service's build: for itself, or for a named service that uses its image.
fn needs_build(stack: &Stack, service: &Service) -> bool {
    let tags = service.build.iter().flat_map(|build| &build.tags);
    let names: Vec<&str> = tags.map(String::as_str).chain([service.image()]).collect();
    let is_built = |user: &Service| {
        let wanted = user.image().trim_end_matches(":latest");
        user.build.is_none()
            && names
                .iter()
                .any(|name| name.trim_end_matches(":latest") == wanted)
    };
    stack.target.includes(service) || stack.selected().any(is_built)
}

/// Drops the notes on services that are not deployed now.
pub fn drop_other_notes(stack: &Stack, findings: &mut Findings) {
    for other in stack
        .services
        .iter()
        .filter(|other| !stack.target.includes(other))
    {
        let (own, below) = (
            format!("services.{}", other.key),
            format!("services.{}.", other.key),
        );
        findings
            .notes
            .retain(|note| note.key != own && note.key != other.spec.name && !note.key.starts_with(&below));
    }
}

/// Keeps the networks, secrets and configs that the named services use.
pub fn narrow(stack: &mut Stack, cluster: &Cluster) -> Findings {
    let mut findings = Findings::default();
    if stack.target.only.is_empty() {
        return findings;
    }
    let named: Vec<ServiceSpec> = stack.selected().map(|service| service.spec.clone()).collect();
    stack.networks.retain(|network| {
        let mut used = named.iter().flat_map(|spec| &spec.task_template.networks);
        used.any(|used| used.target == network.request.name)
    });
    stack
        .contents
        .retain(|content| named.iter().any(|spec| uses(spec, content)));
    let others = others(stack, cluster);
    for content in stack.contents.iter_mut().filter(|content| !content.external) {
        // The daemon would pass a new version on to all its users.
        let users = others.iter().filter(|other| uses(&other.spec, content));
        let users = listed(users.map(|other| other.spec.name.as_str()));
        if !users.is_empty() && cluster.content(content.kind, content.name()).is_some() {
            content.external = true;
            let message = format!(
                "keeps its deployed content, because services that you did not name use it ({users}): if you have changed it, name them too"
            );
            findings.notes.insert(Finding::new(&content.path, message));
        }
    }
    findings
}

fn uses(spec: &ServiceSpec, content: &Content) -> bool {
    (content.kind == ContentKind::Secret && http_secrets(&spec.labels).any(|name| name == content.name()))
        || version_in(spec, content.kind, content.name()).is_some()
}

/// The id by which `spec` refers to a secret or config.
fn version_in<'a>(spec: &'a ServiceSpec, kind: ContentKind, name: &str) -> Option<&'a String> {
    let own = spec.task_template.container_spec.as_ref()?;
    match kind {
        ContentKind::Secret => Some(&own.secrets.iter().find(|it| it.secret_name == name)?.secret_id),
        ContentKind::Config => Some(&own.configs.iter().find(|it| it.config_name == name)?.config_id),
    }
}

/// The deployed version of a secret or config that `others` use too. After a return or a rollback, it is not the newest.
pub(crate) fn kept_version<'a>(
    kind: ContentKind,
    name: &str,
    deployed: Option<&'a api::Service>,
    others: &[&'a api::Service],
) -> Option<&'a String> {
    let version = |service: &'a api::Service| version_in(&service.spec, kind, name);
    let shared = others.iter().copied().find_map(version)?;
    deployed.and_then(version).or(Some(shared))
}

/// The deployed services that a deploy of named ones leaves alone.
pub(crate) fn others<'a>(stack: &Stack, cluster: &'a Cluster) -> Vec<&'a api::Service> {
    let is_named = |name: &str| {
        stack
            .selected()
            .any(|own| own.spec.name.eq_ignore_ascii_case(name))
    };
    let deployed = cluster.services_of(&stack.name);
    deployed
        .filter(|old| !stack.target.only.is_empty() && !is_named(&old.spec.name))
        .collect()
}

/// What the named services need of the others.
pub(crate) fn check(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster) -> Findings {
    let mut findings = Findings::default();
    if stack.target.only.is_empty() {
        return findings;
    }
    let others = others(stack, cluster);
    let in_file = |name: &str| stack.services.iter().find(|service| service.spec.name == name);
    let group = |spec: &ServiceSpec| ServiceOptions::of(&spec.labels).group.map(str::to_owned);
    for step in plan.steps.iter().filter(|step| step.action != Action::Keep) {
        let finding = |key: &str, message: String| {
            Finding::new(format!("services.{}.{key}", step.service.key), message)
        };
        let needed = dependencies(&step.spec);
        let needed = needed.iter().filter_map(|name| in_file(name));
        for needed in needed.filter(|needed| !stack.target.includes(needed)) {
            let key = &needed.key;
            let (list, message) = match cluster.service(&needed.spec.name) {
                None => (
                    &mut findings.refusals,
                    format!("{key} is not deployed: name it too"),
                ),
                Some(old) if old.stopped => (
                    &mut findings.refusals,
                    format!(
                        "{key} is stopped: name it too, or run `shoal service start {}`",
                        old.spec.name
                    ),
                ),
                Some(old) if crate::jobs::runs_once(&old.spec) && step.action != Action::Update => (
                    &mut findings.notes,
                    format!("the job {key} does not run again unless you name it too"),
                ),
                Some(_) => continue,
            };
            list.insert(finding("depends_on", message));
        }
        for other in &others {
            let theirs = group(&other.spec);
            if theirs.is_some() && theirs != group(&step.spec) && shares_data(&step.spec, &other.spec) {
                let remedy = match in_file(&other.spec.name) {
                    Some(service) => format!("name {} too", service.key),
                    None => "deploy the whole stack with --prune".into(),
                };
                let message = format!(
                    "shares data with {}, and their group changes: {remedy}",
                    other.spec.name
                );
                findings.refusals.insert(finding("volumes", message));
            }
        }
    }
    let wanted = stack.target.data_node.as_ref();
    let mut remembered = others
        .iter()
        .filter_map(|old| old.spec.labels.get(STACK_DATA_NODE));
    if let Some(node) = remembered.find(|node| wanted.is_some_and(|wanted| wanted != *node)) {
        let message = format!("the stack's other services have {node}: deploy the whole stack to change it");
        findings.refusals.insert(Finding::new("--data-node", message));
    }
    findings
}
