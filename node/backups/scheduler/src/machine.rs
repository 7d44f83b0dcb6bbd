//! Pauses the targets if the data root comes from another machine, whose original may still write to them.

use crate::Scheduler;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::PauseReason;
use shoal_node_core_backup::machine::Machine;
use shoal_node_os::file;
use shoal_raft_objects::BackupTarget;
use std::path::{Path, PathBuf};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// This machine, while the data root still names another.
pub(crate) struct Copied {
    path: PathBuf,
    present: Machine,
    former: Machine,
}

impl Copied {
    /// Otherwise records this machine. Without a readable record, nothing is known to be copied.
    pub fn detect(data_root: &Path) -> Option<Self> {
        let text = |path: &str| file::read_text(path).unwrap_or_default().trim().to_owned();
        let present = Machine {
            product_uuid: text("/sys/class/dmi/id/product_uuid"),
            machine_id: text("/etc/machine-id"),
            hostname: text("/proc/sys/kernel/hostname"),
            addresses: shoal_node_membership::external_addresses().into_iter().collect(),
        };
        let path = data_root.join("machine.json");
        let stored = file::read(&path, FILE_BYTES_MAX).ok().flatten();
        match stored.and_then(|bytes| serde_json::from_slice(&bytes).ok()) {
            Some(former) if present.is_other_than(&former) => {
                return Some(Self {
                    path,
                    present,
                    former,
                });
            }
            Some(former) if present == former => {}
            _ => save(&path, &present),
        }
        None
    }
}

fn save(path: &Path, machine: &Machine) {
    let bytes = serde_json::to_vec(machine).map_err(std::io::Error::other);
    if let Err(error) = bytes.and_then(|bytes| file::replace(path, &bytes, 0o600)) {
        tracing::warn!(%error, path = %path.display(), "could not save this machine's identity");
    }
}

impl Scheduler {
    /// A manager that follows a leader has rejoined its cluster, and pauses nothing.
    pub(crate) async fn pause_if_copied(&self) -> Result<()> {
        let mut pending = self.copied.lock().await;
        let Some(copied) = pending.as_ref() else {
            return Ok(());
        };
        let raft = self.swarm.member_status().and_then(|member| member.raft);
        if self.leads() {
            let pause = |all: &mut Vec<BackupTarget>| {
                for target in all {
                    target.paused = Some(PauseReason::Restored);
                }
                Ok(())
            };
            let paused = self.swarm.change(&pause).await;
            paused.map_err(|error: Error| error.context("could not pause the backups of a copied host"))?;
            tracing::warn!(
                former = copied.former.hostname,
                "the data root comes from another machine, so any backup targets are paused; see \"shoal status\""
            );
        } else if !raft.is_some_and(|raft| raft.has_quorum && !raft.leader) {
            return Ok(());
        }
        if let Some(copied) = pending.take() {
            let _ = shoal_node_spawn::spawn_blocking(move || save(&copied.path, &copied.present)).await;
        }
        Ok(())
    }
}
