//! Backups of volumes and host paths. Several backups share one point, and each uploads its own part of it.

use crate::dump::SpooledDump;
use crate::error::{Result, blocking, failed};
use crate::manifest::{MANIFEST, Manifest, Root, SavedVolume};
use crate::upload::{Captured, NotCaptured};
use crate::{Jobs, contents};
use shoal_api_backend::{self as backend, Containers, ListContainers};
use shoal_api_types::backup::{
    BackupJob, DUMP_ITEM, FailureKind, JobError, JobReport, LACKED_DUMP, Repository, SavedSize, dump_entry,
    folder_tag, lacks_tag, snapshot_entry,
};
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::labels::{MAX_FREEZE_DEFAULT, MAX_FREEZE_FIXED};
use shoal_api_types::volume::Volume;
use shoal_node_drivers_restic::{Description, Session};
use shoal_node_points::{Request, Tree};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A backup of files that is ready for its point.
struct Part {
    session: Session,
    job: BackupJob,
    description: Description,
    dump: Option<SpooledDump>,
    /// Has what was left out.
    report: JobReport,
}

enum Begun {
    Ready(Box<Part>),
    /// It was a dump alone.
    Done(Box<JobReport>),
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
                parts.push(&**part);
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
                (Ok(Begun::Done(report)), _) => Ok(*report),
                (Ok(Begun::Ready(part)), Some(Ok(captured))) => self.save_part(*part, captured, &names).await,
                (Ok(Begun::Ready(part)), Some(Err(why))) => {
                    self.save_alone(*part, Some(why.error.to_string())).await
                }
                (Ok(Begun::Ready(part)), None) => self.save_alone(*part, None).await,
            });
        }
        for result in &mut results {
            self.count_backup(result).await;
        }
        results
    }

    async fn begin_backup(&self, repository: &Repository, mut job: BackupJob) -> Result<Begun> {
        let (table, mut report) = (self.engine.volumes.table().clone(), JobReport::default());
        self.check_disks(&mut job, &mut report).await?;
        let (mut job, mut report) = blocking(move || contents::select(&table, job, report)).await?;
        self.check_not_reverted(&job).await?;
        let session = self.session(repository).await?;
        // No service is frozen or dumped for a target that is down.
        session.prepare().await?;
        let dump = match &job.dump {
            Some(dump) if !job.adds_dump || job.volumes.is_empty() => {
                let saved = self.back_up_dump(&session, &job, dump).await?;
                return Ok(Begun::Done(Box::new(JobReport {
                    unsaved: report.unsaved,
                    ..saved
                })));
            }
            Some(dump) => match self.spool_dump(&job, dump).await {
                Ok(spooled) => Some(spooled),
                Err(error) if job.needs_dump => return Err(error),
                // A broken command must not cost the files their backups.
                Err(error) => {
                    job.dump = None;
                    job.tags.push(lacks_tag(LACKED_DUMP));
                    report.dump_failure = Some(error);
                    None
                }
            },
            None => None,
        };
        Ok(Begun::Ready(Box::new(Part {
            session,
            description: describe(&job),
            job,
            dump,
            report,
        })))
    }

    async fn capture_parts(&self, parts: &[&Part]) -> Result<Captured, NotCaptured> {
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
                    )
                    .into());
                }
            }
            snapshots.push((&part.session, &part.description));
        }
        for part in parts {
            let file = dump_entry(&part.description.volumes);
            if part.dump.is_some() && request.volumes.iter().any(|name| name == file) {
                return Err(JobError::new(FailureKind::Point, "a volume has the name of a dump").into());
            }
        }
        // A restore ends a running dump, and the files that would be saved without it are half switched.
        let table = self.engine.volumes.table();
        if let Some(name) = request.volumes.iter().find(|name| table.is_being_restored(name)) {
            return Err(JobError::new(FailureKind::Point, format!("{name} is being restored")).into());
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

    async fn save_alone(&self, mut part: Part, own_point: Option<String>) -> Result<JobReport> {
        let captured = loop {
            let NotCaptured { error, cause } = match self.capture_parts(&[&part]).await {
                Ok(captured) => break captured,
                Err(failure) => failure,
            };
            let culprit = match cause.filter(|_| part.job.volumes.len() > 1) {
                Some(cause) => self.points.culprit(&cause, contents::new_paths(&part.job)).await,
                None => None,
            };
            let Some(path) = culprit else { return Err(error) };
            let why = format!("host path {path} cannot be copied: {error}");
            contents::leave_out(&mut part.job, &mut part.report, path, why);
            part.description = describe(&part.job);
        };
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
            mut report,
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
        report.sizes.extend(sizes(tree, &job).await?);
        if let Some(dump) = &dump {
            let bytes = tokio::fs::metadata(&dump.path)
                .await
                .map_err(failed("measure the dump"))?
                .len();
            report
                .sizes
                .insert(DUMP_ITEM.into(), SavedSize { bytes, files: 1 });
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
        let table = self.engine.volumes.table().clone();
        let identities = blocking(move || {
            // The leader then holds the snapshots of the former folder.
            for (path, identity) in identities.iter_mut().filter(|(name, _)| name.starts_with('/')) {
                identity.filled &= !table.is_recreated(path);
            }
            Ok(identities)
        })
        .await?;
        Ok(JobReport {
            snapshots: vec![saved?],
            frozen_ms: tree.point.frozen.as_millis() as u64,
            identities,
            ..report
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

fn describe(job: &BackupJob) -> Description {
    let (folders, volumes): (Vec<_>, Vec<_>) = job
        .volumes
        .keys()
        .cloned()
        .partition(|name| name.starts_with('/'));
    let tags = folders.iter().map(|path| folder_tag(path));
    Description {
        host: job.host.clone(),
        tags: tags.chain(job.tags.clone()).collect(),
        volumes,
        dump: job.dump.is_some(),
        exclude: job.exclude.clone(),
        ..Description::default()
    }
}

async fn sizes(tree: &Tree, job: &BackupJob) -> Result<BTreeMap<String, SavedSize>> {
    let (top, names) = (
        tree.path().to_owned(),
        Vec::from_iter(job.volumes.keys().cloned()),
    );
    let excluded = Vec::from_iter(job.exclude.iter().map(|path| top.join(path)));
    let measure = move |name: String| {
        let size = contents::measure(&top.join(snapshot_entry(&name)), &excluded);
        size.map_err(failed(format!("measure {name}")))
            .map(|size| (name, size))
    };
    blocking(move || names.into_iter().map(measure).collect()).await
}
