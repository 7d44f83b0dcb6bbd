//! Records which images came only for a cluster's services, so that they expire when those no longer need them.

use super::ImagesService;
use super::claims::Foreign;
use crate::blocking::blocking;
use crate::clock;
use crate::error::io;
use serde::{Deserialize, Serialize};
use shoal_node_core_host::image_gc::Claim;
use std::collections::HashMap;
use std::sync::Arc;

/// A [`Claim`] as it is stored.
#[derive(Serialize, Deserialize)]
pub(super) struct Note {
    /// Another cluster cannot know whether a restore of this one will need the image.
    cluster: String,
    service: String,
    at: i64,
    from_deploy: bool,
    #[serde(default)]
    base: bool,
}

impl Note {
    pub fn claim(&self) -> Claim<'_> {
        Claim {
            service: &self.service,
            at: self.at,
            is_from_deploy: self.from_deploy,
            is_base: self.base,
        }
    }
}

impl ImagesService {
    /// A deploy has built the image. One that was here before stays its owner's.
    pub async fn claim_build(&self, id: &str, service: &str, is_new: bool) {
        let foreign = Foreign::new((!is_new).then(|| id.to_owned()).into_iter().collect());
        self.claim(Arc::new(foreign), id, service, true).await;
    }

    /// A deploy's build uses the image as a base. If `is_new`, it has pulled it.
    pub async fn claim_base(&self, id: &str, is_new: bool) {
        self.releases
            .saw([id].into_iter(), clock::now().0 / 1_000_000_000);
        let (claims, image) = (self.service_claims.clone(), id.to_owned());
        let note = blocking(move || Ok(claims.note(&image))).await.ok().flatten();
        // A renewal covers the tag of a repeated pull.
        let was_base =
            note.is_some_and(|note| serde_json::from_slice(&note).is_ok_and(|note: Note| note.base));
        if is_new || was_base {
            let foreign = Foreign::new((!is_new).then(|| id.to_owned()).into_iter().collect());
            self.write_claim(Arc::new(foreign), id, "", false, true).await;
        }
    }

    pub(super) async fn claim(&self, foreign: Arc<Foreign>, id: &str, service: &str, from_deploy: bool) {
        self.write_claim(foreign, id, service, from_deploy, false).await;
    }

    /// A failure only keeps the image, so it fails no task and no deploy.
    async fn write_claim(
        &self,
        foreign: Arc<Foreign>,
        id: &str,
        service: &str,
        from_deploy: bool,
        base: bool,
    ) {
        let Some(cluster) = self.cluster() else { return };
        let note = Note {
            cluster,
            service: service.to_owned(),
            at: clock::now().0,
            from_deploy,
            base,
        };
        let (claims, image) = (self.service_claims.clone(), id.to_owned());
        let written = blocking(move || {
            let note = serde_json::to_vec(&note).map_err(std::io::Error::other);
            note.and_then(|note| claims.finish(&foreign, &image, &note))
                .map_err(io("record the origin of", &image))
        });
        match written.await {
            Ok(()) => self.arrivals.notify_one(),
            Err(error) => tracing::warn!(%error, "an image of a service will not expire"),
        }
    }

    /// Those of this node's cluster, by the image's id. Blocks.
    pub(super) fn claimed(&self) -> HashMap<String, Note> {
        let Some(cluster) = self.cluster() else {
            return HashMap::new();
        };
        let notes = self.service_claims.notes();
        notes
            .filter_map(|(id, note)| Some((id, serde_json::from_slice::<Note>(&note).ok()?)))
            .filter(|(_, note)| note.cluster == cluster)
            .collect()
    }

    fn cluster(&self) -> Option<String> {
        self.services.read().as_ref().map(|services| services.cluster())
    }
}
