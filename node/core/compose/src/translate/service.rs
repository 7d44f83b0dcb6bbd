//! One service: its parts put together, its dependencies, and the checks that the daemon will repeat.

use super::{
    Project, build, container, contents, deploy, mounts, networks, run_options, shared_network, typed,
    unless_empty,
};
use crate::reader::Entry;
use crate::stack::IMAGE_LABEL;
use crate::{Content, Service};
use serde_json::json;
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{ServiceSpec, TaskSpec};
use shoal_node_core_cluster::data::protection;
use shoal_node_core_cluster::{defaults, http, validate};
use shoal_node_core_host::{labels, task};
use shoal_node_core_schedule::{cron, depends};
use std::collections::BTreeSet;

pub(super) const NO_MODELS: &str = "there is no model runner: run the model's server as a service";
pub(super) const UNRESOLVED: &str = "Compose resolves this key: deploy the output of `docker compose config`";
const COMPLETED: &str = "service_completed_successfully";

#[rustfmt::skip]
const REFUSED: &[(&str, &str)] = &[
    ("annotations", "tasks have no annotations: use labels"),
    ("blkio_config.weight_device", "tasks have no weights by device: use blkio_config.weight"),
    ("cpu_count cpu_percent", "is for Windows containers: use cpus"),
    ("cpu_rt_period cpu_rt_runtime", "tasks get no real-time budget: use cpuset or cpu_shares"),
    ("credential_spec", "is for Windows containers: use secrets"),
    ("env_file extends", UNRESOLVED),
    ("external_links", "tasks cannot link to containers: attach both to an external overlay network"),
    ("mac_address", networks::NO_FIXED_ADDRESS),
    ("models", NO_MODELS),
    ("mounts", "stacks do not read this key: use the long syntax of volumes"),
    ("provider", "providers run only under Compose: create the resource first and pass its address in environment"),
    ("storage_opt", "tasks have no storage options: use a volume, or a tmpfs with a size"),
    ("use_api_socket", "would copy this client's logins to the nodes: bind /var/run/docker.sock in volumes"),
    ("volumes_from", "the other container may be on another node: mount a named volume in both services"),
];

pub(super) fn translate(
    project: &Project<'_>,
    key: &str,
    entry: &Entry<'_>,
    shipped: &mut Vec<Content>,
) -> Service {
    for (keys, message) in REFUSED {
        entry.refuse_keys(keys, message);
    }
    entry.skip_keys("develop", "it is for `docker compose watch`");
    entry.skip_keys("attach", "it is for `docker compose up`");
    // Compose has applied these.
    entry
        .set_keys("profiles label_file")
        .for_each(|applied| applied.accept());

    let build = build::translate(project, entry);
    let image = entry.get("image").text().map(str::to_owned).unwrap_or_else(|| {
        if build.is_none() {
            entry.get("image").refuse("is missing: set image or build");
        }
        format!("{}-{key}", project.name).to_lowercase()
    });
    let mut spec = deploy::translate(project, key, entry);
    let mut container = container::translate(project, entry, &image);
    let mut options = run_options::translate(project, entry, &mut container);
    super::ports::translate(project, entry, &mut spec, &mut options);
    networks::add_labels(project, entry, &mut spec, &mut container);
    options.add_to(&mut container.labels);
    super::hooks::translate(entry, &mut container);
    contents::attach_declared(project, entry, &mut container);
    mounts::translate(project, entry, &spec, &mut container, shipped);
    let logging = entry.get("logging");
    let driver = unless_empty(
        json!({"Name": logging.get("driver").text(), "Options": logging.get("options").pairs()}),
    );
    spec.task_template.log_driver = typed(&logging, driver);
    spec.task_template.networks = networks::attachments(project, key, entry);
    spec.task_template.container_spec = Some(container);
    spec.labels.insert(IMAGE_LABEL.into(), image);
    add_dependencies(project, entry, &mut spec);
    super::routes::name_objects(project, &mut spec);
    defaults::complete(&mut spec);
    check(entry, &spec);
    super::guards::check(project, entry, &spec);
    super::engine_checks::apply(project, entry, &spec);
    Service {
        key: key.into(),
        spec,
        build,
        always_pull: always_pulls(entry),
        exact_image: None,
        has_update_order: !entry.value["deploy"]["update_config"]["order"].is_null(),
        keeps_failure: matches!(
            entry.value["deploy"]["update_config"]["failure_action"].as_str(),
            Some("pause" | "continue")
        ),
        has_rollback_order: !entry.value["deploy"]["rollback_config"]["order"].is_null(),
    }
}

pub(super) fn awaited<'a>(services: &[(&'a str, Entry<'a>)]) -> BTreeSet<&'a str> {
    let all = services
        .iter()
        .flat_map(|(_, service)| service.get("depends_on").entries());
    all.filter(|(_, dependency)| dependency.value["condition"] == COMPLETED)
        .map(|(name, _)| name)
        .collect()
}

fn add_dependencies(project: &Project<'_>, entry: &Entry<'_>, spec: &mut ServiceSpec) {
    let mut all: Vec<String> = spec
        .labels
        .remove(depends::LABEL)
        .iter()
        .flat_map(|label| label.split(','))
        .map(|item| {
            let key = item.trim().split(':').next().unwrap_or_default();
            item.replacen(key, &super::short_name(project.name, key), 1)
        })
        .collect();
    let owner = shared_network::owner(project, entry);
    for (name, dependency) in entry.get("depends_on").entries() {
        let its_owner = shared_network::owner(project, &project.service(name));
        if its_owner.is_some_and(|key| project.service(key).path == entry.path) {
            dependency.accept();
            dependency
                .note("has no effect: that service uses the network of this one, and so starts after it");
            continue;
        }
        let condition =
            match dependency
                .get("condition")
                .one_of(&["service_started", "service_healthy", COMPLETED])
            {
                Some("service_healthy") => "healthy",
                Some(COMPLETED) => "completed",
                _ => "started",
            };
        // Compose sets it for each link.
        if dependency.get("restart").is_true() && !entry.get("links").is_set() && owner != Some(name) {
            dependency.skip_keys("restart", "a service is restarted only if it changes itself");
        }
        let optional = dependency.get("required").flag() == Some(false);
        if project.service(name).is_set() {
            if project.service(name).value["deploy"]["labels"]
                .get(cron::LABEL)
                .is_some()
            {
                dependency.note("waits for a run of the scheduled job: `shoal service run` starts one");
            }
            if optional {
                dependency.skip_keys("required", "a dependency that is deployed is waited for");
            }
            // A file that is also meant for `docker stack deploy` has the label too.
            let short = super::short_name(project.name, name);
            if !all
                .iter()
                .any(|item| item.trim().split(':').next() == Some(&short))
            {
                all.push(format!("{short}:{condition}"));
            }
        } else if !optional {
            dependency.refuse("no such service: enable its profile, or set required: false");
        }
    }
    // Compose adds this dependency only for `service:`.
    if let Some(owner) = owner.map(|key| super::short_name(project.name, key))
        && !all
            .iter()
            .any(|item| item.trim().split(':').next() == Some(&owner))
    {
        all.push(format!("{owner}:started"));
    }
    if !all.is_empty() {
        spec.labels.insert(depends::LABEL.into(), all.join(","));
        // Dependencies are written first, so the leader need not wait for further writes.
        spec.labels
            .entry(depends::SETTLE.into())
            .or_insert_with(|| "0s".into());
    }
}

fn always_pulls(entry: &Entry<'_>) -> bool {
    entry.skip_keys("pull_refresh_after", "images are resolved only by a deploy");
    let policy = entry.get("pull_policy");
    match policy.text() {
        None | Some("missing" | "if_not_present" | "build") => false,
        Some("always") => true,
        Some("never") => {
            policy.note("the registry is still queried if no node has built or loaded the image");
            false
        }
        Some(_) => {
            policy.note("the image is resolved at each deploy, not periodically");
            true
        }
    }
}

/// Runs the daemon's validation on a growing part of the spec, so that an error names its key.
fn check(entry: &Entry<'_>, whole: &ServiceSpec) {
    let Err(error) = validate_spec(whole) else { return };
    let parts: [(&str, fn(&mut ServiceSpec, ServiceSpec)); 6] = [
        ("deploy", |part, whole| part.mode = whole.mode),
        ("deploy.labels", |part, whole| part.labels = whole.labels),
        ("deploy.update_config", |part, whole| {
            part.update_config = whole.update_config
        }),
        ("deploy.resources", |part, whole| {
            part.task_template.resources = whole.task_template.resources
        }),
        ("deploy.placement", |part, whole| {
            part.task_template.placement = whole.task_template.placement
        }),
        ("ports", |part, whole| part.endpoint_spec = whole.endpoint_spec),
    ];
    let task_template: TaskSpec = typed(entry, json!({"ContainerSpec": {"Image": "image"}}));
    let mut part = ServiceSpec {
        name: "name".into(),
        task_template,
        ..ServiceSpec::default()
    };
    for (key, add) in parts {
        add(&mut part, whole.clone());
        if let Err(error) = validate_spec(&part) {
            return entry.at(key).refuse(error);
        }
    }
    match error.to_string().contains("publish-address") {
        true => entry
            .get("ports")
            .refuse("a port with an address needs a published number of its own"),
        false => entry.refuse(error),
    }
}

fn validate_spec(spec: &ServiceSpec) -> Result<(), Box<dyn std::error::Error>> {
    validate::service_limits(spec, None)?;
    validate::choices(spec)?;
    labels::check_service(spec, None)?;
    validate::service(spec)?;
    // `project_files::attach` checks the binds that remain.
    let mut stored = protection::as_stored(None, spec);
    if let Some(container) = &mut stored.task_template.container_spec {
        container.mounts.retain(|mount| mount.kind != MountType::Bind);
    }
    validate::protection(&stored, None)?;
    http::requested(spec)?;
    shoal_node_core_schedule::check(spec)?;
    validate::task(&spec.task_template)?;
    Ok(task::check(spec)?)
}
