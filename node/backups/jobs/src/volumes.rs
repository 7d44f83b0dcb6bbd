//! Snapshots of volumes: a directory for each, and a manifest with what restic does not restore.

use crate::Jobs;
use crate::error::{Result, blocking, failed, no_point};
use serde::{Deserialize, Serialize};
use shoal_api_backend as backend;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{BackupJob, FailureKind, JobError, JobReport, StoredSnapshot};
use shoal_node_core_cluster::keys;
use shoal_node_drivers_restic::{Description, Session};
use shoal_node_os::xattrs::{self, Xattr};
use shoal_node_points::Request;
use shoal_node_volumes::ANONYMOUS;
use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;
use std::time::Duration;

/// No volume's name begins with a dot.
const MANIFEST: &str = ".volumes.json";
const SPACE_CHECK_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Serialize, Deserialize)]
struct SavedVolume {
    labels: BTreeMap<String, String>,
    options: BTreeMap<String, String>,
    root: Root,
}

/// A volume's top directory.
#[derive(Serialize, Deserialize)]
struct Root {
    uid: u32,
    gid: u32,
    mode: u32,
    modified: Timestamp,
    xattrs: Vec<Xattr>,
}

impl Jobs {
    pub(crate) async fn back_up_volumes(&self, session: &Session, job: BackupJob) -> Result<JobReport> {
        let volumes: Vec<String> = job.volumes.keys().cloned().collect();
        let request = Request {
            volumes: volumes.clone(),
            max_freeze: Duration::from_millis(job.max_freeze_ms),
            previous: job
                .volumes
                .into_iter()
                .filter_map(|(name, identity)| Some((name, identity?)))
                .collect(),
        };
        let tree = self.points.tree(request).await.map_err(no_point)?;
        let (table, names, top) = (
            self.engine.volumes.table().clone(),
            volumes.clone(),
            tree.path().to_owned(),
        );
        blocking(move || {
            let mut manifest = BTreeMap::new();
            for name in names {
                let volume = table.get(&name).map_err(failed("describe a volume"))?;
                let root = Root::read(&top.join(&name)).map_err(failed("describe a volume"))?;
                manifest.insert(
                    name,
                    SavedVolume {
                        labels: volume.labels,
                        options: volume.options,
                        root,
                    },
                );
            }
            let text = serde_json::to_vec(&manifest).map_err(failed("encode the manifest"))?;
            std::fs::write(top.join(MANIFEST), text).map_err(failed("write the manifest"))
        })
        .await?;
        let description = Description {
            host: job.host,
            tags: job.tags,
            volumes,
            dump: false,
        };
        let snapshot = tokio::select! {
            saved = session.back_up_directory(tree.path(), description) => saved?,
            error = tree.disk_full() => return Err(no_point(error)),
        };
        Ok(JobReport {
            snapshots: vec![snapshot],
            frozen_ms: tree.point.frozen.as_millis() as u64,
            identities: tree.point.identities.clone(),
            ..Default::default()
        })
    }

    /// `names` maps the snapshot's volumes to this node's.
    pub(crate) async fn restore_volumes(
        &self,
        session: &Session,
        snapshot: StoredSnapshot,
        mut names: BTreeMap<String, String>,
        stack: Option<String>,
        force: bool,
    ) -> Result<JobReport> {
        let lacks = |what: &str| {
            JobError::new(
                FailureKind::Config,
                format!("snapshot {:.8} has no {what}", snapshot.id),
            )
        };
        if snapshot.volumes.is_empty() {
            return Err(lacks("volumes: write a dump to a file with -o"));
        }
        if names.is_empty() {
            names.extend(snapshot.volumes.iter().map(|name| (name.clone(), name.clone())));
        }
        let text = session.read(&snapshot.id, MANIFEST).await?;
        let mut manifest: BTreeMap<String, SavedVolume> =
            serde_json::from_slice(&text).map_err(failed("parse the snapshot's manifest"))?;
        // Every refusal comes before the first download.
        let mut all = Vec::new();
        for (saved_name, name) in names.clone() {
            let saved = manifest
                .remove(&saved_name)
                .ok_or_else(|| lacks(&format!("volume {saved_name}")))?;
            let (table, options) = (self.engine.volumes.table().clone(), saved.options.clone());
            let stage = move || {
                table
                    .stage(&name, options, force)
                    .map_err(|error| refusal(error).context(format!("volume {name}")))
            };
            all.push((blocking(stage).await?, saved_name, saved));
        }
        for (staged, saved_name, _) in &all {
            let path = staged.path();
            tokio::select! {
                restored = session.restore(&snapshot.id, saved_name, &path) => restored?,
                error = self.disk_full() => return Err(error),
            }
        }
        let table = self.engine.volumes.table().clone();
        let identities = blocking(move || {
            let mut filled = Vec::new();
            for (staged, _, mut saved) in all {
                saved
                    .root
                    .apply(&staged.path())
                    .map_err(failed("set a volume's owner and mode"))?;
                // A plain prune would remove it.
                saved.labels.remove(ANONYMOUS);
                if let Some(stack) = &stack {
                    saved.labels = keys::volume_labels(staged.name(), saved.labels, &[stack.as_str()]);
                }
                filled.push((staged, saved.labels));
            }
            table.publish_all(filled, force).map_err(refusal)?;
            names
                .into_values()
                .map(|name| Ok((name.clone(), table.identity(&name).map_err(refusal)?)))
                .collect()
        });
        Ok(JobReport {
            identities: identities.await?,
            snapshots: vec![snapshot],
            ..Default::default()
        })
    }

    /// A snapshot's size includes holes, so it cannot tell in advance whether a restore fits.
    async fn disk_full(&self) -> JobError {
        while self.engine.volumes.table().spare_bytes() != Ok(0) {
            tokio::time::sleep(SPACE_CHECK_INTERVAL).await;
        }
        let message = "no space left in the data root, apart from the reserve for running containers: free some, or restore to another node";
        JobError::new(FailureKind::Other, message)
    }
}

fn refusal(error: backend::Error) -> JobError {
    match error.message.contains("is not empty") {
        true => JobError::new(FailureKind::NotEmpty, error.message),
        false => JobError::new(FailureKind::Other, error.message),
    }
}

impl Root {
    fn read(path: &Path) -> io::Result<Self> {
        let directory = File::open(path)?;
        let metadata = directory.metadata()?;
        Ok(Self {
            uid: metadata.uid(),
            gid: metadata.gid(),
            mode: metadata.mode() & 0o7777,
            modified: metadata.modified()?.into(),
            xattrs: xattrs::all(&directory)?,
        })
    }

    /// After the contents, which would inherit a default ACL.
    fn apply(&self, path: &Path) -> io::Result<()> {
        let directory = File::open(path)?;
        shoal_node_os::userns::check_ids(self.uid, self.gid)?;
        fchown(&directory, Some(self.uid), Some(self.gid))?;
        xattrs::set(&directory, &self.xattrs)?;
        directory.set_permissions(Permissions::from_mode(self.mode))?;
        self.modified
            .system_time()
            .map_or(Ok(()), |time| directory.set_modified(time))
    }
}
