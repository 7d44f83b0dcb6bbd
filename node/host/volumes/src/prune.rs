//! `docker volume prune`: removes what no container and no service needs.

use crate::api::Volumes;
use crate::error::{Error, Result, blocking};
use crate::host_paths::mount_table;
use crate::table::{ANONYMOUS, VolumeTable};
use async_trait::async_trait;
use shoal_api_types::Filters;
use shoal_api_types::volume::VolumePruneReport;
use shoal_node_drivers_volumes::Volume;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The cluster, as pruning needs it.
#[async_trait]
pub trait ServiceVolumes: Send + Sync + 'static {
    /// Those of `names` that a service would mount on this node, even if it has no task now, and those that may have the
    /// only copy of replaced data.
    async fn needed(&self, names: Vec<String>) -> Result<Vec<String>, String>;
}

/// Whether this node is cut off from a cluster that it has not left.
pub(crate) type IsDetached = Box<dyn Fn() -> bool + Send + Sync>;

impl VolumeTable {
    /// Records that a task mounts or binds these paths, so that only a manager can release their volumes for pruning.
    pub async fn mark_used_by_task(&self, sources: Vec<String>) -> Result<()> {
        let names = sources.iter().flat_map(|path| {
            let parts = path.split('/');
            parts
                .clone()
                .zip(parts.skip(1))
                .filter(|(parent, _)| *parent == "volumes")
        });
        let used: Vec<Volume> = names
            .filter_map(|(_, name)| self.driver().get(name).ok())
            .collect();
        for volume in used.into_iter().filter(|volume| volume.standalone) {
            let driver = self.driver().clone();
            blocking(move || driver.mark_used_by_task(&volume.name).map_err(Error::internal)).await?;
        }
        Ok(())
    }
}

impl Volumes {
    /// From now on, pruning keeps what `services` need.
    pub fn keep_for(&self, services: Arc<dyn ServiceVolumes>) {
        *self.services.write() = Some(services);
    }

    /// While `is_detached`, pruning keeps what it would if no manager responded. A node that was removed while it was down has
    /// the last writes of its services.
    pub fn keep_while(&self, is_detached: impl Fn() -> bool + Send + Sync + 'static) {
        *self.is_detached.write() = Some(Box::new(is_detached));
    }

    /// The volumes to remove, and the names of those that only services keep.
    pub(crate) async fn select_unneeded(&self, filters: &Filters) -> Result<(Vec<Volume>, BTreeSet<String>)> {
        let bad = |v| {
            Error::invalid(format!(
                "invalid filter 'all': strconv.ParseBool: parsing {v:?}: invalid syntax"
            ))
        };
        let all = filters.get_bool("all").map_err(bad)?.unwrap_or(false);
        let mut candidates = self.table.driver().list();
        candidates.retain(|volume| {
            let label = |key: &str| volume.labels.get(key).map(String::as_str);
            let excluded = filters.contains("label!") && filters.matches_labels("label!", label);
            // What options describe (a device, an export) was asked for, and is never rubbish.
            let plain = volume.options.is_empty();
            let wanted = plain && (all || volume.labels.contains_key(ANONYMOUS));
            wanted && !excluded && filters.matches_labels("label", label) && self.is_unused(&volume.name)
        });
        let table = self.table.clone();
        let mut candidates = blocking(move || {
            let (restored, mounts) = (table.recently_restored()?, mount_table().unwrap_or_default());
            candidates.retain(|volume| {
                !restored.contains(&volume.name) && !table.has_own_disk_in(&volume.name, &mounts)
            });
            Ok(candidates)
        })
        .await?;
        let needed = self.needed_by_services(&candidates).await;
        candidates.retain(|volume| !needed.contains(&volume.name));
        Ok((candidates, needed))
    }

    pub(crate) async fn remove_unneeded(&self, filters: &Filters) -> Result<VolumePruneReport> {
        let (unneeded, needed) = self.select_unneeded(filters).await?;
        let mut deleted: Vec<String> = Vec::new();
        let mut space_reclaimed = 0;
        for volume in unneeded {
            let (driver, name) = (self.table.driver().clone(), volume.name.clone());
            let bytes = blocking(move || Ok(driver.usage(&name).unwrap_or(0)))
                .await
                .unwrap_or(0);
            let removal = self.table.remove_unchanged(&volume.name, "", Some(&volume));
            if self.is_unused(&volume.name) && removal.await.is_ok() {
                space_reclaimed += bytes;
                deleted.push(volume.name.clone());
            }
        }
        self.table.pruned(space_reclaimed);
        Ok(VolumePruneReport {
            volumes_deleted: deleted.into(),
            volumes_kept: needed.into_iter().collect(),
            space_reclaimed,
        })
    }

    fn is_unused(&self, name: &str) -> bool {
        !self.table.is_locked(name)
            && !self.table.sessions.is_active(name)
            && self.table.users_of(name, "").is_empty()
            && self.table.binders_of(name).is_empty()
    }

    /// Without a manager, those that a task may have used: a full disk may be what cost the quorum.
    async fn needed_by_services(&self, candidates: &[Volume]) -> BTreeSet<String> {
        let services = self.services.read().clone();
        let is_detached = self.is_detached.read().as_ref().is_some_and(|check| check());
        let names: Vec<String> = candidates.iter().map(|volume| volume.name.clone()).collect();
        let needed = match services {
            _ if names.is_empty() => Ok(names),
            _ if is_detached => Err("this node's membership is not in force".to_owned()),
            Some(services) => services.needed(names).await,
            None => Ok(Vec::new()),
        };
        match needed {
            Ok(needed) => needed.into_iter().collect(),
            Err(error) => {
                tracing::warn!(error, "could not query the volumes that services need");
                let kept = candidates.iter().filter(|volume| {
                    let is_standalone = volume.standalone && !volume.filled;
                    !is_standalone && !volume.labels.contains_key(ANONYMOUS)
                });
                kept.map(|volume| volume.name.clone()).collect()
            }
        }
    }
}
