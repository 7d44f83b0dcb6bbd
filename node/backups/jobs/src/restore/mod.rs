//! A node's part in a restore. `node/host/volumes` keeps its journal; this adds restic and the plain containers.

mod fill;
mod read;

use crate::Jobs;
use crate::error::{Result, blocking, failed};
use crate::jobs::find;
use shoal_api_backend::{self as backend, Class, Containers};
use shoal_api_types::backup::{
    DISK_FAILED, FailureKind, Fill, JobError, JobReport, Origin, Replace, Repository, VersionJob,
};
use shoal_node_core_host::task::storage_error;
use shoal_node_volumes::{Restoring, VolumeTable};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// For a backup or a standby's round that is reading the data, and for the end of a step whose leader is gone.
const BUSY_MAX: Duration = Duration::from_secs(60);
const BUSY_INTERVAL: Duration = Duration::from_millis(100);

type Handle = Arc<Restoring>;

impl Jobs {
    pub(crate) async fn run_version_job(
        &self,
        repository: &Repository,
        job: VersionJob,
    ) -> Result<JobReport> {
        let mut report = JobReport::default();
        let versions = &mut report.versions;
        match job {
            VersionJob::Fill { id, fill } => {
                versions.deferred = self
                    .fill(&self.handle(Some(id)).await?, repository, fill, false)
                    .await?;
            }
            VersionJob::CheckRoom { id, starts_tasks } => {
                let restoring = self.handle(Some(id)).await?;
                on_disk(&restoring, move |restoring| restoring.check_room(starts_tasks)).await?;
            }
            VersionJob::FillStopped { id, fill } => {
                let restoring = self.handle(Some(id)).await?;
                self.stop_users(&restoring).await?;
                self.fill(&restoring, repository, fill, true).await?;
            }
            VersionJob::Switch { id } => return self.switch(self.handle(Some(id)).await?).await,
            VersionJob::Abort { id } => {
                let restoring = self.handle(Some(id)).await?;
                versions.changed = on_disk(&restoring, |restoring| restoring.has_changed_data()).await?;
                if !versions.changed {
                    versions.warnings = self.settle(&restoring).await?;
                }
            }
            VersionJob::Cancel { names } => {
                versions.changed = on_disk(self.table(), move |table| table.cancel_restores(&names)).await?;
            }
            VersionJob::Keep { id, names } => {
                let keep =
                    move |table: &VolumeTable| table.keep(&names, id, "restore").and_then(|()| table.kept());
                versions.kept = on_disk(self.table(), keep).await?;
                versions.kept.retain(|copy| copy.until == id);
            }
            VersionJob::ListKept => versions.kept = on_disk(self.table(), VolumeTable::kept).await?,
            VersionJob::RemoveKept { until, names } => {
                let remove = move |table: &VolumeTable| {
                    table.remove_kept(|copy| copy.until == until && names.contains(&copy.name))
                };
                versions.kept = on_disk(self.table(), remove).await?;
            }
        }
        Ok(report)
    }

    /// Fills and switches in one job, as a leader of 0.4.0 asks.
    pub(crate) async fn restore_at_once(
        &self,
        repository: &Repository,
        snapshot: &str,
        mut names: BTreeMap<String, String>,
        stack: Option<String>,
        force: bool,
    ) -> Result<JobReport> {
        let snapshot = find(self.session(repository).await?.snapshots().await?, snapshot)?;
        if snapshot.volumes.is_empty() {
            let message = format!(
                "snapshot {:.8} has no volumes: write a dump to a file with -o",
                snapshot.id
            );
            return Err(JobError::new(FailureKind::Config, message));
        }
        if names.is_empty() {
            names.extend(snapshot.volumes.iter().map(|name| (name.clone(), name.clone())));
        }
        let fill = Fill {
            origin: Origin::Snapshot(snapshot.id.clone()),
            bytes: snapshot.bytes,
            names,
            path: String::new(),
            replace: if force { Replace::Expire } else { Replace::Refuse },
            own_folders: Vec::new(),
            outdated: Vec::new(),
            stack,
            is_beside: false,
            stops: false,
        };
        let restoring = self.handle(None).await?;
        let restored = async {
            self.fill(&restoring, repository, fill, false).await?;
            self.switch(restoring.clone()).await
        };
        match restored.await {
            Ok(report) => Ok(JobReport {
                snapshots: vec![snapshot],
                ..report
            }),
            Err(mut error) => {
                // `tidy_versions` repeats it.
                let _ = self.settle(&restoring).await;
                if error.kind == FailureKind::NotEmpty {
                    error.message += ": use --force to replace its contents";
                }
                Err(error)
            }
        }
    }

    /// Finishes or undoes the restores that nobody attends to, and removes the kept copies that have expired.
    pub async fn tidy_versions(&self) -> Result<()> {
        let mut result = Ok(());
        for restoring in on_disk(self.table(), VolumeTable::abandoned_restores).await? {
            result = result.and(self.settle(&Arc::new(restoring)).await.map(drop));
        }
        result.and(on_disk(self.table(), |table| table.expire_kept(0)).await)
    }

    /// Continues without its leader, so that no container stays stopped.
    async fn switch(&self, restoring: Handle) -> Result<JobReport> {
        let jobs = self.clone();
        let work = async move {
            let mut report = JobReport::default();
            jobs.stop_users(&restoring).await?;
            on_disk(&restoring, |restoring| patiently(|| restoring.switch())).await?;
            let (names, kept) = on_disk(&restoring, |restoring| restoring.outcome()).await?;
            report.versions.kept = kept;
            report.versions.warnings = jobs.settle(&restoring).await?;
            report.identities = on_disk(jobs.table(), move |table| {
                let identify = |name: String| {
                    let found = match name.starts_with('/') {
                        true => Ok(table.open_folder(&name).ok()??.identity()),
                        false => table.identity(&name),
                    };
                    Some(found.map(|identity| (name, identity)))
                };
                names.into_iter().filter_map(identify).collect()
            })
            .await?;
            Ok(report)
        };
        shoal_node_spawn::spawn(work)
            .await
            .map_err(failed("switch to the restored data"))?
    }

    /// The ids of the containers to stop: the data's users, and those in their namespaces. Refuses one that could not start again.
    async fn stoppable_users(&self, restoring: &Handle) -> Result<Vec<String>> {
        let users = on_disk(restoring, |restoring| restoring.users()).await?;
        let mut ids: Vec<String> = users.into_iter().map(|user| user.mounts.container).collect();
        let joins = if ids.is_empty() {
            Vec::new()
        } else {
            self.namespace_joins().await?
        };
        while let Some((guest, _)) = joins
            .iter()
            .find(|(guest, owner)| ids.contains(owner) && !ids.contains(guest))
        {
            ids.push(guest.clone());
        }
        for id in &ids {
            if let Ok(shown) = Containers::inspect(&self.engine.containers, id, false).await
                && shown.host_config.auto_remove
            {
                let message = format!(
                    "container {} has to restart, and stopping would remove it (--rm): stop it first",
                    shown.name.trim_start_matches('/')
                );
                return Err(JobError::new(FailureKind::Config, message));
            }
        }
        Ok(ids)
    }

    /// The id of each running container that shares a namespace of another, and that one's id.
    async fn namespace_joins(&self) -> Result<Vec<(String, String)>> {
        let (containers, mut all) = (&self.engine.containers, Vec::new());
        let running = Containers::list(containers, Default::default())
            .await
            .map_err(refusal)?;
        let ids: Vec<String> = running.iter().map(|one| one.id.clone()).collect();
        for id in ids {
            let Ok(guest) = Containers::inspect(containers, &id, false).await else {
                continue;
            };
            let config = &guest.host_config;
            for mode in [&config.network_mode, &config.ipc_mode, &config.pid_mode] {
                if let Some(name) = mode.strip_prefix("container:")
                    && let Ok(owner) = Containers::inspect(containers, name, false).await
                {
                    all.push((id.clone(), owner.id.clone()));
                }
            }
        }
        Ok(all)
    }

    async fn stop_users(&self, restoring: &Handle) -> Result<()> {
        let ids = self.stoppable_users(restoring).await?;
        let stopping = ids.clone();
        on_disk(restoring, move |restoring| restoring.lock(stopping)).await?;
        let stops = ids
            .iter()
            .map(|id| Containers::stop(&self.engine.containers, id, Default::default()));
        let results = futures_util::future::join_all(stops.collect::<Vec<_>>()).await;
        results
            .into_iter()
            .find_map(unless_needless)
            .map_or(Ok(()), |error| Err(failed("stop a container")(error)))
    }

    /// Returns a message for each container that has not started again.
    async fn settle(&self, restoring: &Handle) -> Result<Vec<String>> {
        let mut waiting = on_disk(restoring, |restoring| restoring.settle()).await?;
        let mut failures = Vec::new();
        // One may need the network of another.
        loop {
            let count = waiting.len();
            failures.clear();
            for id in std::mem::take(&mut waiting) {
                if let Some(error) = unless_needless(Containers::start(&self.engine.containers, &id).await) {
                    tracing::warn!(container = id, %error, "could not start a container after a restore");
                    failures.push(format!("container {id:.12} has not started again: {error}"));
                    waiting.insert(id);
                }
            }
            if waiting.len() == count {
                break;
            }
        }
        on_disk(restoring, |restoring| restoring.close()).await?;
        Ok(failures)
    }

    async fn handle(&self, id: Option<i64>) -> Result<Handle> {
        on_disk(self.table(), move |table| patiently(|| table.restoring(id)))
            .await
            .map(Arc::new)
    }

    fn table(&self) -> &VolumeTable {
        self.engine.volumes.table()
    }
}

async fn on_disk<S: Clone + Send + Sync + 'static, T: Send + 'static>(
    subject: &S,
    work: impl FnOnce(&S) -> backend::Result<T> + Send + 'static,
) -> Result<T> {
    let subject = subject.clone();
    blocking(move || work(&subject).map_err(refusal)).await
}

/// Blocks.
fn patiently<T>(step: impl Fn() -> backend::Result<T>) -> backend::Result<T> {
    let began = Instant::now();
    loop {
        match step() {
            Err(error) if error.class == Class::Unavailable && began.elapsed() < BUSY_MAX => {
                std::thread::sleep(BUSY_INTERVAL)
            }
            result => return result,
        }
    }
}

fn unless_needless(result: backend::Result<()>) -> Option<backend::Error> {
    result
        .err()
        .filter(|error| error.class != Class::NotModified && !error.message.starts_with("No such container"))
}

fn refusal(error: backend::Error) -> JobError {
    match error.message.ends_with("is not empty") {
        true => JobError::new(FailureKind::NotEmpty, error.message),
        false if storage_error::is_failure(&error.message) => {
            JobError::new(FailureKind::Other, format!("{DISK_FAILED}: {}", error.message))
        }
        false => JobError::new(FailureKind::Other, error.message),
    }
}
