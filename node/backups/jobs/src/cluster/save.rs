//! Writes the cluster repository, and expires its snapshots.

use super::catalog::{
    CATALOG_FILE, Catalog, IMAGE_HOST, ImageUse, STATE_HOST, SWARM_FILE, is_state, swarm_key,
};
use super::images;
use crate::Jobs;
use crate::error::{Result, failed};
use futures_util::TryStreamExt;
use shoal_api_backend::Swarm;
use shoal_api_types::backup::{GoodBackup, Repository, Source, SourceKind, StoredSnapshot, snapshot_entry};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::Retention;
use shoal_node_core_backup::retention;
use shoal_node_drivers_restic::{Description, Session};
use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use tokio::io::AsyncWriteExt;

const KEEP: Retention = Retention {
    last: 10,
    hourly: 0,
    daily: 7,
    weekly: 4,
    monthly: 6,
    yearly: 0,
};

pub struct ClusterBackup {
    pub snapshot: StoredSnapshot,
    /// Describes the images that neither the repository nor a reachable node has.
    pub skipped: Vec<String>,
}

impl Jobs {
    pub async fn back_up_cluster(
        &self,
        repository: &Repository,
        target: &str,
        sources: Vec<Source>,
    ) -> Result<ClusterBackup> {
        let session = self.session(repository).await?;
        session.prepare().await?;
        let mut stored = session.snapshots().await?;
        let scratch = self.restic.scratch().await?;
        let mut images = self.container_images(&session, &stored, &sources).await;
        let has_swarm = !self.swarm.is_single_host();
        let (mut skipped, mut added_bytes) = (Vec::new(), 0);
        // Before the state is written, so that a stack which is deployed meanwhile gets no tag.
        let deployed = self.deployed_stacks();
        if has_swarm {
            let written = self
                .write_swarm(&swarm_key(repository)?, &scratch.path().join(SWARM_FILE))
                .await;
            written.map_err(failed("save the cluster's state"))?;
            let replica = self.swarm.replica().ok_or("this node is no longer a manager");
            let state = replica.map_err(failed("list the images"))?.state;
            images.extend(images::of_services(&state));
            images.extend(self.unpinned_images(&state, &mut skipped).await);
        }
        for image in &images {
            if image.snapshot(&stored).is_some() {
                continue;
            }
            match self.save_image(&session, image).await? {
                Some(saved) => {
                    added_bytes += saved.added_bytes;
                    stored.push(saved);
                }
                None => skipped.extend((!image.is_previous).then(|| image.describe())),
            }
        }
        let mut tags: Vec<String> = images.iter().map(ImageUse::tag).collect();
        tags.dedup();
        tags.extend(&(&deployed & &self.deployed_stacks()) & &saved_stacks(&sources));
        let targets = self
            .swarm
            .known::<shoal_raft_objects::BackupTarget>()
            .unwrap_or_default();
        let default = targets.iter().find(|own| own.name == target && own.default);
        let catalog = Catalog {
            default: default.map(|own| own.policy.clone()),
            append_only: targets.iter().any(|own| own.name == target && own.append_only),
            other_targets: targets
                .iter()
                .map(|other| other.name.clone())
                .filter(|name| name != target)
                .collect(),
            target: target.to_owned(),
            has_swarm,
            sources,
            images: images.into_iter().collect(),
        };
        let text = serde_json::to_vec_pretty(&catalog).map_err(failed("encode the catalog"))?;
        let written = tokio::fs::write(scratch.path().join(CATALOG_FILE), text).await;
        written.map_err(failed("write the catalog"))?;
        let description = Description {
            host: STATE_HOST.into(),
            tags,
            ..Default::default()
        };
        let mut snapshot = session.back_up_directory(scratch.path(), description).await?;
        snapshot.added_bytes += added_bytes;
        Ok(ClusterBackup { snapshot, skipped })
    }

    /// Their tags.
    fn deployed_stacks(&self) -> BTreeSet<String> {
        let state = self
            .swarm
            .replica()
            .map(|replica| replica.state)
            .unwrap_or_default();
        let services = state.services().iter();
        services
            .filter_map(|service| Some(stack_tag(service.spec.labels.get(STACK)?)))
            .collect()
    }

    /// `sources` are those of the repository's target.
    pub async fn expire_cluster(
        &self,
        repository: &Repository,
        sources: &[Source],
        prune: bool,
    ) -> Result<()> {
        let session = self.session(repository).await?;
        let (states, images) = expired(&session.snapshots().await?, &saved_stacks(sources));
        session.forget(&states, false).await?;
        session.forget(&images, prune).await
    }

    /// A source whose node is down, or whose containers are removed, keeps the images of the last catalog.
    async fn container_images(
        &self,
        session: &Session,
        stored: &[StoredSnapshot],
        sources: &[Source],
    ) -> BTreeSet<ImageUse> {
        let (mut images, mut absent) = (BTreeSet::new(), BTreeSet::new());
        for source in sources {
            if source.subject.kind == SourceKind::Container {
                match self.images_of_containers(source).await {
                    Ok(Some(found)) => images.extend(found),
                    _ => absent.extend([&source.name]),
                }
            }
        }
        if let Some(last) = stored.iter().rfind(is_state).filter(|_| !absent.is_empty()) {
            match Catalog::read(session, last).await {
                Ok(last) => images.extend(
                    last.images
                        .into_iter()
                        .filter(|image| absent.contains(&image.user)),
                ),
                // A damaged state must not prevent a new one.
                Err(error) => tracing::warn!(%error, "could not read the last catalog of backups"),
            }
        }
        images
    }

    async fn write_swarm(&self, key: &str, path: &Path) -> io::Result<()> {
        let mut records = self.swarm.backup(key, false).await.map_err(io::Error::other)?;
        let mut file = tokio::fs::File::create(path).await?;
        while let Some(record) = records.try_next().await.map_err(io::Error::other)? {
            file.write_all(&record).await?;
        }
        file.flush().await
    }
}

fn stack_tag(name: &str) -> String {
    format!("stack={}", snapshot_entry(name))
}

/// The tags of the stacks whose data is backed up.
fn saved_stacks(sources: &[Source]) -> BTreeSet<String> {
    let subjects = sources.iter().map(|source| &source.subject);
    subjects
        .filter(|subject| subject.kind == SourceKind::Service)
        .map(|subject| stack_tag(&subject.stack))
        .collect()
}

/// The ids of the expired states, and of the images that no other state has.
fn expired(all: &[StoredSnapshot], stacks: &BTreeSet<String>) -> (Vec<String>, Vec<String>) {
    let Some(newest) = all.iter().rfind(is_state) else {
        return Default::default();
    };
    let last = Some(GoodBackup {
        snapshot: newest.id.clone(),
        ..Default::default()
    });
    let mut states = retention::expired(
        &Source {
            name: STATE_HOST.into(),
            last,
            ..Default::default()
        },
        KEEP,
        all,
    );
    // A removed stack's data may be useless without its secrets and images.
    for tag in stacks {
        let last = all
            .iter()
            .filter(is_state)
            .rfind(|state| state.tags.contains(tag));
        states.retain(|id| last.is_none_or(|last| last.id != *id));
    }
    let kept = all
        .iter()
        .filter(is_state)
        .filter(|state| !states.contains(&state.id));
    let used: BTreeSet<&String> = kept
        .flat_map(|state| &state.tags)
        .filter(|tag| tag.starts_with("image="))
        .collect();
    let images = all.iter().filter(|image| {
        // The state of a later one may still be on its way.
        image.host == IMAGE_HOST
            && image.time < newest.time
            && !(image.complete && image.tags.iter().any(|tag| used.contains(tag)))
    });
    let images = images.map(|image| image.id.clone()).collect();
    (states, images)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_api_types::Timestamp;

    #[test]
    fn an_image_expires_with_its_last_state() {
        let mut rows = vec![(IMAGE_HOST, "old"), (IMAGE_HOST, "kept"), (STATE_HOST, "old")];
        rows.extend([(STATE_HOST, "kept"); KEEP.last as usize]);
        rows.push((IMAGE_HOST, "next"));
        let all = (0..)
            .zip(rows)
            .map(|(n, (host, image)): (i64, _)| StoredSnapshot {
                id: n.to_string(),
                time: Timestamp::from_unix(n, 0),
                host: host.into(),
                tags: vec![format!("image={image}"), stack_tag(image)],
                complete: true,
                ..Default::default()
            });
        let all: Vec<_> = all.collect();
        assert_eq!(expired(&all, &[stack_tag("old")].into()), (vec![], vec![]));
        assert_eq!(
            expired(&all, &[stack_tag("kept")].into()),
            (vec!["2".into()], vec!["0".into()])
        );
    }
}
