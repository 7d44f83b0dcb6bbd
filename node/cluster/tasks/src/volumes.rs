//! A task's volumes and host paths on this node, and the responses to managers about them.

use crate::TaskRunner;
use crate::runner::fatal;
use async_trait::async_trait;
use shoal_api_types::container::{ContainerInspect, CreateRequest};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{Affinity, ServiceOptions};
use shoal_api_types::mount::MountType;
use shoal_node_agent::{Peers, TaskError};
use shoal_node_core_host::data;
use shoal_node_core_host::task::volumes;
use shoal_node_engine::{ServiceVolumes, VolumeHold};
use shoal_raft_objects::{FoundVolume, Task, VolumeQuery, generated_prefix, image_of};
use std::collections::BTreeSet;

fn temporary(error: impl std::fmt::Display) -> TaskError {
    TaskError::Temporary(error.to_string())
}

pub async fn query(runner: &TaskRunner, query: &VolumeQuery) -> Result<Vec<FoundVolume>, TaskError> {
    if let Some(task) = &query.successor {
        return check_successor(runner, task).await;
    }
    if !query.ports.is_empty() {
        let (table, mut ports) = (runner.overlays.0.clone(), query.ports.clone());
        let held = shoal_node_spawn::spawn_blocking(move || {
            ports.retain(|(protocol, address)| table.is_held_by_program(protocol, *address));
            ports
        });
        let found = |(protocol, address)| FoundVolume {
            name: format!("{protocol} {address}"),
            ..FoundVolume::default()
        };
        return Ok(held.await.map_err(temporary)?.into_iter().map(found).collect());
    }
    if query.adopt {
        let services = BTreeSet::from_iter(query.services.clone());
        adopt(runner, move |service, _, _| services.contains(service)).await?;
    }
    let mut all = runner.inventory.volumes.survey(query).await.map_err(temporary)?;
    for folder in &query.folders {
        // The files of other volumes are not in their directories.
        let is_stored = |found: &&mut FoundVolume| {
            found.name == folder.volume && !found.external && found.identity.is_empty()
        };
        if let Some(found) = all.iter_mut().find(is_stored) {
            match crate::project_files::examine(runner, folder).await {
                Ok(examined) => found.folders.push(examined),
                Err(error) => tracing::warn!(volume = folder.volume, error, "could not examine a folder"),
            }
        }
    }
    Ok(all)
}

/// Refuses an image whose `VOLUME`s would take the replica off its data.
pub async fn check_image(runner: &TaskRunner, task: &Task, image_id: Option<&str>) -> Result<(), TaskError> {
    if !data::is_guarded(&task.service.labels) || task.job_iteration.is_some() {
        return Ok(());
    }
    let name = shoal_node_core_host::task::image_name(image_of(&task.spec));
    let image = runner.images.find(image_id.unwrap_or(name)).map_err(fatal)?;
    let declared = image.config.config.volumes.keys().cloned().collect();
    match left_by_image(runner, task, declared).await? {
        Some(left) => Err(fatal(left.refusal)),
        None => Ok(()),
    }
}

/// The same check for a task whose spec is not stored yet.
async fn check_successor(runner: &TaskRunner, task: &Task) -> Result<Vec<FoundVolume>, TaskError> {
    let predecessor = runner.engine.predecessor(&task.service.name, task.slot);
    if predecessor.is_some_and(|old| old.volumes.is_empty()) {
        return Ok(Vec::new());
    }
    match crate::image::declared_volumes(runner, task).await {
        Ok(declared) => Ok(Vec::from_iter(left_by_image(runner, task, declared).await?)),
        // The task will report it.
        Err(error) => {
            tracing::debug!(service = task.service.name, %error, "could not examine an image");
            Ok(Vec::new())
        }
    }
}

/// The first data with files that an image with these `VOLUME`s would leave behind.
async fn left_by_image(
    runner: &TaskRunner,
    task: &Task,
    declared: Vec<String>,
) -> Result<Option<FoundVolume>, TaskError> {
    let (service, volumes) = (&task.service.name, &runner.inventory.volumes);
    let declared: BTreeSet<String> = declared.iter().map(|path| data::absolute(path)).collect();
    let (predecessor, mut existing) = (runner.engine.predecessor(service, task.slot), Vec::new());
    if predecessor.is_none() && !declared.is_empty() {
        let query = VolumeQuery {
            services: vec![service.clone()],
            ..VolumeQuery::default()
        };
        let found = volumes.survey(&query).await.map_err(temporary)?;
        existing.extend(found.into_iter().map(|found| found.name));
        existing.retain(|name| name.starts_with(&generated_prefix(service, task.slot)));
    }
    for (name, refusal) in data::left_by_image(task, &declared, predecessor.as_ref(), &existing) {
        let query = VolumeQuery {
            names: vec![name],
            ..VolumeQuery::default()
        };
        let found = volumes.survey(&query).await.map_err(temporary)?;
        if let Some(found) = found.into_iter().find(|found| !found.empty) {
            return Ok(Some(FoundVolume { refusal, ..found }));
        }
    }
    Ok(None)
}

/// Comes before anything that can fail the task: enough failures remove the predecessor, and its anonymous volumes with it.
pub async fn adopt_from_predecessor(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    if !volumes::generates_names(task) {
        return Ok(());
    }
    let (own_service, own_slot) = (task.service.name.clone(), task.slot);
    let own_stack = task
        .spec
        .container_spec
        .as_ref()
        .and_then(|spec| spec.labels.get(STACK).cloned());
    adopt(runner, move |service, slot, stack| {
        service == own_service && slot == own_slot && stack == own_stack.as_ref()
    })
    .await
}

/// Runs to its end even if the caller is dropped.
async fn adopt(
    runner: &TaskRunner,
    wanted: impl Fn(&str, u64, Option<&String>) -> bool + Send + Sync + 'static,
) -> Result<(), TaskError> {
    let engine = runner.engine.clone();
    let adopted = shoal_node_spawn::spawn(async move { engine.adopt_volumes(wanted).await });
    adopted.await.map_err(temporary)?.map_err(temporary)
}

/// Completes the mounts of a task's container. The holds must be kept until it is created.
pub async fn prepare(
    runner: &TaskRunner,
    task: &Task,
    image_id: Option<&str>,
    request: &mut CreateRequest,
) -> Result<Vec<VolumeHold>, TaskError> {
    let holds = hold_current(runner, task).await?;
    check_image(runner, task, image_id).await?;
    volumes::set_bind_creation(task, &mut request.host_config);
    if volumes::generates_names(task) {
        let image = runner
            .images
            .find(image_id.unwrap_or(&request.config.image))
            .map_err(fatal)?;
        for name in volumes::generate(task, &mut request.host_config, image.config.config.volumes.keys()) {
            let labels = runner.inventory.volumes.labels(&name).unwrap_or_default();
            volumes::check_owner(task, &name, &labels).map_err(fatal)?;
        }
    }
    accept_new(runner, task, request).await;
    Ok(holds)
}

/// Refuses data that is missing, or older than the managers knew it to be.
pub async fn hold_current(runner: &TaskRunner, task: &Task) -> Result<Vec<VolumeHold>, TaskError> {
    let holds = hold_existing(runner, task).await?;
    check_versions(runner, task).await?;
    check_backup_counts(runner, task).await?;
    Ok(holds)
}

/// Refuses a restart without the data that the container had. The task itself lists only what existed before its first start.
pub async fn check_used(
    runner: &TaskRunner,
    task: &Task,
    container: &ContainerInspect,
) -> Result<(), TaskError> {
    let options = ServiceOptions::of(&task.service.labels);
    if task.slot == 0 || !data::is_guarded(&task.service.labels) || options.affinity == Affinity::None {
        return Ok(());
    }
    let writable = task.spec.mounts().filter(|mount| !mount.read_only);
    let folders = writable.filter_map(|mount| data::data_folder(mount, &options));
    let volumes = container.mounts.iter().filter(|mount| mount.driver == "local");
    let names = folders.chain(volumes.map(|mount| mount.name.as_str()));
    let names: Vec<String> = names.map(str::to_owned).collect();
    let held = runner.inventory.volumes.hold_existing(&names).await;
    let (_, Some(name)) = held.map_err(temporary)? else {
        let table = runner.inventory.volumes.table().clone();
        let find = move || table.find_reverted(&table.remembered_counts(&names));
        let reverted = shoal_node_spawn::spawn_blocking(find).await.map_err(temporary)?;
        return reverted.map_or(Ok(()), |name| {
            Err(TaskError::NodeFault(format!(
                "{name} on this node is older than its newest backup, as if its disk was reverted: mount the current disk, or \
                 bring a manager back and see `shoal status`"
            )))
        });
    };
    let (kind, restart) = match name.starts_with('/') {
        true => ("host path", ""),
        false => ("volume", " and restart the daemon"),
    };
    Err(TaskError::NodeFault(format!(
        "{kind} {name} is missing on this node, which had its data: mount its disk{restart}"
    )))
}

/// The managers expect no data in these mounts: they are new, or a user has released them.
async fn accept_new(runner: &TaskRunner, task: &Task, request: &CreateRequest) {
    let options = ServiceOptions::of(&task.service.labels);
    if task.slot == 0 {
        return;
    }
    for mount in request.host_config.mounts.iter() {
        let folder = data::data_folder(mount, &options).filter(|_| !mount.read_only);
        let is_named = mount.kind == MountType::Volume && !mount.source.is_empty();
        if let Some(name) = folder.or(is_named.then_some(mount.source.as_str()))
            && task.existing_volumes.iter().all(|own| own != name)
        {
            runner.inventory.volumes.accept(name).await;
        }
    }
}

/// The engine would create an empty volume in the place of a missing one.
async fn hold_existing(runner: &TaskRunner, task: &Task) -> Result<Vec<VolumeHold>, TaskError> {
    if task.existing_volumes.is_empty() {
        return Ok(Vec::new());
    }
    let held = runner
        .inventory
        .volumes
        .hold_existing(&task.existing_volumes)
        .await;
    match held.map_err(temporary)? {
        (holds, None) => Ok(holds),
        (_, Some(name)) => Err(TaskError::NodeFault(format!(
            "{} {name} is missing on this node, which had its data: see `shoal status` for a copy that has moved, \
             restore it, or start without the data by `shoal volume release {name}`",
            if name.starts_with('/') {
                "host path"
            } else {
                "volume"
            }
        ))),
    }
}

/// A reverted disk has the right volumes with old contents.
async fn check_versions(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    if task.volume_versions.is_empty() {
        return Ok(());
    }
    let (table, required) = (
        runner.inventory.volumes.table().clone(),
        task.volume_versions.clone(),
    );
    let found = shoal_node_spawn::spawn_blocking(move || table.versions(required.keys())).await;
    let found = found.map_err(temporary)?.map_err(temporary)?;
    let mut required = task.volume_versions.iter();
    match required.find(|(name, newest)| found.get(*name).is_some_and(|own| own.is_behind(newest))) {
        None => Ok(()),
        Some((name, _)) => Err(TaskError::NodeFault(format!(
            "volume {name} on this node is older than its standby copy: see `shoal service standby`"
        ))),
    }
}

async fn check_backup_counts(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    if task.backup_counts.is_empty() {
        return Ok(());
    }
    let (table, required) = (
        runner.inventory.volumes.table().clone(),
        task.backup_counts.clone(),
    );
    let reverted = shoal_node_spawn::spawn_blocking(move || table.find_reverted(&required)).await;
    reverted.map_err(temporary)?.map_or(Ok(()), |name| {
        Err(TaskError::NodeFault(format!(
            "volume {name} on this node is older than its newest backup: see `shoal status`"
        )))
    })
}

/// Also those that were adopted after the task was created.
pub fn generated(task: &Task, container: &ContainerInspect) -> Vec<String> {
    let mounts = container.mounts.iter().filter(|mount| {
        mount.kind == MountType::Volume
            && mount.name == volumes::generated_name(&task.service.name, task.slot, &mount.destination)
            && !task.spec.mounts().any(|named| named.source == mount.name)
    });
    mounts.map(|mount| mount.name.clone()).collect()
}

/// Asks the managers which volumes pruning has to keep.
pub struct ClusterServices(pub Peers);

#[async_trait]
impl ServiceVolumes for ClusterServices {
    async fn needed(&self, names: Vec<String>) -> Result<Vec<String>, String> {
        let needed = self.0.needed_volumes(names).await;
        needed.map_err(|status| match status.code() {
            tonic::Code::Unimplemented => "this node's manager runs an earlier release".to_owned(),
            _ => status.message().to_owned(),
        })
    }
}
