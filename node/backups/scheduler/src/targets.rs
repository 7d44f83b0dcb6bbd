//! Adds, changes, pauses and removes targets.

use crate::store::{no_target, no_targets};
use crate::{Scheduler, now};
use shoal_api_backend::{Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    AddTarget, PauseReason, Repository, Source, SourceKind, TargetSummary, UpdateTarget,
};
use shoal_api_types::labels::check_target_name;
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::target::{
    CLUSTER, check_key, check_policy, credentials, overlaps, parse_url, repository,
};
use shoal_node_core_backup::{continuity, history, records};
use shoal_raft_objects::{BackupSource, BackupTarget, Time};
use std::time::Duration;
use tokio::time::timeout;

const TARGETS_MAX: usize = 16;
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

impl Scheduler {
    pub(crate) async fn summaries(&self, targets: Vec<BackupTarget>) -> Result<Vec<TargetSummary>> {
        let nodes = if targets.is_empty() {
            Vec::new()
        } else {
            self.nodes()
        };
        let warnings = self.check_nodes(nodes).await;
        let mut sources = self.stored_sources().await?;
        sources.retain(|source| source.subject.kind != SourceKind::Cluster);
        let summary = |target: BackupTarget| TargetSummary {
            sources: sources
                .iter()
                .filter(|source| source.target == target.name)
                .count(),
            name: target.name,
            url: target.url,
            paused: target.paused,
            default: target.default,
            policy: match target.default {
                true => history::with_defaults(&target.policy),
                false => Default::default(),
            },
            append_only: target.append_only,
            warnings: warnings.clone(),
            created_at: Timestamp::from_unix_nanos(target.meta.created_at.0.into()),
        };
        Ok(targets.into_iter().map(summary).collect())
    }

    pub(crate) async fn add(&self, request: AddTarget) -> Result<TargetSummary> {
        check_target_name(&request.name).map_err(Error::invalid)?;
        check_key(&request.key.0).map_err(Error::invalid)?;
        check_policy(&request.policy, request.default).map_err(Error::invalid)?;
        let url = parse_url(&request.url).map_err(Error::invalid)?;
        let mut target = BackupTarget {
            id: request.name.clone().into(),
            name: request.name,
            key: request.key,
            credentials: credentials(&url, request.credentials).map_err(Error::invalid)?,
            url,
            append_only: request.append_only,
            default: request.default,
            policy: request.policy,
            ..BackupTarget::default()
        };
        check_new(&self.swarm.stored().await?, &target)?;
        let state = Repository {
            may_init: true,
            ..repository(&target, CLUSTER)
        };
        let catalog = self.jobs.probe(&state).await.map_err(api_error)?;
        target.paused = catalog.as_ref().map(|_| PauseReason::Existing);

        let guard = self.cataloging.lock().await;
        check_new(&self.swarm.stored().await?, &target)?;
        // An interrupted removal may have left some.
        self.remove_sources(&target.name).await?;
        let catalog = catalog.unwrap_or_default();
        self.store_target(&target, catalog.clone()).await?;
        drop(guard);
        self.discover().await?;
        let stored = self.target(&target.name).await?;
        self.continue_series(&stored, &catalog).await?;
        Ok(self.summaries(vec![stored]).await?.remove(0))
    }

    /// Stores or replaces the target, and adds the sources of its catalog that are unknown here.
    pub(crate) async fn adopt_target(&self, target: BackupTarget, catalog: Vec<Source>) -> Result<()> {
        let _guard = self.cataloging.lock().await;
        self.store_target(&target, catalog).await
    }

    async fn store_target(&self, target: &BackupTarget, catalog: Vec<Source>) -> Result<()> {
        // The sources come first: without their identities, empty volumes could supersede the backups.
        let import = |all: &mut Vec<BackupSource>| {
            for mut source in continuity::recovered_catalog(&catalog) {
                source.target.clone_from(&target.name);
                if !all.iter().any(|known| records::is_same(&known.source, &source)) {
                    all.push(source.into());
                }
            }
            Ok(())
        };
        self.swarm.change(&import).await?;
        let put = |all: &mut Vec<BackupTarget>| {
            let mut new = target.clone();
            new.meta.created_at = Time(now().unix_nanos() as i64);
            all.retain(|other| other.name != new.name);
            all.push(new);
            Ok(())
        };
        self.swarm.change(&put).await
    }

    pub(crate) async fn change(&self, name: &str, request: UpdateTarget) -> Result<()> {
        let old = self.target(name).await?;
        check_policy(&request.policy, request.default.unwrap_or(old.default)).map_err(Error::invalid)?;
        let mut new = old.clone();
        if let Some(url) = &request.url {
            new.url = parse_url(url).map_err(Error::invalid)?;
            check_address(&self.swarm.stored().await?, &new)?;
        }
        if let Some(mut given) = request.credentials {
            let stored = old.credentials.clone().unwrap_or_default();
            for (value, stored) in [
                (&mut given.region, stored.region),
                (&mut given.ca_certificate, stored.ca_certificate),
            ] {
                if value.is_empty() {
                    *value = stored;
                }
            }
            new.credentials = Some(given);
        }
        new.credentials = credentials(&new.url, new.credentials).map_err(Error::invalid)?;
        if new != old {
            self.jobs
                .probe(&repository(&new, CLUSTER))
                .await
                .map_err(api_error)?;
        }
        let apply = |all: &mut Vec<BackupTarget>| {
            let stored = all
                .iter_mut()
                .find(|other| other.name == name && other.key == new.key);
            let stored = stored.ok_or_else(|| no_target(name))?;
            stored.policy = request.policy.or(&stored.policy);
            stored.url.clone_from(&new.url);
            stored.credentials.clone_from(&new.credentials);
            stored.default = request.default.unwrap_or(stored.default);
            stored.append_only = request.append_only.unwrap_or(stored.append_only);
            Ok(())
        };
        self.swarm.change(&apply).await?;
        // The change may be the remedy, so the backoff starts again.
        let retry = |all: &mut Vec<BackupSource>| {
            for BackupSource { source, .. } in all.iter_mut().filter(|record| record.source.target == name) {
                source.retention_failure = None;
                source.failure.iter_mut().for_each(|failure| failure.count = 1);
            }
            Ok(())
        };
        self.swarm.change(&retry).await
    }

    pub(crate) async fn remove(&self, name: &str, force: bool) -> Result<()> {
        let remedy = match self.target(name).await?.default {
            true => format!("run `shoal backup target update --default=false {name}`"),
            false => "change its label shoal.backup".into(),
        };
        if !force {
            self.discover().await?;
            let is_user = |source: &Source| {
                source.target == name
                    && source.active
                    && !source.awaits_approval()
                    && source.subject.kind != SourceKind::Cluster
            };
            if let Some(user) = self.stored_sources().await?.into_iter().find(is_user) {
                return Err(Error::conflict(format!(
                    "{} is backed up to target {name}: {remedy} first, or pass --force",
                    user.subject.owner
                )));
            }
        }
        let _guard = self.cataloging.lock().await;
        let remove = |all: &mut Vec<BackupTarget>| {
            all.retain(|target| target.name != name);
            Ok(())
        };
        self.swarm.change(&remove).await?;
        let _ = timeout(CANCEL_TIMEOUT, self.turns.writes_ended(&[name.to_owned()])).await;
        self.remove_sources(name).await?;
        Box::pin(self.announce_protected(&Default::default())).await
    }

    async fn remove_sources(&self, target: &str) -> Result<()> {
        let remove = |all: &mut Vec<BackupSource>| {
            all.retain(|record| record.source.target != target);
            Ok(())
        };
        self.swarm.change(&remove).await
    }

    pub(crate) async fn pause(&self, name: Option<&str>, paused: bool) -> Result<Vec<String>> {
        self.pause_if_copied().await?;
        let all = self.swarm.stored::<BackupTarget>().await?.into_iter();
        let names: Vec<_> = all
            .map(|target| target.name)
            .filter(|own| name.is_none_or(|name| name == own))
            .collect();
        if names.is_empty() {
            return Err(name.map_or_else(no_targets, no_target));
        }
        for name in &names {
            if !paused && !matches!(self.target(name).await?.paused, None | Some(PauseReason::User)) {
                self.take_over_series(name).await?;
            }
        }
        let apply = |all: &mut Vec<BackupTarget>| {
            for target in all.iter_mut().filter(|target| names.contains(&target.name)) {
                target.paused = paused.then(|| target.paused.unwrap_or(PauseReason::User));
            }
            Ok(())
        };
        self.swarm.change(&apply).await?;
        if paused {
            let _ = timeout(CANCEL_TIMEOUT, self.turns.writes_ended(&names)).await;
        }
        Ok(names)
    }
}

fn check_new(all: &[BackupTarget], new: &BackupTarget) -> Result<()> {
    if all.iter().any(|other| other.name == new.name) {
        return Err(Error::conflict(format!(
            "backup target {} already exists: change it with `shoal backup target update`",
            new.name
        )));
    }
    if all.len() >= TARGETS_MAX {
        return Err(Error::conflict(format!(
            "there are already {TARGETS_MAX} backup targets: remove one first"
        )));
    }
    check_address(all, new)
}

fn check_address(all: &[BackupTarget], new: &BackupTarget) -> Result<()> {
    match all
        .iter()
        .find(|other| other.name != new.name && overlaps(&other.url, &new.url))
    {
        Some(other) => Err(Error::conflict(format!(
            "the address overlaps that of backup target {}: use another prefix or directory",
            other.name
        ))),
        None => Ok(()),
    }
}
