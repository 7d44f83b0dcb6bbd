//! The backend of `/shoal/backups`.

use crate::progress::Messages;
use crate::store::select;
use crate::turns::Work;
use crate::{Scheduler, now};
use async_trait::async_trait;
use shoal_api_backend::{Backups, BoxStream, Bytes, Error, Result};
use shoal_api_types::backup::{
    AddTarget, CheckBackups, DataList, KeptCopy, RecoverRequest, Recovered, RemoveKept, RestoreBackup,
    RestoreData, RunBackups, Secret, SnapshotSummary, Source, SourceStatus, TargetSummary, UpdateTarget,
};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::records::share_repository;
use shoal_node_core_backup::{approval, retention, statuses};
use shoal_raft_objects::BackupSource;
use std::sync::Arc;

#[async_trait]
impl Backups for Scheduler {
    async fn targets(&self) -> Result<Vec<TargetSummary>> {
        self.summaries(self.swarm.stored().await?).await
    }

    async fn add_target(&self, request: AddTarget) -> Result<TargetSummary> {
        self.add(request).await
    }

    async fn update_target(&self, name: &str, request: UpdateTarget) -> Result<()> {
        self.change(name, request).await
    }

    async fn remove_target(&self, name: &str, force: bool) -> Result<()> {
        self.remove(name, force).await
    }

    async fn target_key(&self, name: &str) -> Result<Secret> {
        Ok(self.target(name).await?.key)
    }

    async fn set_paused(&self, target: Option<&str>, paused: bool) -> Result<Vec<String>> {
        self.pause(target, paused).await
    }

    async fn data(&self, name: &str, reads_targets: bool) -> Result<DataList> {
        self.list_data(name, reads_targets).await
    }

    async fn suspend(&self, services: Vec<String>) -> Result<Messages> {
        self.suspend_services(services.into_iter().collect()).await
    }

    async fn sources(&self) -> Result<Vec<SourceStatus>> {
        let targets: Vec<_> = self.swarm.stored().await?.into_iter().map(Arc::new).collect();
        let sources: Vec<_> = self.swarm.stored().await?.into_iter().map(Arc::new).collect();
        let mut all = statuses(&targets, &sources, now());
        all.sort_by(|a, b| a.source.name.cmp(&b.source.name));
        Ok(all)
    }

    async fn approve(&self, name: &str) -> Result<Vec<String>> {
        self.discover().await?;
        let _guard = self.cataloging.lock().await;
        let all = self.stored_sources().await?;
        let chosen = approval::waiting(&all, name);
        if chosen.is_empty() {
            // Repeating an approval is no error.
            return self.end_holds(select(all, &[name.to_owned()])?).await;
        }
        let approve =
            |all: &mut Vec<BackupSource>| approval::approve(all, &chosen, now()).map_err(Error::invalid);
        self.swarm.change(&approve).await?;
        Ok(chosen.into_iter().map(|source| source.name).collect())
    }

    async fn snapshots(&self, name: &str) -> Result<Vec<SnapshotSummary>> {
        self.snapshots_of(&select(self.stored_sources().await?, &[name.to_owned()])?)
            .await
    }

    async fn run(&self, request: RunBackups) -> Result<Messages> {
        self.run_now(request).await
    }

    async fn restore(&self, request: RestoreBackup) -> Result<Messages> {
        self.restore_now(request).await
    }

    async fn repair(&self, name: &str) -> Result<Messages> {
        self.repair_now(name).await
    }

    async fn delete(&self, name: &str) -> Result<Messages> {
        self.delete_now(name).await
    }

    async fn check(&self, request: CheckBackups) -> Result<Messages> {
        self.check_now(request).await
    }

    async fn dump(&self, name: &str, snapshot: &str) -> Result<BoxStream<Result<Bytes>>> {
        let request = RestoreData {
            name: name.into(),
            version: snapshot.into(),
            ..RestoreData::default()
        };
        self.read_version(request, true).await
    }

    async fn restore_data(&self, request: RestoreData) -> Result<Messages> {
        self.restore_version(request).await
    }

    async fn content(&self, request: RestoreData) -> Result<BoxStream<Result<Bytes>>> {
        self.read_version(request, false).await
    }

    async fn remove_kept(&self, request: RemoveKept) -> Result<Vec<KeptCopy>> {
        self.remove_version(request).await
    }

    async fn recover(&self, request: RecoverRequest) -> Result<Recovered> {
        crate::recover::recover(self, request).await
    }
}

impl Scheduler {
    /// Oldest first.
    pub(crate) async fn snapshots_of(&self, sources: &[Source]) -> Result<Vec<SnapshotSummary>> {
        let mut all = Vec::new();
        for replicas in sources.chunk_by(share_repository) {
            let _turn = self.turns.take(&replicas[0], Work::List).await;
            let target = self.target(&replicas[0].target).await?;
            let (listed, _) = self.list(&target, &replicas[0]).await.map_err(api_error)?;
            for source in replicas {
                all.extend(retention::good(source, &listed).map(|snapshot| SnapshotSummary {
                    id: snapshot.id.clone(),
                    source: source.name.clone(),
                    target: source.target.clone(),
                    time: snapshot.time,
                    bytes: snapshot.bytes,
                    volumes: snapshot.volumes.clone(),
                    dump: snapshot.dump,
                }));
            }
        }
        all.sort_by_key(|snapshot| snapshot.time);
        Ok(all)
    }
}
