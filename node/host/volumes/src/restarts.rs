//! Keeps a restart policy from starting a container on what a disk had covered. A user's start is never refused.

use crate::containers::Mounts;
use crate::error::{Error, Result, blocking};
use crate::host_paths::HostPaths;
use crate::table::VolumeTable;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::data::is_system_path;
use std::time::Duration;
use tokio::time::Instant;

const TIMEOUT: Duration = Duration::from_secs(2);

impl VolumeTable {
    /// Remembers the disks of the writable host paths. With `by_policy`, fails if one has lost its disk since the last start.
    pub async fn check_disks(&self, mounts: &Mounts, by_policy: bool) -> Result<()> {
        let (paths, deadline) = (HostPaths::default(), Instant::now() + TIMEOUT);
        for point in mounts.points.iter().filter(|point| point.rw) {
            let path = match point.kind {
                MountType::Bind => Some(point.source.clone()),
                MountType::Volume => self.driver().bound_path(&point.name),
                _ => None,
            };
            let Some(path) = path.filter(|path| !is_system_path(path)) else {
                continue;
            };
            let (table, seen) = (self.clone(), paths.examine_or_parent(&path, deadline).await);
            blocking(move || match table.trace_start(&path, &seen, by_policy) {
                None => Ok(()),
                Some(mount) => Err(Error::conflict(format!(
                    "host path {path} has lost its disk: mount it at {mount}, or use `docker restart` to start without it"
                ))),
            })
            .await?;
        }
        Ok(())
    }
}
