//! Reads the cluster repository on a new host.

use super::catalog::{Catalog, IMAGE_FILE, ImageUse, SWARM_FILE, is_state, swarm_key};
use crate::Jobs;
use crate::error::{Result, api_error, failed, named};
use crate::jobs::find;
use futures_util::TryStreamExt;
use shoal_api_backend::{self as backend, Images, RestoreSwarm, Restored, Swarm};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{FailureKind, JobError, Repository, Source, StoredSnapshot};
use shoal_api_types::event::STACK;
use shoal_api_types::swarm::InitRequest;
use shoal_node_core_cluster::images::{id_digits, is_exact};
use shoal_node_drivers_restic::Session;
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// One state of the cluster repository, open for reading only.
pub struct SavedState {
    /// The name that the target had.
    pub target: String,
    /// Its policy, if it was a default target.
    pub default: Option<shoal_api_types::backup::Policy>,
    pub append_only: bool,
    pub other_targets: Vec<String>,
    pub time: Timestamp,
    pub has_swarm: bool,
    pub sources: Vec<Source>,
    images: Vec<ImageUse>,
    id: String,
    swarm_key: String,
    snapshots: Vec<StoredSnapshot>,
    session: Session,
}

impl Jobs {
    /// Verifies the address, the credentials and the key. Returns the sources of the newest state, if there is one.
    pub async fn probe(&self, repository: &Repository) -> Result<Option<Vec<Source>>> {
        let session = self.session(repository).await?;
        match session.snapshots().await?.iter().rfind(is_state) {
            Some(state) => Ok(Some(Catalog::read(&session, state).await?.sources)),
            None => Ok(None),
        }
    }

    /// Writes nothing to the repository, not even a lock.
    pub async fn snapshots(&self, repository: &Repository) -> Result<Vec<StoredSnapshot>> {
        let repository = Repository {
            read_only: true,
            ..repository.clone()
        };
        self.session(&repository).await?.snapshots().await
    }

    /// An empty `id` means the newest.
    pub async fn saved_state(&self, repository: &Repository, id: &str) -> Result<SavedState> {
        let session = self
            .session(&Repository {
                read_only: true,
                ..repository.clone()
            })
            .await?;
        let snapshots = session.snapshots().await?;
        let states: Vec<_> = snapshots.iter().filter(is_state).cloned().collect();
        let state = find(states.clone(), id)?;
        let catalog = Catalog::read(&session, &state).await.map_err(|mut error| {
            if let Some(earlier) = states.iter().rfind(|other| other.time < state.time) {
                error.message += &format!("; --snapshot {:.8} selects the state before it", earlier.id);
            }
            error
        })?;
        Ok(SavedState {
            target: catalog.target,
            default: catalog.default,
            append_only: catalog.append_only,
            other_targets: catalog.other_targets,
            time: state.time,
            has_swarm: catalog.has_swarm,
            sources: catalog.sources,
            images: catalog.images,
            id: state.id,
            swarm_key: swarm_key(repository)?,
            snapshots,
            session,
        })
    }

    /// Loads those that this node lacks. Returns how many it then has, and warnings: a damaged image must not keep the rest of
    /// a cluster from being recovered.
    pub async fn recover_images(&self, state: &SavedState) -> Result<(u64, Vec<String>)> {
        let images = &self.engine.images;
        let (mut present, mut warnings) = (BTreeSet::new(), Vec::new());
        for image in &state.images {
            let mut why = "the backup lacks it".to_owned();
            if let Some(snapshot) = image
                .snapshot(&state.snapshots)
                .filter(|_| images.find(&image.id).is_err())
            {
                match self.load_image(&state.session, &snapshot.id).await {
                    Err(error) if error.kind == FailureKind::Damaged => why = error.message,
                    loaded => loaded.map_err(|error| error.context(image.describe()))?,
                }
            }
            if images.find(&image.id).is_err() {
                warnings.extend(
                    (!image.is_previous).then(|| format!("deploy the {} again: {why}", image.describe())),
                );
                continue;
            }
            present.insert(&image.id);
            let name = &image.name;
            let is_tag = !name.is_empty() && !is_exact(name) && id_digits(name).is_none();
            if is_tag && !image.is_previous && images.find(name).is_err() {
                images
                    .tag(&image.id, name, "")
                    .await
                    .map_err(failed("tag an image"))?;
            }
        }
        Ok((present.len() as u64, warnings))
    }

    /// The cluster's state that has the stack and is nearest to `time`. Loads the stack's images, and returns their warnings.
    pub async fn saved_stack(
        &self,
        repository: &Repository,
        stack: &str,
        time: Timestamp,
    ) -> Result<(State, Vec<String>)> {
        let session = self
            .session(&Repository {
                read_only: true,
                ..repository.clone()
            })
            .await?;
        let mut states: Vec<_> = session
            .snapshots()
            .await?
            .iter()
            .filter(is_state)
            .cloned()
            .collect();
        // A run saves the state after the data.
        let next = states
            .iter()
            .position(|state| state.time >= time)
            .map_or(states.len(), |index| index + 1);
        states[..next].reverse();
        for snapshot in states {
            let backup = session.stream(&snapshot.id, SWARM_FILE).await?.map_err(api_error);
            let state =
                shoal_node_membership::Swarm::read_backup(&swarm_key(repository)?, Box::pin(backup)).await;
            let state = state.map_err(named(FailureKind::Damaged))?;
            let is_own = |name: &str| {
                let labels = state.service_named(name).map(|service| &service.spec.labels);
                labels
                    .and_then(|labels| labels.get(STACK))
                    .is_some_and(|own| own == stack)
            };
            if state.services().iter().any(|service| is_own(&service.spec.name)) {
                let mut saved = self.saved_state(repository, &snapshot.id).await?;
                saved
                    .images
                    .retain(|image| !image.is_previous && is_own(&image.user));
                return Ok((state, self.recover_images(&saved).await?.1));
            }
        }
        Err(JobError::new(
            FailureKind::Config,
            "no backup of the cluster's state has them",
        ))
    }

    /// Makes this host the only manager of a new cluster with the saved objects.
    pub async fn recover_swarm(&self, state: &SavedState, init: InitRequest) -> backend::Result<Restored> {
        let backup = state
            .session
            .stream(&state.id, SWARM_FILE)
            .await
            .map_err(api_error)?;
        let backup = Box::pin(backup.map_err(api_error));
        self.swarm
            .restore(RestoreSwarm {
                init,
                key: state.swarm_key.clone(),
                backup,
            })
            .await
    }

    async fn load_image(&self, session: &Session, snapshot: &str) -> Result<()> {
        // The engine reports a failed download only as text.
        let (report, download_error) = tokio::sync::watch::channel(None);
        let tar = session.stream(snapshot, IMAGE_FILE).await?.map_err(move |error| {
            report.send_replace(Some(error.clone()));
            std::io::Error::other(error)
        });
        // A restricted worker may have written the archive, so only the catalog sets tags.
        let loaded = self.engine.images.store().load_unnamed(tar).await;
        let loaded = loaded.map(drop).map_err(named(FailureKind::Other));
        loaded.map_err(|error| download_error.borrow().clone().unwrap_or(error))
    }
}
