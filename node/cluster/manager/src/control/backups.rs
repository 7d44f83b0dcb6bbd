//! The manager's part in scheduled backups. `node/backups/scheduler` runs them.

use super::Control;
use crate::feature_level::{Scope, require};
use shoal_api_backend::{Class, Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{Policy, RestorePlan, Source, SourceKind, SourceStatus, Subject};
use shoal_node_core_backup::history;
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_node_core_cluster::volumes::restore_hold;
use shoal_raft_consensus::State;
use shoal_raft_objects::{BackupSource, FeatureLevel, NodeId, Role, ServiceSpec, Time};
use std::collections::BTreeSet;

pub(super) fn of_service(state: &State, name: &str, wall: Time) -> Vec<SourceStatus> {
    let targets: Vec<_> = state.backup_targets().iter().cloned().collect();
    let own = state.backup_sources().iter().filter(|record| {
        let subject = &record.source.subject;
        subject.kind == SourceKind::Service && subject.members.iter().any(|member| member == name)
    });
    let own: Vec<_> = own.cloned().collect();
    shoal_node_core_backup::statuses(&targets, &own, Timestamp::from_unix_nanos(wall.0.into()))
}

/// The policy that `spec` gives `source`, if that is one of its own.
fn policy_for(state: &State, spec: &ServiceSpec, source: &Source) -> Option<Policy> {
    let is_own = source.subject.kind == SourceKind::Service && source.subject.owner == spec.name;
    let target = state
        .backup_target(&source.target.as_str().into())
        .filter(|_| is_own)?;
    history::requested(&spec.labels, target)
}

impl Control {
    /// Stops the services, and keeps them from starting until [`Self::release_restore`].
    pub async fn hold_for_restore(&self, plan: &RestorePlan, services: &BTreeSet<String>) -> Result<()> {
        let (ledger, feature) = (
            &self.manager.ledger,
            "stopping services for a restore or a backup",
        );
        let state = ledger.current().await?;
        let is_supported = state
            .nodes()
            .iter()
            .all(|node| node.role != Role::Manager || node.description.feature_level() >= FeatureLevel::V8);
        if !is_supported {
            let message = format!(
                "{feature} needs a newer version of Shoal on every manager: finish the upgrade, or use `shoal backup restore`"
            );
            return Err(Error::new(Class::NotImplemented, message));
        }
        let level = if plan.steps.is_empty() {
            FeatureLevel::V6
        } else {
            FeatureLevel::V8
        };
        require(ledger, Scope::Managers, level, feature).await?;
        let decide = |state: &State| {
            Ok((
                restore_hold::hold(state, plan, services, ledger.now()).map_err(Error::conflict)?,
                (),
            ))
        };
        ledger.change(decide).await
    }

    pub async fn release_restore(&self, id: i64, starts: bool) -> Result<()> {
        self.manager
            .ledger
            .change(|state| Ok((restore_hold::release(state, id, starts), ())))
            .await
    }

    pub async fn fail_restore(&self, id: i64, why: &str) -> Result<()> {
        self.manager
            .ledger
            .change(|state| Ok((restore_hold::fail(state, id, why), ())))
            .await
    }

    /// Keeps `spec`, which is about to be written, from expiring more snapshots than the present policy. Returns a warning.
    pub(super) async fn hold_history(&self, spec: &ServiceSpec) -> Result<Option<String>> {
        let now = Timestamp::from_unix_nanos(crate::ids::now().0.into());
        self.change_sources(spec, |_, source, new| history::hold(source, new, now))
            .await?;
        let state = self.manager.ledger.state();
        let mut sources = state.backup_sources().iter().map(|record| &record.source);
        Ok(sources.find_map(|source| {
            let held = history::longer_than(source, &policy_for(&state, spec, source)?)?;
            Some(format!(
                "its backups are still kept by the rule {}: the shorter retention takes effect when an admin runs `shoal backup approve {}`",
                held.keep, spec.name
            ))
        }))
    }

    /// Ends the holds if an admin has lowered `keep`. One who raises it may be undoing the change that caused them.
    pub(super) async fn release_history(&self, old: &ServiceSpec, spec: &ServiceSpec) -> Result<()> {
        let release = |state: &State, source: &mut Source, new: &Policy| {
            if policy_for(state, old, source).is_some_and(|old| history::is_reduced(new, &old)) {
                history::release(source);
            }
        };
        self.change_sources(spec, release).await
    }

    async fn change_sources(
        &self,
        spec: &ServiceSpec,
        change: impl Fn(&State, &mut Source, &Policy) + Sync,
    ) -> Result<()> {
        let state = self.manager.ledger.state();
        let is_own = |source: &Source| policy_for(&state, spec, source).is_some();
        if !state.backup_sources().iter().any(|record| is_own(&record.source)) {
            return Ok(());
        }
        let apply = |all: &mut Vec<BackupSource>| {
            for BackupSource { source, .. } in all {
                if let Some(new) = policy_for(&state, spec, source) {
                    change(&state, source, &new);
                }
            }
            Ok(())
        };
        self.change_stored(&apply).await
    }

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
