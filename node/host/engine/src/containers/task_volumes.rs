//! The volumes of tasks' containers: who else writes to them, and generated names for anonymous ones, given without a stop.

use super::Containers;
use crate::error::Result;
use crate::state::{Input, Record, View};
use shoal_api_types::event::STACK;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::data::{Predecessor, absolute};
use shoal_node_core_host::task::volumes::generated_name;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The service and slot of a task's container, from its original name. A global service has a node's id for a slot.
fn replica(record: &Record) -> Option<(&str, u64)> {
    record.task_id()?;
    let mut parts = record.config.labels.get("com.docker.swarm.task.name")?.split('.');
    Some((parts.next()?, parts.next()?.parse().unwrap_or(0)))
}

impl Containers {
    /// Describes the conflict if this running container is Compose's copy of a running task.
    pub fn conflict_with_task(&self, view: &View) -> Option<String> {
        view.phase()
            .is_live()
            .then(|| crate::launch::second_server::find(&self.registry, &view.record))?
    }

    /// The last started container of a replica.
    pub fn predecessor(&self, service: &str, slot: u64) -> Option<Predecessor> {
        let views = self.snapshot().into_iter();
        let own = views.filter(|view| {
            !view.gone && view.state.started_at.0 > 0 && replica(&view.record) == Some((service, slot))
        });
        let last = own.max_by_key(|view| view.state.started_at.0)?;
        let with_source = |path: String| {
            let mut points = last.record.mounts.iter().map(|mount| &mount.point);
            let source = match points.find(|point| point.rw && absolute(&point.destination) == path) {
                Some(point) if point.kind == MountType::Volume => point.name.clone(),
                Some(point) if point.kind == MountType::Bind => point.source.clone(),
                _ => String::new(),
            };
            (path, source)
        };
        let declared = last.record.config.volumes.iter().map(|(path, _)| absolute(path));
        Some(Predecessor {
            volumes: declared.map(with_source).collect(),
            is_running: last.phase().is_live(),
        })
    }

    /// For the last started container of each replica that `wanted` accepts by service, slot and stack. The caller must not
    /// drop the future.
    pub async fn adopt_volumes(&self, wanted: impl Fn(&str, u64, Option<&String>) -> bool) -> Result<()> {
        let mut views: Vec<Arc<View>> = self.registry.all().iter().map(|handle| handle.view()).collect();
        views.retain(|view| !view.gone && view.state.started_at.0 > 0);
        views.sort_by_key(|view| view.state.started_at.0);
        let mut newest = BTreeMap::new();
        for view in &views {
            if let Some((service, slot)) = replica(&view.record)
                && wanted(service, slot, view.record.config.labels.get(STACK))
            {
                newest.insert((service, slot), view);
            }
        }
        for ((service, slot), view) in newest {
            for mount in view.record.mounts.iter().filter(|mount| mount.anonymous) {
                let (old, new) = (
                    &mount.point.name,
                    generated_name(service, slot, &mount.point.destination),
                );
                let renamed = self.rename_volume(view, old, &new).await;
                renamed.map_err(|e| e.context(format!("could not rename volume {old} to {new}")))?;
            }
        }
        Ok(())
    }

    async fn rename_volume(&self, owner: &View, old: &str, new: &str) -> Result<()> {
        let volumes = self.actors.volumes();
        let stack = owner.record.config.labels.get(STACK);
        let labels = stack
            .map(|stack| (STACK.to_owned(), stack.clone()))
            .into_iter()
            .collect();
        let _hold = volumes
            .name_anonymous(old, new, labels, owner.state.started_at)
            .await?;
        for user in volumes.users_of(old, "") {
            // One that is being removed needs no update.
            if let Ok(handle) = self.registry.get(&user) {
                let _ = handle.ask(Input::FollowVolumes).await;
            }
        }
        Ok(())
    }
}
