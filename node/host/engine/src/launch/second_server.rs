//! Compose's copy of a stack's service, on the data of that service's task. Any other container may mount that data.

use crate::error::{Result, conflict};
use crate::state::{Record, Registry};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::VOLUME_SHARED;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::data::{Location, repository};
use shoal_node_core_host::task::shared_network::SERVICE_NAME;

pub fn refuse(registry: &Registry, record: &Record) -> Result<()> {
    match find(registry, record) {
        None => Ok(()),
        Some(why) => Err(conflict(format!(
            "cannot start container {}: {why}. Use `docker compose run --no-deps`, or stop the stack first; if they can share \
             the data, set the container label {VOLUME_SHARED}=true",
            record.name
        ))),
    }
}

/// Describes the conflict between `record` and a running task.
pub fn find(registry: &Registry, record: &Record) -> Option<String> {
    let key = label(record, "com.docker.compose.service")?;
    // An image that Compose built has the other labels too.
    let is_one_off = label(record, "com.docker.compose.oneoff")? == "True";
    let own: Vec<Location> = written(record).collect();
    if own.is_empty() || record.task_id().is_some() || label(record, VOLUME_SHARED) == Some("true") {
        return None;
    }
    registry.all().iter().find_map(|handle| {
        let view = handle.view();
        let task = &*view.record;
        task.task_id().filter(|_| view.phase().is_live())?;
        let (stack, service) = (label(task, STACK)?, label(task, SERVICE_NAME)?);
        let is_same_file = label(record, "com.docker.compose.project") == Some(stack)
            || task.image_id == record.image_id
            || repository(&task.config.image) == repository(&record.config.image);
        let is_server = !is_one_off || (&task.path, &task.args) == (&record.path, &record.args);
        if service != format!("{stack}_{key}") || !is_same_file || !is_server {
            return None;
        }
        let data = written(task).find(|theirs| own.iter().any(|own| own.overlap(theirs).is_some()))?;
        Some(format!(
            "it is Compose's copy of service {service}, whose task writes to the same {data}"
        ))
    })
}

fn label<'a>(record: &'a Record, key: &str) -> Option<&'a str> {
    record.config.labels.get(key).map(String::as_str)
}

fn written(record: &Record) -> impl Iterator<Item = Location> {
    let points = record.mounts.iter().map(|mount| &mount.point);
    points
        .filter(|point| point.rw)
        .filter_map(|point| match point.kind {
            MountType::Volume => Location::of(&point.name),
            MountType::Bind => Location::of(&point.source),
            _ => None,
        })
}
