//! Asks the nodes about the data that a change puts at stake. `core/cluster::volumes::guard` decides.

use crate::images::deploy;
use crate::manager::Manager;
use futures_util::future::try_join_all;
use shoal_api_backend::Result;
use shoal_api_types::swarm::{VolumeFinding, VolumePlanRequest};
use shoal_node_core_cluster::held_ports;
use shoal_node_core_cluster::images::is_exact;
use shoal_node_core_cluster::volumes::{Guard, successors};
use shoal_node_core_host::data::repository;
use shoal_raft_consensus::State;
use shoal_raft_objects::{Node, Service, ServiceImage, ServiceSpec, VolumeQuery, image_of};

/// Refusals that one error lists.
const LISTED_MAX: usize = 10;

/// Refuses a create, update or rollback to `spec` that lacks a confirmation.
pub(crate) async fn check(manager: &Manager, spec: &ServiceSpec) -> Result<()> {
    // The read below costs a round to the other managers, which waits for their disks.
    if !Guard::applies(&manager.ledger.state(), spec) {
        return Ok(());
    }
    // A new leader may not have applied the whole log yet.
    let state = manager.ledger.current().await?;
    let guard = Guard::new(&state, crate::ids::now(), std::slice::from_ref(spec), &[]);
    let refusals = ask(manager, &state, &guard).await?.into_iter();
    let refusals = refusals.chain(check_image(manager, &state, spec).await?);
    let messages: Vec<String> = refusals.take(LISTED_MAX).map(|refusal| refusal.message).collect();
    match messages.is_empty() {
        true => Ok(()),
        false => Err(crate::error::precondition(format!(
            "could not deploy service {}: {}",
            spec.name,
            messages.join("\n")
        ))),
    }
}

/// The refusals that the writes of a deploy would get.
pub(crate) async fn preview(manager: &Manager, request: &VolumePlanRequest) -> Result<Vec<VolumeFinding>> {
    let state = manager.ledger.current().await?;
    let mut guard = Guard::new(&state, crate::ids::now(), &request.services, &request.pruned);
    guard.add_removed_services();
    if request.check_files {
        guard.add_project_files();
    }
    let mut refusals = ask(manager, &state, &guard).await?;
    // Only by then have the images been built.
    if request.reserve {
        let mut checks = Vec::new();
        for spec in &request.services {
            checks.push(check_image(manager, &state, spec));
        }
        refusals.extend(try_join_all(checks).await?.into_iter().flatten());
    }
    Ok(refusals)
}

/// The refusals for ports in host mode. A node that does not respond counts as having them free.
pub(crate) async fn check_ports(
    manager: &Manager,
    state: &State,
    specs: &[ServiceSpec],
) -> Result<Vec<VolumeFinding>> {
    let ports = |spec| {
        held_ports::new_ports(state, spec)
            .into_iter()
            .map(move |port| (spec, port))
    };
    let wanted = Vec::from_iter(specs.iter().flat_map(ports));
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let query = VolumeQuery {
        ports: wanted.iter().map(|(_, port)| port.clone()).collect(),
        ..VolumeQuery::default()
    };
    let reports = super::gather(manager, state, &query, None).await?;
    let refusals = wanted.iter().filter_map(|(spec, port)| {
        let name = held_ports::name(port);
        let holds = |node: &Node| {
            reports
                .get(&node.id)
                .is_some_and(|all| all.iter().any(|found| found.name == name))
        };
        Some(VolumeFinding {
            service: spec.name.clone(),
            message: held_ports::refusal(state, spec, port, holds)?,
        })
    });
    Ok(refusals.take(LISTED_MAX).collect())
}

/// Refuses an image that has moved a `VOLUME`. One that cannot be examined in time passes: its node checks it again before it
/// stops the old task.
async fn check_image(manager: &Manager, state: &State, spec: &ServiceSpec) -> Result<Option<VolumeFinding>> {
    let tasks = successors(state, spec);
    if tasks.is_empty() {
        return Ok(None);
    }
    let name = image_of(&spec.task_template);
    let mut service = state
        .service_named(&spec.name)
        .map(|old| Service::clone(old))
        .unwrap_or_default();
    let old = std::mem::replace(&mut service.spec, spec.clone()).task_template;
    // A login is sent to no other registry than its own.
    if spec.task_template.pull_auth().is_none() && repository(image_of(&old)) == repository(name) {
        service.spec.task_template.set_pull_auth(old.pull_auth().cloned());
    }
    let mut image = None;
    if !is_exact(name) {
        image = deploy::preview(&manager.images, &service).await;
        let is_new = |new: &ServiceImage| {
            new.resolved().is_some() && service.image.as_ref().is_none_or(|old| !old.same_content(new))
        };
        if !image.as_deref().is_some_and(is_new) {
            return Ok(None);
        }
    }
    let mut requests = Vec::new();
    for mut task in tasks {
        (task.spec, task.image) = (service.spec.task_template.clone().into(), image.clone());
        let node = task.node_id.clone();
        let query = VolumeQuery {
            successor: Some(Box::new(task)),
            ..VolumeQuery::default()
        };
        requests.push(async move { super::gather(manager, state, &query, Some(&node)).await });
    }
    let reports = try_join_all(requests).await?.into_iter().flatten();
    let left = reports
        .flat_map(|(_, all)| all)
        .find(|found| !found.refusal.is_empty());
    Ok(left.map(|found| VolumeFinding {
        service: spec.name.clone(),
        message: found.refusal,
    }))
}

async fn ask(manager: &Manager, state: &State, guard: &Guard<'_>) -> Result<Vec<VolumeFinding>> {
    let Some(query) = guard.query() else {
        return Ok(Vec::new());
    };
    let mut requests = Vec::new();
    for node in guard.nodes() {
        requests.push(super::gather(manager, state, &query, Some(node)));
    }
    let reports = try_join_all(requests).await?;
    Ok(guard.refusals(&reports.into_iter().flatten().collect()))
}
