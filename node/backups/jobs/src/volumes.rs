//! Backups of volumes and host paths. Several backups share one point, and each uploads its own part of it.

use crate::Jobs;
use crate::dump::SpooledDump;
use crate::error::{Result, blocking, failed};
use crate::manifest::{MANIFEST, Manifest, Root, SavedVolume};
use crate::upload::Captured;
use shoal_api_backend::{self as backend, Containers, ListContainers};
use shoal_api_types::backup::{
    BackupJob, FailureKind, JobError, JobReport, Repository, dump_entry, folder_tag, snapshot_entry,
};
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::labels::{MAX_FREEZE_DEFAULT, MAX_FREEZE_FIXED};
use shoal_api_types::volume::Volume;
use shoal_node_core_cluster::volumes::is_system_path;
use shoal_node_drivers_restic::{Description, Session};
use shoal_node_points::{Request, Tree};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

/// A backup of files that is ready for its point.
struct Part {
    session: Session,
    job: BackupJob,
    description: Description,
    dump: Option<SpooledDump>,
}

enum Begun {
    Ready(Part),
    /// It was a dump alone.
    Done(JobReport),
}

impl Jobs {
    /// This node's containers and volumes. No plugin is asked.
    pub async fn inventory(&self) -> backend::Result<(Vec<ContainerSummary>, Vec<Volume>)> {
        let options = ListContainers {
            all: true,
            ..ListContainers::default()
        };
        let listed = Containers::list(&self.engine.containers, options).await?;
        let containers = listed.iter().map(|one| ContainerSummary::clone(one)).collect();
        Ok((containers, self.engine.volumes.named()))
    }

    /// Returns a result for each. Dumps come before the point, so that it has the files to which they refer.
    pub(crate) async fn back_up(&self, all: Vec<(Repository, BackupJob)>) -> Vec<Result<JobReport>> {
        let mut begun = Vec::new();
        for (repository, job) in all {
            begun.push(self.begin_backup(&repository, job).await);
        }
        let mut parts = Vec::new();
        for one in &begun {
            if let Ok(Begun::Ready(part)) = one {
                parts.push(part);
            }
        }
        let joint = match parts.len() {
            0 | 1 => None,
            _ => Some(self.capture_parts(&parts).await),
        };
        let names: BTreeSet<String> = parts
            .iter()
            .flat_map(|part| part.job.volumes.keys().cloned())
            .collect();
        let mut results = Vec::new();
        for one in begun {
            results.push(match (one, &joint) {
                (Err(error), _) => Err(error),
                (Ok(Begun::Done(report)), _) => Ok(report),
                (Ok(Begun::Ready(part)), Some(Ok(captured))) => self.save_part(part, captured, &names).await,
                (Ok(Begun::Ready(part)), Some(Err(why))) => {
                    self.save_alone(part, Some(why.to_string())).await
                }
                (Ok(Begun::Ready(part)), None) => self.save_alone(part, None).await,
            });
        }
        for result in &mut results {
            self.count_backup(result).await;
        }
        results
    }

    async fn begin_backup(&self, repository: &Repository, job: BackupJob) -> Result<Begun> {
        self.check_not_reverted(&job).await?;
        let session = self.session(repository).await?;
        // No service is frozen or dumped for a target that is down.
        session.prepare().await?;
        let job = blocking(move || only_data(job)).await?;
        let dump = match &job.dump {
            Some(dump) if !job.adds_dump || job.volumes.is_empty() => {
                return self.back_up_dump(&session, &job, dump).await.map(Begun::Done);
            }
            Some(dump) => Some(self.spool_dump(dump).await?),
            None => None,
        };
        let (folders, volumes): (Vec<_>, Vec<_>) = job
            .volumes
            .keys()
            .cloned()
            .partition(|name| name.starts_with('/'));
        let description = Description {
            host: job.host.clone(),
            tags: folders
                .iter()
                .map(|path| folder_tag(path))
                .chain(job.tags.clone())
                .collect(),
            volumes,
            dump: dump.is_some(),
            exclude: job.exclude.clone(),
            ..Description::default()
        };
        Ok(Begun::Ready(Part {
            session,
            job,
            description,
            dump,
        }))
    }

    async fn capture_parts(&self, parts: &[&Part]) -> Result<Captured> {
        let mut request = Request {
            max_freeze: Duration::MAX,
            ..Request::default()
        };
        let mut snapshots = Vec::new();
        for part in parts {
            request.max_freeze = request
                .max_freeze
                .min(Duration::from_millis(part.job.max_freeze_ms));
            for (name, identity) in &part.job.volumes {
                request.volumes.push(name.clone());
                if let Some(identity) = identity
                    && request
                        .previous
                        .insert(name.clone(), identity.clone())
                        .is_some_and(|other| other != *identity)
                {
                    return Err(JobError::new(
                        FailureKind::Point,
                        format!("they know different versions of {name}"),
                    ));
                }
            }
            snapshots.push((&part.session, &part.description));
        }
        for part in parts {
            let file = dump_entry(&part.description.volumes);
            if part.dump.is_some() && request.volumes.iter().any(|name| name == file) {
                return Err(JobError::new(
                    FailureKind::Point,
                    "a volume has the name of a dump",
                ));
            }
        }
        // The default of one part must not give way beyond the label of another.
        let has_label = parts
            .iter()
            .any(|part| Duration::from_millis(part.job.max_freeze_ms) != MAX_FREEZE_DEFAULT);
        if has_label && request.max_freeze == MAX_FREEZE_DEFAULT {
            request.max_freeze = MAX_FREEZE_FIXED;
        }
        self.capture(&snapshots, request).await
    }

    async fn save_alone(&self, part: Part, own_point: Option<String>) -> Result<JobReport> {
        let captured = self.capture_parts(&[&part]).await?;
        let report = self.save_part(part, &captured, &BTreeSet::new()).await?;
        Ok(JobReport { own_point, ..report })
    }

    /// Leaves out those of `names` that belong to other parts.
    async fn save_part(
        &self,
        part: Part,
        captured: &Captured,
        names: &BTreeSet<String>,
    ) -> Result<JobReport> {
        let Part {
            session,
            job,
            mut description,
            dump,
        } = part;
        for name in names {
            if !job.volumes.contains_key(name) {
                description.exclude.push(snapshot_entry(name));
            }
        }
        let tree = &captured.tree;
        self.write_manifest(tree, job.volumes.keys().cloned().collect())
            .await?;
        let file = tree.path().join(dump_entry(&description.volumes));
        if let Some(dump) = &dump {
            tokio::fs::hard_link(&dump.path, &file)
                .await
                .map_err(failed("add the dump to the files"))?;
        }
        let saved = captured.upload(&session, description).await;
        if dump.is_some() {
            tokio::fs::remove_file(&file)
                .await
                .map_err(failed("remove the copy of the dump"))?;
        }
        let mut identities = tree.point.identities.clone();
        identities.retain(|name, _| job.volumes.contains_key(name));
        Ok(JobReport {
            snapshots: vec![saved?],
            frozen_ms: tree.point.frozen.as_millis() as u64,
            identities,
            ..Default::default()
        })
    }

    async fn write_manifest(&self, tree: &Tree, names: Vec<String>) -> Result<()> {
        let table = self.engine.volumes.table().clone();
        let (top, files) = (tree.path().to_owned(), tree.point.files.clone());
        blocking(move || {
            let mut manifest = Manifest::new();
            for name in names {
                let attempt = format!("describe {name}");
                let volume = (!name.starts_with('/'))
                    .then(|| table.get(&name))
                    .transpose()
                    .map_err(failed(&attempt))?;
                let (labels, options) = volume
                    .map(|volume| (volume.labels, volume.options))
                    .unwrap_or_default();
                let root = Root::read(&top.join(snapshot_entry(&name))).map_err(failed(&attempt))?;
                let file = files.contains(&name);
                manifest.insert(
                    name,
                    SavedVolume {
                        labels,
                        options,
                        root,
                        file,
                    },
                );
            }
            let text = serde_json::to_vec(&manifest).map_err(failed("encode the manifest"))?;
            std::fs::write(top.join(MANIFEST), text).map_err(failed("write the manifest"))
        })
        .await
    }
}

/// Drops the host paths that hold no data. One that was saved before stays, so that its loss fails the backup.
fn only_data(mut job: BackupJob) -> Result<BackupJob> {
    let all = Vec::from_iter(job.volumes.keys().cloned()).join(", ");
    job.volumes
        .retain(|name, previous| !name.starts_with('/') || previous.is_some() || may_be_data(name.as_ref()));
    if job.volumes.is_empty() && job.dump.is_none() {
        let why = format!(
            "there are no files to back up at {all}: create them, or use the label shoal.data=disposable instead of a backup"
        );
        return Err(JobError::new(FailureKind::Config, why));
    }
    Ok(job)
}

fn may_be_data(path: &Path) -> bool {
    match path.canonicalize() {
        Ok(real) => (real.is_dir() || real.is_file()) && !is_system_path(&real.to_string_lossy()),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}
