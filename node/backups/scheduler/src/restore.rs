//! Restores all volumes of a source from one snapshot, and makes them the data of its services.

use crate::Scheduler;
use crate::dispatch::{ATTEMPTS_MAX, is_unequipped};
use crate::progress::{Messages, Progress};
use crate::store::select;
use crate::turns::Work;
use shoal_api_backend::{ClusterNode, Engines, Error, Result};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{
    FailureKind, Job, JobReport, Operation, RestoreBackup, Source, SourceKind, StoredSnapshot,
};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::{records, retention};
use shoal_node_core_cluster::keys::Key;
use shoal_node_core_cluster::volumes::restore::{Restore, lost};
use shoal_raft_objects::{BackupTarget, NodeId};
use std::collections::BTreeMap;

/// A node, and the names that the snapshot's volumes get there.
type Destination = (ClusterNode, BTreeMap<String, String>);

enum Outcome {
    Restored,
    /// There are no volumes to restore, for this reason.
    Unavailable(String),
}

impl Scheduler {
    pub(crate) async fn restore_now(&self, request: RestoreBackup) -> Result<Messages> {
        if request.all != request.name.is_empty() {
            return Err(Error::invalid("give either a name or --all"));
        }
        if request.all && (request.force || !request.snapshot.is_empty()) {
            return Err(Error::invalid(
                "--force and --snapshot need a name, and cannot be used with --all",
            ));
        }
        let node = self.find_node(&request.node).await?;
        self.discover().await?;
        let mut meant = match request.all {
            true => select(self.stored_sources().await?, &[])?,
            false => self.named(&request.name).await?,
        };
        let sources = match request.snapshot.is_empty() {
            true => records::to_restore(
                meant
                    .iter()
                    .filter(|source| !request.all || source.awaits_restore)
                    .cloned()
                    .collect(),
            ),
            false => vec![self.holder(std::mem::take(&mut meant), &request.snapshot).await?],
        };
        let this = self.clone();
        Ok(Progress::spawn(move |progress| async move {
            report_inactive(meant, &sources, &progress);
            this.restore_each(&sources, &request, node.as_ref(), &progress)
                .await
        }))
    }

    /// The services and containers that `name` means.
    pub(crate) async fn named(&self, name: &str) -> Result<Vec<Source>> {
        let sources = select(self.stored_sources().await?, &[name.to_owned()])?;
        match sources
            .iter()
            .any(|source| source.subject.kind == SourceKind::Cluster)
        {
            true => Err(Error::invalid(
                "restore the cluster's state with `shoal backup recover`, on a host that is in no swarm",
            )),
            false => Ok(sources),
        }
    }

    /// The one of `sources` that has the snapshot `id`.
    pub(crate) async fn holder(&self, mut sources: Vec<Source>, id: &str) -> Result<Source> {
        if sources.len() > 1 {
            let mut found = self.snapshots_of(&sources).await?;
            found.retain(|snapshot| snapshot.id.starts_with(id));
            sources.retain(|source| {
                found
                    .iter()
                    .any(|snapshot| snapshot.source == source.name && snapshot.target == source.target)
            });
        }
        let names: Vec<_> = sources
            .iter()
            .map(|source| format!("{}/{}", source.target, source.name))
            .collect();
        match sources.len() {
            0 => Err(Error::not_found("no such snapshot: see `shoal backup ls NAME`")),
            1 => Ok(sources.remove(0)),
            _ => Err(Error::invalid(format!(
                "the name is ambiguous: use one of {}",
                names.join(", ")
            ))),
        }
    }

    async fn find_node(&self, name: &str) -> Result<Option<ClusterNode>> {
        match name {
            "" => Ok(None),
            _ if self.swarm.is_single_host() => Err(Error::invalid("--node needs a swarm")),
            _ => Ok(self.swarm.nodes(&[name]).await?.pop()),
        }
    }

    /// One after the other, so that each choice of a node sees the earlier ones.
    async fn restore_each(
        &self,
        sources: &[Source],
        request: &RestoreBackup,
        node: Option<&ClusterNode>,
        progress: &Progress,
    ) -> Result<String> {
        let (mut failed, mut unavailable, mut restored) = (Vec::new(), Vec::new(), Vec::new());
        for source in sources {
            let name = source.name.clone();
            match self.restore_source(source, request, node, progress).await {
                Ok(Outcome::Restored) => restored.push(name),
                Ok(Outcome::Unavailable(why)) if request.all => unavailable.push((name, why)),
                Ok(Outcome::Unavailable(why)) => failed.push((name, Err(Error::not_found(why)))),
                Err(error) => failed.push((name, Err(error))),
            }
        }
        if let Some(state) = self.state()?.filter(|_| request.all) {
            let has_failed = |source: &Source| failed.iter().any(|(name, _)| *name == source.name);
            for (volume, user) in lost(&state).collect::<Vec<_>>() {
                if !sources
                    .iter()
                    .any(|source| source.subject.members.contains(&user.service) && has_failed(source))
                {
                    let why = format!(
                        "no snapshot has {volume}: to start without that data, run `shoal volume release {volume}`"
                    );
                    let why = self.former_backup_or(&[volume.to_owned()], why).await?;
                    unavailable.push((format!("{}.{}", user.service, user.slot), why));
                }
            }
        }
        unavailable.sort_by(|a, b| a.0.cmp(&b.0));
        unavailable.dedup();
        for (name, why) in &unavailable {
            progress.report(name, format!("not restored: {why}"));
        }
        progress.conclude("restore", failed)?;
        let mut missing: Vec<_> = unavailable.into_iter().map(|(name, _)| name).collect();
        missing.dedup();
        if !missing.is_empty() {
            return Err(Error::not_found(format!(
                "data is still missing for {}",
                missing.join(", ")
            )));
        }
        Ok(match restored.is_empty() {
            true => "Nothing to restore".to_owned(),
            false => format!("Restored {}", restored.join(", ")),
        })
    }

    /// Names the backup that `volumes` have under an earlier name, or else returns `why`.
    async fn former_backup_or(&self, volumes: &[String], why: String) -> Result<String> {
        let all = self.stored_sources().await?;
        Ok(records::former_holder(&all, volumes).map_or(why, |old| {
            format!(
                "its data was backed up under another name: run `shoal backup restore {}/{}`",
                old.target, old.name
            )
        }))
    }

    async fn restore_source(
        &self,
        source: &Source,
        request: &RestoreBackup,
        node: Option<&ClusterNode>,
        progress: &Progress,
    ) -> Result<Outcome> {
        let _turn = progress.wait_for(&self.turns, source, Work::Read).await;
        let (source, target) = self.reload(source).await?;
        if request.all && !source.awaits_restore {
            // An earlier request, perhaps of a client that was interrupted, has just finished.
            return Ok(Outcome::Restored);
        }
        let (name, subject) = (&source.name, &source.subject);
        let (snapshots, _) = self.list(&target, &source).await.map_err(api_error)?;
        let snapshot = match retention::choose(&source, &target, &snapshots, &request.snapshot) {
            Ok(snapshot) if snapshot.dump => {
                return Ok(Outcome::Unavailable(format!(
                    "its backup is a dump: save it with `shoal backup restore {name} -o FILE`, and load it with the database's own tool"
                )));
            }
            Ok(snapshot) => snapshot,
            Err(why) if source.last.is_none() => {
                return self
                    .former_backup_or(&subject.volumes, why)
                    .await
                    .map(Outcome::Unavailable);
            }
            Err(why) => return Ok(Outcome::Unavailable(why)),
        };
        let destinations = self.destinations(&source, snapshot, node).await?;
        let (node, report) = self
            .download(&target, &source, snapshot, destinations, request, progress)
            .await?;
        if subject.kind == SourceKind::Service && !self.swarm.is_single_host() {
            let recorded = self
                .swarm
                .manager_control()?
                .use_restored(subject, &snapshot.volumes, &node.id.as_str().into())
                .await;
            recorded.map_err(|error| {
                error.context(format!(
                    "the volumes are on {0}, but not in use (repeat this with --node {0} --force)",
                    node.name
                ))
            })?;
        }
        let latest = retention::choose(&source, &target, &snapshots, "").unwrap_or(snapshot);
        let record = |stored: &mut Source| {
            records::restored(
                stored,
                &report,
                records::is_same(stored, &source).then_some(latest),
            );
            (stored.subject.node_id, stored.subject.node) = (node.id.clone(), node.name.clone());
        };
        self.update(&source, records::share_data, record).await?;
        tracing::info!(
            source = name,
            snapshot = snapshot.id,
            node = node.name,
            "restored a backup"
        );
        progress.report(
            name,
            format!("restored {} on {}", snapshot.volumes.join(", "), node.name),
        );
        let absent = subject
            .volumes
            .iter()
            .filter(|volume| !snapshot.volumes.contains(volume));
        for missing in absent.chain(&subject.skipped) {
            progress.report(
                name,
                format!("WARNING: {missing} is not in this snapshot, and was not restored"),
            );
        }
        if let Some(state) = self.state()?.filter(|_| subject.kind == SourceKind::Service) {
            let restore = Restore::new(&state, subject, &snapshot.volumes);
            restore
                .check_whole(&node.id.as_str().into())
                .map_err(Error::conflict)?;
        }
        Ok(Outcome::Restored)
    }

    /// Best first. Refuses if the source would keep running on, or start again with, its old data.
    async fn destinations(
        &self,
        source: &Source,
        snapshot: &StoredSnapshot,
        requested: Option<&ClusterNode>,
    ) -> Result<Vec<Destination>> {
        let (subject, mut nodes) = (&source.subject, self.nodes());
        let is_mounted = |name: &String| subject.volumes.contains(name);
        if source.active && !subject.volumes.is_empty() && !snapshot.volumes.iter().any(is_mounted) {
            return Err(Error::conflict(format!(
                "the snapshot has {}, but {} now mounts {}: change its mounts first",
                snapshot.volumes.join(", "),
                subject.owner,
                subject.volumes.join(", ")
            )));
        }
        if let Some(state) = self.state()?.filter(|_| subject.kind == SourceKind::Service) {
            let restore = Restore::new(&state, subject, &snapshot.volumes);
            let requested = requested.map(|node| NodeId::from(node.id.as_str()));
            let suitable = restore
                .nodes(requested.as_ref())
                .map_err(Error::conflict)?
                .into_iter();
            let known = suitable.filter_map(|node| {
                Some((
                    nodes.iter().find(|known| known.id == node.id.as_str())?.clone(),
                    restore.names(node),
                ))
            });
            return Ok(known.collect());
        }
        if let Ok(Some(wanted)) = self.wanted(source).await {
            if wanted.container.is_some() {
                return Err(Error::conflict(format!(
                    "it is running: stop it first with `docker stop {}`",
                    subject.members.join(" ")
                )));
            }
            if requested.is_some_and(|node| node.id != subject.node_id) {
                return Err(Error::conflict(format!(
                    "container {} is on {}: omit --node, or remove the container first",
                    subject.owner, subject.node
                )));
            }
        }
        nodes.sort_by_key(|node| (node.id != subject.node_id, node.down, node.name != subject.node));
        match requested.unwrap_or(&nodes[0]) {
            node if node.down => Err(Error::conflict(format!(
                "node {} is down: choose another with --node",
                node.name
            ))),
            node => Ok(vec![(node.clone(), BTreeMap::new())]),
        }
    }

    async fn download(
        &self,
        target: &BackupTarget,
        source: &Source,
        snapshot: &StoredSnapshot,
        destinations: Vec<Destination>,
        request: &RestoreBackup,
        progress: &Progress,
    ) -> Result<(ClusterNode, JobReport)> {
        let mut last_error = None;
        let (name, time) = (&source.name, Timestamp::from_unix(snapshot.time.seconds, 0));
        let is_placed = source.subject.kind == SourceKind::Service
            && self
                .state()?
                .is_some_and(|state| state.service_named(&source.subject.owner).is_some());
        for (rank, (node, volumes)) in destinations.into_iter().take(ATTEMPTS_MAX).enumerate() {
            // A failure must not spread the password over all workers.
            let assigned = rank == 0 && (is_placed || !request.node.is_empty());
            let repository = match self.keys_for(&node.id, target, Key::Restore { source, assigned }) {
                Ok(repository) => repository,
                Err(error) => {
                    last_error.get_or_insert(Error::conflict(error.message));
                    continue;
                }
            };
            progress.report(
                name,
                format!("restoring snapshot {:.8} of {time} on {}", snapshot.id, node.name),
            );
            let job = Job {
                repository,
                operation: Operation::Restore {
                    snapshot: snapshot.id.clone(),
                    force: request.force,
                    stack: Some(source.subject.stack.clone()),
                    volumes,
                },
            };
            match self.jobs.run_on(&node.id, job).await {
                Ok(report) => return Ok((node, report)),
                Err(error) if is_unequipped(&error, target) => last_error = Some(api_error(error)),
                Err(error) if error.kind == FailureKind::NotEmpty => {
                    let place = match node.id.is_empty() {
                        true => String::new(),
                        false => format!(" --node {}", node.name),
                    };
                    return Err(Error::conflict(format!(
                        "its volumes have files: replace them with `shoal backup restore {name} --snapshot {:.8}{place} --force`",
                        snapshot.id
                    )));
                }
                Err(error) => return Err(api_error(error)),
            }
        }
        Err(last_error.unwrap_or_else(|| Error::unavailable("no node is available")))
    }
}

fn report_inactive(meant: Vec<Source>, handled: &[Source], progress: &Progress) {
    for source in records::one_for_each_data_set(meant) {
        if !source.active && !handled.iter().any(|other| records::share_data(other, &source)) {
            progress.report(
                &source.name,
                "skipped, because it is inactive: restore it by name if you need it",
            );
        }
    }
}
