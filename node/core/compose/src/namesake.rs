//! Recognises a deploy of another project than the deployed one. Folders such as `docker` give many projects the same name.
//!
//! An ordinary edit can cause any one sign, so a refusal needs two. A common origin or host name outweighs them all.

use crate::names::{hash, listed};
use crate::stack::IMAGE_LABEL;
use crate::{Cluster, Finding, Stack};
use shoal_api_types::swarm::{STACK_INPUTS_MAX, ServiceSpec};
use shoal_node_core_cluster::http;
use std::collections::BTreeSet;

/// Begins the origin's digest in a record of [inputs](crate::inputs), whose other entries are hexadecimal.
const ORIGIN: &str = "git";
/// Unrelated projects have these images in common.
const DATABASES: [&str; 9] = [
    "mariadb",
    "memcached",
    "mongo",
    "mysql",
    "pgvector",
    "postgis",
    "postgres",
    "redis",
    "valkey",
];
/// Where other images of these databases keep their data.
const DATA_PATHS: [&str; 3] = ["/var/lib/postgresql", "/var/lib/mysql", "/data/db"];
/// With these prefixes and suffixes, variables create a database in an empty volume. A project rarely changes them later.
const LOGIN_PREFIXES: [&str; 4] = ["POSTGRES_", "MYSQL_", "MARIADB_", "MONGO_INITDB_"];
const LOGIN_SUFFIXES: [&str; 5] = ["_PASSWORD", "_USER", "_USERNAME", "_DB", "_DATABASE"];

/// Adds `origin`, which is the same in all checkouts of a project, to `record`. Without one, that of `earlier` stays.
pub fn with_origin(mut record: Vec<String>, origin: Option<&str>, earlier: &[String]) -> Vec<String> {
    record.retain(|entry| !entry.starts_with(ORIGIN));
    record.truncate(STACK_INPUTS_MAX - 1);
    record.extend(origin.map(digest).or_else(|| recorded(earlier).cloned()));
    record
}

/// The refusal for a stack that has only its folder's name.
pub fn check(
    stack: &Stack,
    cluster: &Cluster,
    prunes: bool,
    origin: Option<&str>,
    record: &[String],
) -> Option<Finding> {
    let old = Vec::from_iter(cluster.services_of(&stack.name).map(|it| &it.spec));
    let new = Vec::from_iter(stack.services.iter().map(|it| &it.spec));
    let same_origin = origin.zip(recorded(record));
    let same_origin = same_origin.map(|(own, theirs)| digest(own) == *theirs);
    let old_hosts = hosts(&old);
    if same_origin == Some(true) || !old_hosts.is_disjoint(&hosts(&new)) {
        return None;
    }
    let successor = |spec: &ServiceSpec| stack.selected().find(|it| it.spec.name == spec.name);
    let database = old
        .iter()
        .find(|spec| successor(spec).is_some_and(|it| changes_login(spec, &it.spec)));
    // A project may deploy its files or profiles one by one, each with the same database.
    let replaces = old
        .iter()
        .any(|spec| prunes || (successor(spec).is_some() && !DATABASES.contains(&image(spec))));
    if database.is_none() && !replaces {
        return None;
    }
    let mut signs = Vec::new();
    if same_origin == Some(false) {
        signs.push("it was deployed from another repository or another folder of this one".to_owned());
    }
    if !old_hosts.is_empty() {
        let names = listed(old_hosts.iter().map(String::as_str));
        signs.push(format!("it serves {names}, which this project does not"));
    }
    let (old_images, new_images) = (applications(stack, &old), applications(stack, &new));
    if !old_images.is_empty() && !new_images.is_empty() && old_images.is_disjoint(&new_images) {
        let (theirs, own) = (listed(old_images), listed(new_images));
        signs.push(format!("it runs {theirs} instead of {own}"));
    }
    signs.extend(database.map(|spec| format!("{} has another database name or login", spec.name)));
    let message = format!(
        "the stack {name}, which has this folder's name, seems to be another project's: {signs}. \
         Give this project its own name with `name:` in its Compose file. \
         If it is the same project, confirm that by naming the stack: `shoal stack deploy {name}` with the same options",
        name = stack.name,
        signs = signs.join("; ")
    );
    (signs.len() > 1).then(|| Finding::new("name", message))
}

/// The refusal for a new stack that is named after a service, as in `docker compose up SERVICE`.
/// `own_name` finds the name that the project has without the argument.
pub fn check_service_name(
    stack: &Stack,
    cluster: &Cluster,
    own_name: impl FnOnce() -> Option<String>,
) -> Option<Finding> {
    let name = &stack.name;
    let is_deployed = |name: &str| cluster.services_of(name).next().is_some();
    if is_deployed(name) || stack.services.iter().all(|service| service.key != *name) {
        return None;
    }
    let own = own_name().filter(|own| is_deployed(own))?;
    let message = format!(
        "{name} is a service of the stack {own}, but the first argument names a stack, so this would create a second one. \
         To deploy the service, run `shoal stack deploy {own} {name}`. \
         To create a stack named {name}, set COMPOSE_PROJECT_NAME={name} for this command"
    );
    Some(Finding::new("name", message))
}

fn digest(origin: &str) -> String {
    format!("{ORIGIN}{}", hash(origin))
}

fn recorded(record: &[String]) -> Option<&String> {
    record.iter().find(|entry| entry.starts_with(ORIGIN))
}

/// Without the placeholders of a trial.
fn hosts(specs: &[&ServiceSpec]) -> BTreeSet<String> {
    let mut hosts = BTreeSet::new();
    for routes in specs.iter().filter_map(|spec| http::requested(spec).ok()?) {
        hosts.extend(routes.hosts().into_iter().cloned());
    }
    hosts.retain(|host: &String| host.rsplit('.').next() != Some("localhost"));
    hosts
}

/// Without the registry, the owner and the version, which differ in a mirror or a fork.
fn image(spec: &ServiceSpec) -> &str {
    short_name(spec.labels.get(IMAGE_LABEL).map_or("", String::as_str))
}

pub(crate) fn is_database_image(image: &str) -> bool {
    DATABASES.contains(&short_name(image))
}

fn short_name(full: &str) -> &str {
    let last = full.rsplit('/').next().unwrap_or_default();
    last.split([':', '@']).next().unwrap_or_default()
}

/// The images besides databases. Empty if one is named after the stack, as a built one is, since it could be anything.
fn applications<'a>(stack: &Stack, specs: &[&'a ServiceSpec]) -> BTreeSet<&'a str> {
    let mut images: BTreeSet<&str> = specs.iter().copied().map(image).collect();
    images.retain(|name| !DATABASES.contains(name));
    let is_unknown = |name: &&str| {
        let rest = name.strip_prefix(stack.name.as_str());
        name.is_empty() || rest.is_some_and(|rest| rest.starts_with(['-', '_']))
    };
    if images.iter().any(is_unknown) {
        images.clear();
    }
    images
}

fn changes_login(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    !changed_login(old, new).is_empty()
}

/// The names of the variables that get another value.
pub(crate) fn changed_login<'a>(old: &'a ServiceSpec, new: &ServiceSpec) -> BTreeSet<&'a str> {
    let differs = |name: &str, had: &str| login(new).any(|(own, value)| own == name && value != had);
    login(old)
        .filter_map(|(name, had)| differs(name, had).then_some(name))
        .collect()
}

fn is_database(spec: &ServiceSpec) -> bool {
    let containers = spec.task_template.container_spec.iter();
    let mut mounts = containers.flat_map(|container| &container.mounts);
    DATABASES.iter().any(|name| image(spec).contains(*name))
        || mounts.any(|mount| DATA_PATHS.iter().any(|path| mount.target.starts_with(*path)))
}

/// The note for a database whose login changes only in its variables. Its clients often have the same ones.
pub(crate) fn login_note(old: &ServiceSpec, new: &ServiceSpec) -> Option<Finding> {
    let names = changed_login(old, new);
    (is_database(new) && !names.is_empty()).then(|| {
        let message = format!(
            "this deploy changes {}, but such variables only initialize an empty volume: a database with data keeps its old login. \
             Unless the database has the new values already, change them there too, or deploy the old ones",
            listed(names)
        );
        Finding::new(&new.name, message)
    })
}

fn login(spec: &ServiceSpec) -> impl Iterator<Item = (&str, &str)> {
    let containers = spec.task_template.container_spec.iter();
    let variables = containers.flat_map(|container| &container.env);
    variables
        .filter_map(|item| item.split_once('='))
        .filter(|(name, _)| {
            LOGIN_PREFIXES.iter().any(|prefix| name.starts_with(prefix))
                && LOGIN_SUFFIXES.iter().any(|suffix| name.ends_with(suffix))
        })
}
