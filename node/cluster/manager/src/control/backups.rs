//! The manager's part in scheduled backups. `node/backups/scheduler` runs them.

use super::Control;
use shoal_api_backend::{Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{SourceKind, SourceStatus, Subject};
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_raft_consensus::State;
use shoal_raft_objects::{NodeId, Time};

pub(super) fn of_service(state: &State, name: &str, wall: Time) -> Vec<SourceStatus> {
    let targets: Vec<_> = state.backup_targets().iter().cloned().collect();
    let own = state.backup_sources().iter().filter(|record| {
        let subject = &record.source.subject;
        subject.kind == SourceKind::Service && subject.members.iter().any(|member| member == name)
    });
    let own: Vec<_> = own.cloned().collect();
    shoal_node_core_backup::statuses(&targets, &own, Timestamp::from_unix_nanos(wall.0.into()))
}

impl Control {
    /// Makes all volumes that were restored on `node` current, in one proposal.
    pub async fn use_restored(&self, subject: &Subject, volumes: &[String], node: &NodeId) -> Result<()> {
        self.write_records(|state| {
            Restore::new(state, subject, volumes)
                .writes(node)
                .map_err(Error::conflict)
        })
        .await
    }
}
