//! A resolved Compose file as specs.
//!
//! A key that `docker stack deploy` supports gives the same spec here, down to empty objects and the order of lists. Otherwise a
//! change of tools would restart the tasks.

mod build;
mod container;
mod contents;
mod deploy;
mod engine_checks;
mod guards;
mod hooks;
mod mounts;
mod networks;
mod notes;
mod ports;
mod pre_start;
mod routes;
mod run_options;
mod service;
mod settings;
mod shared_network;

use crate::cluster::scheduler_node;
use crate::names::{NAME_MAX, fitted, short_name};
use crate::reader::{Entry, Reader};
use crate::stack::sort_by_dependencies;
use crate::{Document, Findings, STACK_LABEL, Stack};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};
use shoal_api_types::swarm::Node;
use shoal_node_core_cluster::validate;
use std::collections::{BTreeMap, BTreeSet};

pub(crate) use contents::{file_object_name, is_private};
pub(crate) use pre_start::job_key;

/// The size of the largest config.
pub const FILE_BYTES_MAX: usize = 1000 << 10;
/// The end of the error of [`Sources::file`] for a directory.
pub const NOT_A_FILE: &str = "not a regular file";
const SERVICES_MAX: usize = 1000;
/// The longest name of a secret or a config.
const CONTENT_NAME_MAX: usize = 64;

/// The client's files and environment.
pub trait Sources {
    /// Reads a regular file. It may stop once it has more than [`FILE_BYTES_MAX`].
    fn file(&self, path: &str) -> Result<File, String>;
    fn variable(&self, name: &str) -> Result<String, String>;
    /// Whether the source of a bind mount belongs to the project, and not to the node.
    fn is_in_project(&self, path: &str) -> bool;
}

pub struct File {
    pub data: Vec<u8>,
    pub mode: u32,
    pub owner: (u32, u32),
}

/// The parts of the project that each service's translation reads.
struct Project<'a> {
    name: &'a str,
    root: Entry<'a>,
    sources: &'a dyn Sources,
    nodes: Vec<shoal_raft_objects::Node>,
    /// The CPUs of the largest node, or no limit if none reports them.
    cpus_max: u32,
    /// Services whose completion another one waits for.
    awaited: BTreeSet<&'a str>,
    /// The names that `links` give to each service.
    links: BTreeMap<&'a str, BTreeSet<&'a str>>,
    /// The fixed addresses on each network.
    reserved: BTreeMap<&'a str, BTreeSet<std::net::IpAddr>>,
}

/// The stack is complete only if there is no refusal.
pub fn translate(
    document: &Document,
    name: &str,
    nodes: &[Node],
    sources: &dyn Sources,
) -> (Stack, Findings) {
    let reader = Reader::default();
    let mut expanded = settings::expand(&reader.root(&document.root));
    let steps = pre_start::add_jobs(&reader.root(&document.root), name, &mut expanded);
    let root = reader.root(&expanded);
    root.set_keys("name version").for_each(|entry| entry.accept());
    root.refuse_keys("models", service::NO_MODELS);
    root.refuse_keys(
        "jobs",
        "move each job to services, with x-shoal.cron for a schedule, or with a profile and deploy.mode: replicated-job",
    );
    root.refuse_keys("include", service::UNRESOLVED);
    if let Err(why) = validate::service_name(name) {
        root.get("name")
            .refuse(format!("invalid stack name {name:?}: {why}"));
    }
    let mut services = root.get("services").entries();
    if !(1..=SERVICES_MAX).contains(&services.len()) {
        root.get("services").refuse(format!(
            "a stack has 1 to {SERVICES_MAX} services, and the selected profiles have {}",
            services.len()
        ));
        services.clear();
    }
    let project = Project {
        name,
        root,
        sources,
        nodes: nodes.iter().map(scheduler_node).collect(),
        cpus_max: cpus_max(nodes),
        awaited: service::awaited(&services),
        links: networks::links(&services),
        reserved: networks::reserved(&services),
    };
    let mut stack = Stack {
        name: name.into(),
        services: Vec::new(),
        networks: networks::declared(&project),
        contents: contents::declared(&project),
        external_volumes: project.external_volumes(),
        target: Default::default(),
    };
    for (key, entry) in &services {
        let short = short_name(name, key);
        let is_twin = |(other, _): &(&str, _)| other != key && short_name(name, other) == short;
        if short != *key && services.iter().any(is_twin) {
            entry.refuse(format!("another service is also deployed as {short}: rename one"));
        }
        stack
            .services
            .push(service::translate(&project, key, entry, &mut stack.contents));
    }
    mounts::read_declared(&project);
    notes::add(&project, &stack.services);
    ports::add_notes(&project, &services);
    crate::own_names::label(&mut stack);
    crate::subnets::size(&mut stack, nodes.len());
    if let Err(cycle) = sort_by_dependencies(&mut stack.services, |service| &service.spec)
        && let Some(first) = stack
            .services
            .iter()
            .find(|service| cycle.0.contains(&service.spec.name))
    {
        project
            .service(&first.key)
            .get("depends_on")
            .refuse(format!("dependency cycle {cycle}: remove one dependency"));
    }
    for step in &steps {
        project.service(&step.key()).refuse_unread();
    }
    let mut findings = reader.finish(&document.root);
    pre_start::locate(&steps, &mut findings);
    (stack, findings)
}

fn cpus_max(nodes: &[Node]) -> u32 {
    let nanos = nodes.iter().map(|node| node.description.resources.nano_cpus);
    let cpus = u32::try_from(nanos.max().unwrap_or(0) / 1_000_000_000);
    cpus.ok().filter(|cpus| *cpus > 0).unwrap_or(u32::MAX)
}

impl<'a> Project<'a> {
    fn service(&self, key: &str) -> Entry<'a> {
        self.root.get("services").get(key)
    }

    /// The name of a network, volume, secret or config. A name that Compose derived from another project name follows the stack's.
    fn object_name(&self, section: &str, key: &str) -> String {
        let object = self.root.get(section).get(key);
        let derived = format!("{}_{key}", self.root.get("name").text().unwrap_or_default());
        match (object.get("name").text(), object.get("external").is_true()) {
            (name, true) => name.unwrap_or(key).into(),
            (Some(name), false) if name != derived => name.into(),
            _ => {
                let max = match section {
                    "volumes" => usize::MAX,
                    "networks" => NAME_MAX,
                    _ => CONTENT_NAME_MAX,
                };
                format!("{}_{}", self.name, fitted(self.name, key, max))
            }
        }
    }

    fn external_volumes(&self) -> Vec<String> {
        let all = self.root.get("volumes").entries().into_iter();
        let external = all.filter(|(_, volume)| volume.get("external").is_true());
        external
            .map(|(key, _)| self.object_name("volumes", key))
            .collect()
    }

    /// Like `object_name`, for an object that `user` refers to.
    fn reference(&self, section: &str, key: &str, user: &Entry<'_>) -> String {
        if self.root.value[section].get(key).is_none() {
            user.refuse(format!(
                "{key:?} is not defined: add it to the top-level {section}"
            ));
        }
        self.object_name(section, key)
    }

    /// The `labels` of `owner`, and the stack's.
    fn labels(&self, owner: &Entry<'_>) -> Json {
        let mut labels = json!(owner.get("labels").pairs());
        labels[STACK_LABEL] = self.name.into();
        labels
    }
}

/// Converts to one of the API's types. A null field is an absent one.
fn typed<T: DeserializeOwned + Default>(source: &Entry<'_>, mut value: Json) -> T {
    remove_nulls(&mut value);
    serde_json::from_value(value)
        .inspect_err(|why| source.refuse(why))
        .unwrap_or_default()
}

fn remove_nulls(value: &mut Json) {
    match value {
        Json::Object(map) => {
            map.retain(|_, field| !field.is_null());
            map.values_mut().for_each(remove_nulls);
        }
        Json::Array(list) => list.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}

/// Null if no field of the object has a value.
fn unless_empty(object: Json) -> Json {
    let is_empty = |field: &Json| field.is_null() || *field == json!([]) || *field == json!({});
    match object.as_object().is_some_and(|map| map.values().all(is_empty)) {
        true => Json::Null,
        false => object,
    }
}
