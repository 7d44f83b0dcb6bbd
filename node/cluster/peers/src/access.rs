//! Which nodes may read this node's images and build cache.
//!
//! With `cluster-access=false`, none. Otherwise nodes that may change services read everything, since they could run any image
//! anyway. Any other node reads the images of its own tasks, which a manager confirms.

use parking_lot::Mutex;
use shoal_api_wire::images::Offer;
use shoal_node_agent::{ImageAccess, ImageCaller, Peers};
use shoal_raft_objects::{NodeId, Role};
use std::collections::{HashMap, HashSet};
use std::time::{Duration, Instant};
use tonic::Status;

/// How long a restricted node may read the blobs that were offered to it, counted from its last call.
const GRANT_TIMEOUT: Duration = Duration::from_secs(3600);
const GRANTED_BLOBS_MAX: usize = 4096;

pub(crate) struct ImageAccessRules {
    cluster_access: bool,
    grants: Mutex<HashMap<NodeId, Grant>>,
}

struct Grant {
    blobs: HashSet<String>,
    used: Instant,
}

impl ImageAccessRules {
    pub fn new(cluster_access: bool) -> Self {
        Self {
            cluster_access,
            grants: Mutex::default(),
        }
    }

    pub async fn check(
        &self,
        peers: Option<Peers>,
        caller: &ImageCaller,
        access: ImageAccess<'_>,
    ) -> Result<(), Status> {
        if !self.cluster_access {
            return Err(Status::permission_denied(
                "the node's images and build cache are closed to other nodes (cluster-access is false)",
            ));
        }
        if is_trusted(peers.as_ref(), caller) {
            return Ok(());
        }
        let allowed = match (access, peers) {
            (ImageAccess::Image(name), Some(peers)) => {
                let needed = peers
                    .needed_images(vec![name.to_owned()], Some(&caller.node))
                    .await;
                !needed?.images.is_empty()
            }
            (ImageAccess::Blob(digest), _) => self.use_grant(&caller.node, digest),
            _ => false,
        };
        match allowed {
            true => Ok(()),
            false => Err(Status::permission_denied(format!(
                "node {} may read only the images of its own tasks",
                caller.node
            ))),
        }
    }

    /// Lets a restricted caller read the blobs of an image that it was allowed to ask for.
    pub fn grant(&self, peers: Option<Peers>, caller: &ImageCaller, offer: &Offer) {
        if is_trusted(peers.as_ref(), caller) {
            return;
        }
        let mut grants = self.grants.lock();
        grants.retain(|_, grant| grant.used.elapsed() < GRANT_TIMEOUT);
        let mut blobs = grants
            .remove(&caller.node)
            .map(|grant| grant.blobs)
            .unwrap_or_default();
        if blobs.len() > GRANTED_BLOBS_MAX {
            blobs.clear();
        }
        let described = offer.manifest.iter().chain(&offer.index).chain(&offer.layers);
        blobs.extend(
            described
                .map(|blob| blob.digest.clone())
                .chain([offer.image_id.clone()]),
        );
        let used = Instant::now();
        grants.insert(caller.node.clone(), Grant { blobs, used });
    }

    fn use_grant(&self, node: &NodeId, digest: &str) -> bool {
        let mut grants = self.grants.lock();
        let grant = grants.get_mut(node);
        let grant =
            grant.filter(|grant| grant.used.elapsed() < GRANT_TIMEOUT && grant.blobs.contains(digest));
        grant.map(|grant| grant.used = Instant::now()).is_some()
    }
}

fn is_trusted(peers: Option<&Peers>, caller: &ImageCaller) -> bool {
    caller.is_member
        && (caller.role == Role::Manager || peers.is_some_and(|peers| peers.trusts(&caller.node)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn caller(node: &str, role: Role) -> ImageCaller {
        ImageCaller {
            node: node.into(),
            role,
            is_member: true,
        }
    }

    #[tokio::test]
    async fn a_restricted_node_reads_only_the_blobs_offered_to_it() {
        let rules = ImageAccessRules::new(true);
        let (worker, other) = (caller("a", Role::Worker), caller("b", Role::Worker));
        let offer = Offer {
            image_id: "sha256:1".into(),
            ..Offer::default()
        };
        rules.grant(None, &worker, &offer);
        assert!(
            rules
                .check(None, &worker, ImageAccess::Blob("sha256:1"))
                .await
                .is_ok()
        );
        assert!(
            rules
                .check(None, &other, ImageAccess::Blob("sha256:1"))
                .await
                .is_err()
        );
        for access in [
            ImageAccess::Blob("sha256:2"),
            ImageAccess::Image("app"),
            ImageAccess::Any,
        ] {
            assert!(rules.check(None, &worker, access).await.is_err());
        }
    }

    #[tokio::test]
    async fn a_closed_node_refuses_managers_too() {
        let manager = caller("m", Role::Manager);
        for open in [true, false] {
            let checked = ImageAccessRules::new(open)
                .check(None, &manager, ImageAccess::Any)
                .await;
            assert_eq!(checked.is_ok(), open);
        }
    }
}
