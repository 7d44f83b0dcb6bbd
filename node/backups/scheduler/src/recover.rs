//! `shoal backup recover`: the images, then the cluster's state, then the target. A repeated request skips what is done.

use crate::Scheduler;
use futures_util::{StreamExt, stream};
use shoal_api_backend::{Engines, Error, Result};
use shoal_api_types::backup::{PauseReason, RecoverRequest, Recovered, Source, SourceKind, StoredSnapshot};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::serials;
use shoal_node_core_backup::target::{CLUSTER, check_key, credentials, parse_url, repository};
use shoal_raft_objects::{BackupSource, BackupTarget};
use std::collections::{BTreeMap, BTreeSet};

const LISTINGS_MAX: usize = 4;
const UNTRUSTED: &str = "the trust policy does not count recovered images as local builds: build and deploy again any that it refuses";

/// Continues without its client.
pub(crate) async fn recover(scheduler: &Scheduler, request: RecoverRequest) -> Result<Recovered> {
    let work = shoal_node_spawn::spawn(run(scheduler.clone(), request));
    work.await.map_err(Error::internal)?
}

async fn run(scheduler: Scheduler, request: RecoverRequest) -> Result<Recovered> {
    let (jobs, swarm) = (&scheduler.jobs, &scheduler.swarm);
    check_key(&request.key.0).map_err(Error::invalid)?;
    let url = parse_url(&request.url).map_err(Error::invalid)?;
    let mut target = BackupTarget {
        key: request.key,
        credentials: credentials(&url, request.credentials.into()).map_err(Error::invalid)?,
        url,
        paused: Some(PauseReason::Restored),
        ..BackupTarget::default()
    };
    let state = jobs
        .saved_state(&repository(&target, CLUSTER), &request.snapshot)
        .await;
    let state = state.map_err(|error| api_error(error.context("could not read the backup")))?;
    (target.id, target.name) = (state.target.clone().into(), state.target.clone());
    let is_member = !swarm.is_single_host();
    check_host(&scheduler, &target, is_member)?;
    if state.has_swarm && !is_member {
        // Before the images, whose download takes minutes.
        swarm.choose_addresses(&request.init)?;
    }

    let snapshots = list_snapshots(&scheduler, &target, &state.sources).await;
    // Tasks start as soon as the state is restored, so their images come first.
    let (images, mut warnings) = jobs.recover_images(&state).await.map_err(api_error)?;
    if is_member {
        warnings.push("this node is already in a recovered swarm, whose state is kept".into());
    } else if state.has_swarm {
        warnings.extend(jobs.recover_swarm(&state, request.init).await?.warnings);
    }
    let cluster = swarm
        .replica()
        .and_then(|replica| replica.state.cluster().cloned());
    if images > 0 && cluster.is_some_and(|cluster| !cluster.trust_policy.is_empty()) {
        warnings.push(UNTRUSTED.into());
    }
    warnings.extend(newer_data(&state.sources, &snapshots));
    let stored = swarm.stored::<BackupTarget>().await?;
    let lost = state
        .other_targets
        .iter()
        .filter(|name| stored.iter().all(|known| known.name != **name));
    warnings.extend(lost.map(|name| {
        format!(
            "the target {name} is not recovered: add it again with `shoal backup target add` and its own key"
        )
    }));
    target.append_only = state.append_only
        || stored
            .iter()
            .any(|old| old.name == target.name && old.append_only);
    (target.default, target.policy) = (state.default.is_some(), state.default.unwrap_or_default());
    scheduler.adopt_target(target, state.sources).await?;
    let catch_up = |all: &mut Vec<BackupSource>| {
        for BackupSource { source, .. } in all {
            if source.target == state.target
                && source.awaits_restore
                && let Some(all) = snapshots.get(&source.repository)
            {
                serials::catch_up(source, all);
            }
        }
        Ok(())
    };
    swarm.change(&catch_up).await?;
    let sources = scheduler.stored_sources().await?.into_iter();
    let sources = sources
        .filter(|source| source.target == state.target && source.awaits_restore && source.last.is_some());
    Ok(Recovered {
        target: state.target.clone(),
        node_id: swarm.known_nodes().0.id,
        time: state.time,
        images,
        sources: sources.map(|source| source.name).collect(),
        warnings,
    })
}

/// A warning if data is newer than the state, whose specs and secrets may not fit it.
fn newer_data(sources: &[Source], snapshots: &BTreeMap<String, Vec<StoredSnapshot>>) -> Option<String> {
    let newer = sources.iter().filter(|source| {
        let all = snapshots.get(&source.repository);
        all.is_some_and(|all| !serials::later(source, all).is_empty())
    });
    let names = Vec::from_iter(newer.map(|source| source.name.as_str()));
    (!names.is_empty()).then(|| {
        format!(
            "the data of {} is newer than this state: if you deployed or changed a secret after the state was saved, deploy \
             the current project too, and then run `shoal data restore NAME` for data that could not be restored before",
            names.join(", ")
        )
    })
}

/// By repository, the snapshots of the services whose hosts may join with their data. A restore reports an unreadable one.
async fn list_snapshots(
    scheduler: &Scheduler,
    target: &BackupTarget,
    sources: &[Source],
) -> BTreeMap<String, Vec<StoredSnapshot>> {
    let mut names = BTreeSet::new();
    for source in sources {
        if source.subject.kind == SourceKind::Service && !source.required_counts().is_empty() {
            names.insert(source.repository.clone());
        }
    }
    let list = |name: String| async move {
        let repository = repository(target, &name);
        match scheduler.jobs.snapshots(&repository).await {
            Ok(all) => (name, all),
            Err(error) => {
                tracing::warn!(repository = name, %error, "could not list the snapshots");
                (name, Vec::new())
            }
        }
    };
    stream::iter(names)
        .map(list)
        .buffer_unordered(LISTINGS_MAX)
        .collect()
        .await
}

/// Accepts an empty host, or one on which this recovery has begun.
fn check_host(scheduler: &Scheduler, target: &BackupTarget, is_member: bool) -> Result<()> {
    let known = scheduler.swarm.known::<BackupTarget>().unwrap_or_default();
    match known.iter().find(|old| old.name == target.name) {
        Some(old) if old.key == target.key && old.paused == target.paused => Ok(()),
        _ if is_member => Err(Error::conflict(
            "this node is already part of a swarm: recover on an empty host, or restore volumes here with `shoal data restore`",
        )),
        Some(_) => Err(Error::conflict(format!(
            "this host already has a backup target {0}: recover on an empty host, or first run `shoal backup target rm {0}`",
            target.name
        ))),
        None => Ok(()),
    }
}
