//! A task's project files on this node.

use crate::TaskRunner;
use crate::image::{RETRY_PAUSE, SILENT_NODE_TIMEOUT};
use shoal_api_types::container::ContainerInspect;
use shoal_api_types::mount::MountType;
use shoal_node_agent::TaskError;
use shoal_node_core_host::project_files::{Reference, of_mount, seed};
use shoal_node_peers::PeerNodes;
use shoal_node_seeding::{Seed, skipped_files, written_file};
use shoal_raft_objects::{FolderQuery, FoundFolder, Task};
use std::path::Path;
use std::sync::Arc;
use tokio::time::{Instant, sleep};

/// Copies them from other nodes.
pub async fn fetch(runner: &TaskRunner, task: &Task) -> Result<(), TaskError> {
    for mount in task.spec.mounts() {
        let Some(files) = of_mount(mount) else { continue };
        match bring(runner, &files.image_id()).await {
            Ok(()) => {}
            // The volume may have them already. If not, the start fails.
            Err(error) if mount.kind == MountType::Volume => {
                tracing::warn!(%files, error, "could not get the project files of a task");
            }
            Err(error) => {
                return Err(TaskError::Fatal(format!(
                    "could not get the project's files for {}: {error}; `shoal stack deploy` sends them again",
                    mount.target
                )));
            }
        }
    }
    Ok(())
}

async fn bring(runner: &TaskRunner, id: &str) -> Result<(), String> {
    if runner.images.find(id).is_ok() {
        return Ok(());
    }
    let deadline = Instant::now() + SILENT_NODE_TIMEOUT;
    loop {
        let others = Arc::new(PeerNodes::new(runner.peers()));
        let Err(error) = runner.images.bring(id, None, others, "").await else {
            return Ok(());
        };
        if Instant::now() >= deadline || !runner.peers().is_some_and(|peers| peers.retry_shunned()) {
            return Err(error.to_string());
        }
        sleep(RETRY_PAUSE).await;
    }
}

pub async fn examine(runner: &TaskRunner, query: &FolderQuery) -> Result<FoundFolder, String> {
    let mut seed = Seed {
        subpath: query.subpath.clone(),
        version: query.seed.clone(),
        layer: None,
        ignored: Vec::new(),
    };
    if let Some(id) = Reference::parse(&query.seed).map(|files| files.image_id()) {
        bring(runner, &id).await?;
        let image = runner.images.find(&id).map_err(|error| error.to_string())?;
        seed.layer = image.lower.first().cloned();
    }
    let volume = runner.inventory.volumes.table().path(&query.volume);
    let read = shoal_node_spawn::spawn_blocking(move || match seed.version.is_empty() {
        true => written_file(&volume, &seed.subpath).map(Vec::from_iter),
        false => skipped_files(&volume, &seed),
    });
    let files = read.await.map_err(|error| error.to_string())?;
    Ok(FoundFolder {
        query: query.clone(),
        files: files.map_err(|error| error.to_string())?,
    })
}

/// Which of the project's changes did not reach the task's volumes.
pub fn warnings(task: &Task, container: &ContainerInspect) -> Vec<String> {
    let seeded = task.spec.mounts().filter(|mount| seed(mount).is_some());
    let warnings = seeded.filter_map(|mount| {
        let point = container.mounts.iter().find(|point| point.name == mount.source)?;
        let subpath = &mount.volume_options.as_ref()?.subpath;
        let warning = shoal_node_seeding::warning(Path::new(&point.source), subpath)?;
        Some(format!("{}: {warning}", mount.target))
    });
    warnings.take(8).collect()
}
