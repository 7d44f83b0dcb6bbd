//! A second service that writes to a service's data, although no label and no common Compose file declares that.

use super::mounts::{self, Placed, is_same_program, locate, stack};
use super::{Evidence, Risk, node_name};
use crate::constraint;
use crate::task::is_wanted;
use crate::volumes::{Affinity, is_local, records, restore_hold};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{ServiceOptions, Shared, VOLUME_SHARED};
use shoal_api_types::mount::Mount;
use shoal_node_core_host::data::{Location, is_guarded};
use shoal_raft_objects::{CopyState, Service, ServiceSpec, TaskState, Time};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::time::Duration;

/// `docker stack deploy` creates the services of one file within this time.
const DEPLOY_TIME: Duration = Duration::from_secs(60);

/// Two services whose running tasks write to the same files.
pub struct Sharing<'a> {
    /// The newer one.
    pub service: &'a Service,
    pub other: &'a Service,
    pub data: Location,
    pub node: &'a str,
    pub is_same_program: bool,
}

/// A job is no server.
pub(super) fn written(spec: &ServiceSpec) -> impl Iterator<Item = (&Mount, Location)> {
    let mounts = spec
        .task_template
        .mounts()
        .filter(|mount| !mount.read_only && !spec.mode.is_job());
    mounts.filter_map(|mount| Some((mount, locate(mount, &mount.source)?)))
}

/// Whether only the node knows which folder this is: a path may lead through a link, and a volume that no stack has defined may
/// bind a `device`.
fn may_be_alias(mount: &Mount, data: &Location) -> bool {
    let options = mount.volume_options.as_ref();
    data.is_path() || (is_local(mount) && options.is_none_or(|options| !options.labels.contains_key(STACK)))
}

fn is_declared(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    let [a, b] = [a, b].map(|spec| ServiceOptions::of(&spec.labels));
    a.shared == Shared::All || b.shared == Shared::All || (a.group.is_some() && a.group == b.group)
}

fn is_same_stack(a: &ServiceSpec, b: &ServiceSpec) -> bool {
    stack(a).is_some() && stack(a) == stack(b)
}

/// `docker stack deploy` does not tell which services are in its file. An exact copy of an older one is taken for its new name.
fn is_renamed(old: &Service, new: &ServiceSpec, wall: Time) -> bool {
    !ServiceOptions::of(&new.labels).compose
        && (ServiceOptions::of(&old.spec.labels).compose || wall.since(old.meta.created_at) > DEPLOY_TIME)
        && is_copy(&old.spec, new)
}

/// Whether both run the same command, and do not declare that they share data.
pub(crate) fn is_copy(old: &ServiceSpec, new: &ServiceSpec) -> bool {
    let [a, b] = [old, new].map(|spec| {
        let container = spec.task_template.container_spec.as_ref();
        container.map(|own| (&own.command, &own.args, &own.env))
    });
    a == b && is_same_program(old, new) && !is_declared(old, new)
}

pub(super) fn risks<'a>(
    state: &State,
    wall: Time,
    specs: &'a [ServiceSpec],
    pruned: &[String],
) -> Vec<(&'a str, Risk)> {
    let mut all = Vec::new();
    for new in specs {
        let old = state.service_named(&new.name).map(|old| &old.spec);
        let is_unchanged = |old: &ServiceSpec| {
            written(old).eq(written(new)) && old.task_template.placement == new.task_template.placement
        };
        if written(new).next().is_none() || old.is_some_and(is_unchanged) {
            continue;
        }
        let owners = state.services().iter().filter(|owner| {
            let spec = &owner.spec;
            let is_exclusive = is_guarded(&spec.labels)
                && (!is_same_stack(spec, new) || (old.is_none() && is_renamed(owner, new, wall)))
                && !is_declared(spec, new);
            (is_exclusive || owner.restoring.is_some())
                && spec.name != new.name
                && !pruned.contains(&spec.name)
        });
        for owner in owners {
            all.extend(
                against(state, owner, old, new)
                    .into_iter()
                    .map(|risk| (new.name.as_str(), risk)),
            );
        }
    }
    all
}

fn against(state: &State, owner: &Service, old: Option<&ServiceSpec>, new: &ServiceSpec) -> Vec<Risk> {
    let options = ServiceOptions::of(&owner.spec.labels);
    let is_idle = || !state.tasks_of_service(&owner.id).any(|task| is_wanted(task));
    let mut all = Vec::new();
    for (mount, theirs) in written(&owner.spec) {
        let may_meet = |(own, data): (&Mount, Location)| {
            data.overlap(&theirs).is_some()
                || (may_be_alias(own, &data) && may_be_alias(mount, &theirs))
                || own.source.contains("{{")
                || mount.source.contains("{{")
        };
        // Its next task waits for the volume.
        let yields =
            options.affinity == Affinity::Strict && is_local(mount) && is_idle() && owner.restoring.is_none();
        if !written(new).any(may_meet) {
            continue;
        }
        for placed in mounts::replicas(state, owner, mount) {
            let (Some(node), Some(theirs)) =
                (state.node(&placed.node), placed.locate(state, &owner.spec, mount))
            else {
                continue;
            };
            let reached = |spec: &ServiceSpec| -> Vec<Location> {
                let reaches = constraint::satisfies(node, &spec.task_template);
                let own = written(spec).filter(|_| reaches);
                own.filter_map(|(own, _)| placed.locate(state, spec, own))
                    .collect()
            };
            let before = old.map(reached).unwrap_or_default();
            for own in reached(new) {
                let (data, alias) = match own.overlap(&theirs) {
                    Some(_) if yields => continue,
                    Some(inner) => (inner.clone(), None),
                    None if may_be_alias(mount, &theirs) && !before.contains(&own) => {
                        (theirs.clone(), Some(own.clone()))
                    }
                    None => continue,
                };
                // Different programs commonly meet on network storage.
                let evidence = match is_same_program(&owner.spec, new) {
                    _ if before.iter().any(|had| data.overlap(had) == Some(&data)) => continue,
                    true => Evidence::Files,
                    false if options.is_shared_path(data.as_str()) => continue,
                    false => Evidence::LocalFiles,
                };
                let message = match restore_hold::check_free(owner) {
                    Err(why) => format!("service {} has {data}, and {why}", owner.spec.name),
                    Ok(()) => format!(
                        "service {} writes to {data} on {}, and a second server may corrupt it: use other data, mount it read-only \
                         or remove that service; if they can share it, set the service label {VOLUME_SHARED}=true",
                        owner.spec.name,
                        node.display_name()
                    ),
                };
                all.push(Risk {
                    subject: data.to_string(),
                    data,
                    node: node.id.clone(),
                    evidence,
                    alias,
                    message,
                });
            }
        }
    }
    all
}

/// The sharing that began before there was a guard, or while the data was empty. One item for each service.
pub fn undeclared_sharing(state: &State) -> Vec<Sharing<'_>> {
    let mut all = BTreeMap::new();
    for node in state.nodes().iter() {
        let mut writers = BTreeMap::new();
        for task in state
            .tasks_of_node(&node.id)
            .filter(|task| task.status.state == TaskState::Running)
        {
            let Some(service) = state
                .service(&task.service_id)
                .filter(|service| !service.spec.mode.is_job())
            else {
                continue;
            };
            let writable = task.spec.mounts().filter(|mount| !mount.read_only);
            for data in writable.filter_map(|mount| Placed::of(task).locate(state, &service.spec, mount)) {
                writers.insert((service.meta.created_at, &service.id, data), &**service);
            }
        }
        for (index, ((.., own), &service)) in writers.iter().enumerate() {
            for ((.., theirs), &other) in writers.iter().take(index) {
                let (a, b) = (&service.spec, &other.spec);
                let Some(data) = own.overlap(theirs).filter(|_| service.id != other.id) else {
                    continue;
                };
                let is_same_program = is_same_program(a, b);
                let is_harmless = records::get(state, data.split().0, &node.id).is_some_and(|copy| {
                    copy.empty || (copy.state == CopyState::External && !is_same_program)
                });
                let is_watched = is_guarded(&a.labels) || is_guarded(&b.labels);
                if is_watched && !is_same_stack(a, b) && !is_declared(a, b) && !is_harmless {
                    let (data, node) = (data.clone(), node_name(state, &node.id));
                    all.entry((&service.id, is_same_program)).or_insert(Sharing {
                        service,
                        other,
                        data,
                        node,
                        is_same_program,
                    });
                }
            }
        }
    }
    all.into_values().collect()
}
