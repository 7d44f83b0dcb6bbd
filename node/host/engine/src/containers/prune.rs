//! `docker container prune`.

use super::Containers;
use crate::error::Result;
use crate::filters::until;
use crate::state::Owner;
use shoal_api_backend::RemoveContainer;
use shoal_api_types::container::PruneReport;
use shoal_api_types::{Filters, Slice};
use shoal_node_core_host::lifecycle::Phase;

impl Containers {
    pub async fn prune(&self, filters: Filters) -> Result<PruneReport> {
        let until = until(&filters)?;
        let mut deleted: Vec<String> = Vec::new();
        let mut space_reclaimed = 0;
        for handle in self.registry.all() {
            let view = handle.view();
            let label = |key: &str| view.record.config.labels.get(key).map(String::as_str);
            let excluded = filters.contains("label!") && filters.matches_labels("label!", label);
            let idle = matches!(view.phase(), Phase::Created | Phase::Exited | Phase::Dead);
            let old = until.is_none_or(|t| view.record.created < t);
            let is_needed = match view.record.owner() {
                // It reads restart counts and earlier logs from exited containers.
                Owner::Kubelet => true,
                // A prepared task waits for its start.
                Owner::Cluster => view.phase() == Phase::Created,
                Owner::User => false,
            };
            if is_needed || !idle || !old || excluded || !filters.matches_labels("label", label) {
                continue;
            }
            let size = self.images.usage(handle.id()).await.unwrap_or(0);
            let options = RemoveContainer::default();
            if self.remove(handle.id(), options).await.is_ok() {
                space_reclaimed += size;
                deleted.push(handle.id().to_string());
            }
        }
        self.events.pruned("container", space_reclaimed);
        let containers_deleted = if deleted.is_empty() {
            Slice::nil()
        } else {
            deleted.into()
        };
        Ok(PruneReport {
            containers_deleted,
            space_reclaimed,
        })
    }
}
