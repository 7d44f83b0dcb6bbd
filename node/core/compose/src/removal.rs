//! When `--prune` removes a service, and which volumes `stack rm --volumes` deletes.

use crate::placement::shares_data;
use crate::{Finding, STACK_LABEL, Step};
use shoal_api_types::labels::{ADDRESSES, RESERVED_ADDRESSES, ServiceOptions};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::{Service, ServiceSpec};
use shoal_api_types::volume::Volume;
use shoal_node_core_cluster::http;

const PROJECT_LABEL: &str = "com.docker.compose.project";

/// Whether a service must go before `new` is written, because that takes over its data, port or address.
pub fn must_precede(old: &Service, new: &ServiceSpec) -> bool {
    shares_port(old, new) || shares_state(old, new)
}

pub fn shares_port(old: &Service, new: &ServiceSpec) -> bool {
    let published = |number: u16| {
        let mut ports = new.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
        ports.any(|own| own.published_port == number)
    };
    let mut ports = old.endpoint.ports.iter();
    ports.any(|port| published(port.published_port))
}

/// Data or a fixed address.
pub(crate) fn shares_state(old: &Service, new: &ServiceSpec) -> bool {
    let has_address = |spec: &ServiceSpec| {
        let mut container = spec.task_template.container_spec.iter();
        spec.labels.contains_key(RESERVED_ADDRESSES)
            || container.any(|own| own.labels.contains_key(ADDRESSES))
    };
    let is_common = |theirs: &Mount| {
        let mut own = new.task_template.mounts();
        !theirs.source.is_empty()
            && own.any(|own| own.source == theirs.source && !(own.read_only && theirs.read_only))
    };
    (has_address(&old.spec) && has_address(new))
        || old.spec.task_template.mounts().any(is_common)
        || shares_data(&old.spec, new)
}

/// Both may run. The one that has the route keeps it until it is removed.
pub fn shares_route(old: &Service, new: &ServiceSpec) -> bool {
    let routes = |spec: &ServiceSpec| http::requested(spec).ok().flatten();
    routes(&old.spec)
        .zip(routes(new))
        .is_some_and(|(theirs, own)| own.claims().any(|(route, host)| theirs.at(route, host).is_some()))
}

/// Names the guarded paths of the `removed` services that the `remaining` ones then serve without that guard.
pub fn opened(removed: &[&Service], remaining: &[&ServiceSpec]) -> Vec<Finding> {
    let note = |old: &&Service| {
        let what = http::guards::ended(&old.spec, None, remaining.iter().copied())?;
        let message = format!(
            "its removal ends the protection of {what}, because another service takes those requests: \
             if you did not mean that, give that service a route with the label"
        );
        Some(Finding::new(&old.spec.name, message))
    };
    removed.iter().filter_map(note).collect()
}

/// Whether a pruned service that is in nobody's way serves until the deploy is ready, because it may have been renamed.
pub fn awaits_successor(old: &Service, steps: &[Step<'_>], creates_service: bool) -> bool {
    // A job must not start once it has left the file.
    steps.iter().any(|step| shares_route(old, &step.spec))
        || (creates_service && !takes_room(old) && !old.spec.mode.is_job())
}

/// Whether it has reservations, which its successor may need.
pub(crate) fn takes_room(old: &Service) -> bool {
    let resources = old.spec.task_template.resources.as_ref();
    let reserved = resources.and_then(|resources| resources.reservations.as_ref());
    reserved.is_some_and(|reserved| *reserved != Default::default())
}

#[derive(Debug, PartialEq, Eq)]
pub enum Fate {
    Delete,
    /// With the reason.
    Keep(String),
}

/// None for a volume that has nothing to do with the stack. Its name may be `NODE/NAME`. `services` are all of the cluster.
pub fn fate(stack: &str, volume: &Volume, services: &[Service]) -> Option<Fate> {
    let name = volume.name.rsplit('/').next().unwrap_or_default();
    let is_own = |service: &&Service| {
        service
            .spec
            .labels
            .get(STACK_LABEL)
            .is_some_and(|own| own == stack)
    };
    let own = services.iter().filter(is_own);
    let own = own.flat_map(|service| service.spec.task_template.mounts());
    let own: Vec<&Mount> = own.filter(|mount| may_name(mount, name)).collect();
    let owner = volume
        .labels
        .get(STACK_LABEL)
        .or(volume.labels.get(PROJECT_LABEL));
    let is_labelled = owner.is_some_and(|owner| owner == stack);
    // A volume that only Compose has used is not the stack's.
    if own.is_empty() && volume.labels.get(STACK_LABEL).is_none_or(|owner| owner != stack) {
        return None;
    }
    let is_external = |mount: &&Mount| {
        let options = mount.volume_options.as_ref();
        options.is_none_or(|options| options.labels.get(STACK_LABEL).is_none())
    };
    let is_kept_version = name
        .rsplit_once(".until")
        .is_some_and(|(_, time)| time.parse::<u64>().is_ok());
    let user = services.iter().filter(|service| !is_own(service)).find(|other| {
        let mut specs = other.previous_spec.iter().chain([&other.spec]);
        ServiceOptions::of(&other.spec.labels).follow == Some(name)
            || specs.any(|spec| spec.task_template.mounts().any(|mount| may_name(mount, name)))
    });
    let reason = match user {
        Some(user) => format!("the service {} uses it", user.spec.name),
        None if !is_labelled || own.iter().any(is_external) => "it is external".into(),
        None if is_kept_version => "it is a kept version, which `shoal data rm` deletes".into(),
        None if volume.driver != "local" || volume.options.get("device").is_some_and(|it| it != "tmpfs") => {
            "its files are in a host folder or on other storage".into()
        }
        None => return Some(Fate::Delete),
    };
    Some(Fate::Keep(reason))
}

/// A template may name any volume with its beginning and its end.
fn may_name(mount: &Mount, name: &str) -> bool {
    let template = mount.source.split_once("{{").zip(mount.source.rsplit_once("}}"));
    mount.kind == MountType::Volume
        && template.map_or(mount.source == name, |((start, _), (_, end))| {
            name.starts_with(start) && name.ends_with(end)
        })
}
