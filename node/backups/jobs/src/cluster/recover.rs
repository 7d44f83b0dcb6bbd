//! Reads the cluster repository on a new host.

use super::catalog::{Catalog, IMAGE_FILE, ImageUse, SWARM_FILE, is_state, swarm_key};
use crate::Jobs;
use crate::error::{Result, api_error, failed, named};
use crate::jobs::find;
use futures_util::TryStreamExt;
use shoal_api_backend::{self as backend, Images, RestoreSwarm, Restored, Swarm};
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{FailureKind, Repository, Source, StoredSnapshot};
use shoal_api_types::swarm::InitRequest;
use shoal_node_core_cluster::images::{id_digits, is_exact};
use shoal_node_drivers_restic::Session;
use std::collections::BTreeSet;

/// One state of the cluster repository, open for reading only.
pub struct SavedState {
    /// The name that the target had.
    pub target: String,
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
            api_error(error)
        });
        let load = async move {
            let mut progress = self.engine.images.load(Box::pin(tar), true, Vec::new()).await?;
            while let Some(message) = progress.try_next().await? {
                if let Some(error) = message.error_detail {
                    return Err(backend::Error::system(error.message));
                }
            }
            Ok(())
        };
        let loaded = load.await.map_err(named(FailureKind::Other));
        loaded.map_err(|error| download_error.borrow().clone().unwrap_or(error))
    }
}
