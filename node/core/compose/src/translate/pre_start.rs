//! `pre_start`: each step becomes a job of the project, which the next step and at last the service waits for.
//!
//! So a step runs once for all replicas, and again whenever a deploy replaces their tasks, as under Compose.

use crate::names::service_name;
use crate::reader::Entry;
use crate::{Finding, Findings};
use serde_json::{Map, Value as Json, json};
use shoal_api_types::labels::{PRE_START, PROGRESS_DEADLINE, SHARED_PATHS, VOLUME_AFFINITY, VOLUME_SHARED};
use shoal_api_types::swarm::run_options::LABEL_PREFIX;
use std::collections::BTreeSet;

/// Keys that concern serving, or that would make a step compete with the running service. A step names the built image.
const NOT_INHERITED: &str = "attach build command container_name deploy develop expose gpus healthcheck hostname labels \
                             mem_reservation ports post_start pre_start pre_stop restart scale stdin_open tty x-shoal";
/// Keys that suit only the service's own image.
const OF_IMAGE: &str = "cap_drop entrypoint user working_dir";
const COMPLETED: &str = "service_completed_successfully";

/// The key of the job for the step `index` of `service`.
pub(crate) fn job_key(service: &str, index: usize) -> String {
    format!("{service}-pre-start-{}", index + 1)
}

pub(super) struct Step {
    service: String,
    index: usize,
}

impl Step {
    pub fn key(&self) -> String {
        job_key(&self.service, self.index)
    }
}

/// Adds the jobs to `expanded`, which is `root` with its settings as labels.
pub(super) fn add_jobs(root: &Entry<'_>, stack: &str, expanded: &mut Json) -> Vec<Step> {
    let mut steps = Vec::new();
    for (key, service) in root.get("services").entries() {
        let project = root.value["name"].as_str().unwrap_or(stack);
        let default_images = [project, stack].map(|name| format!("{name}-{key}").to_lowercase());
        for (index, hook) in service.get("pre_start").items().iter().enumerate() {
            if hook.get("per_replica").is_true() {
                hook.get("per_replica")
                    .refuse("a step runs once for the service: remove this, or use the entrypoint");
            }
            hook.accept();
            let name = job_key(key, index);
            if root.value["services"].get(&name).is_some() {
                hook.refuse(format!("is deployed as {name}: rename the service of that name"));
                continue;
            }
            let (Some(own), Some(hook)) = (expanded["services"][key].as_object(), hook.value.as_object())
            else {
                continue;
            };
            let mut job = job(own, hook, &default_images);
            job["deploy"]["labels"][PRE_START] = service_name(stack, key).into();
            // The job has the service's dependencies, including the earlier steps.
            let dependencies = &mut expanded["services"][key]["depends_on"];
            if dependencies.is_object() || dependencies.is_null() {
                dependencies[&name] = json!({"condition": COMPLETED});
            }
            expanded["services"][&name] = job.into();
            steps.push(Step {
                service: key.into(),
                index,
            });
        }
    }
    steps
}

/// Depending on its version, Compose prints only the step's own keys, or the inherited ones too.
fn job(
    service: &Map<String, Json>,
    hook: &Map<String, Json>,
    default_images: &[String; 2],
) -> Map<String, Json> {
    let is_own_image = |image: &Json| match service.get("image") {
        Some(own) => own == image,
        None => default_images.iter().any(|name| image == name),
    };
    let has_same_image = hook.get("image").is_none_or(is_own_image);
    let is_in = |keys: &str, key: &str| keys.split(' ').any(|listed| listed == key);
    let mut job = service.clone();
    job.retain(|key, _| !is_in(NOT_INHERITED, key) && (has_same_image || !is_in(OF_IMAGE, key)));
    for (key, value) in hook {
        match (key.as_str(), job.get_mut(key), value) {
            ("per_replica", ..) | (.., Json::Null) => {}
            ("hostname" | "gpus" | "labels" | "mem_reservation", ..) if service.get(key) == Some(value) => {}
            ("environment", Some(Json::Object(all)), Json::Object(own)) => {
                all.extend(own.clone().into_iter().filter(|(_, value)| !value.is_null()));
            }
            ("volumes", Some(Json::Array(all)), Json::Array(own)) => {
                all.retain(|mount| own.iter().all(|other| other["target"] != mount["target"]));
                all.extend(own.clone());
            }
            _ => drop(job.insert(key.clone(), value.clone())),
        }
    }
    if has_same_image {
        let image = service.get("image").cloned();
        job.insert(
            "image".into(),
            image.unwrap_or_else(|| default_images[1].as_str().into()),
        );
    }
    // An anonymous volume belongs to one replica.
    if let Some(Json::Array(mounts)) = job.get_mut("volumes") {
        mounts.retain(|mount| mount["type"] != "volume" || !mount["source"].is_null());
    }
    // The service's names and addresses must not lead to the step.
    if let Some(Json::Object(networks)) = job.get_mut("networks") {
        networks.values_mut().for_each(|network| *network = Json::Null);
    }
    let service = Json::from(service.clone());
    let is_option = |key: &str| {
        key.strip_prefix(LABEL_PREFIX)
            .is_some_and(|name| name != "publish-address")
    };
    job.insert("labels".into(), with_keys(&service["labels"], is_option));
    job.insert("deploy".into(), deploy(&service["deploy"]));
    job
}

/// The step runs where the service may, with the same limits and the same view of its data.
fn deploy(service: &Json) -> Json {
    let is_global = service["mode"]
        .as_str()
        .is_some_and(|mode| mode.starts_with("global"));
    let labels = [PROGRESS_DEADLINE, SHARED_PATHS, VOLUME_AFFINITY, VOLUME_SHARED];
    json!({
        "mode": if is_global { "global" } else { "replicated" },
        "labels": with_keys(&service["labels"], |key| labels.contains(&key)),
        "placement": with_keys(&service["placement"], |key| key == "constraints"),
        "resources": with_keys(&service["resources"], |key| key == "limits"),
    })
}

fn with_keys(mapping: &Json, is_kept: impl Fn(&str) -> bool) -> Json {
    let mut kept = mapping.as_object().cloned().unwrap_or_default();
    kept.retain(|key, _| is_kept(key));
    kept.into()
}

/// Moves the findings on the jobs to the steps' places in the file, except those that their services have too.
pub(super) fn locate(steps: &[Step], findings: &mut Findings) {
    for step in steps {
        let (job, service) = (
            format!("services.{}", step.key()),
            format!("services.{}", step.service),
        );
        let relocate = |all: &BTreeSet<Finding>, finding: &Finding| {
            let rest = finding.key.strip_prefix(&job);
            let Some(rest) = rest.filter(|rest| rest.is_empty() || rest.starts_with('.')) else {
                return Some(finding.clone());
            };
            let is_inherited = all.contains(&Finding::new(format!("{service}{rest}"), &finding.message));
            (!is_inherited).then(|| {
                Finding::new(
                    format!("{service}.pre_start[{}]{rest}", step.index),
                    &finding.message,
                )
            })
        };
        for all in [&mut findings.refusals, &mut findings.notes] {
            *all = all.iter().filter_map(|finding| relocate(all, finding)).collect();
        }
    }
}
