//! `Trust`, the handle through which a node's policies are set and applied.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::{Mutex, RwLock};
use shoal_api_backend::{Error, Result};
use shoal_api_types::trust::Verdict;
use shoal_node_core_image::Digest;
use shoal_node_core_image::policy::POLICY_BYTES_MAX;
use shoal_node_drivers_images::Images;
use shoal_node_os::file;

use crate::check::Subject;
use crate::evidence::Evidence;
use crate::policies::{Loaded, Policies};
use crate::store::Store;

const SAVE_RETRY: Duration = Duration::from_secs(2);
/// How long a check waits for another one of the same image.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);

/// The other nodes of the cluster.
#[async_trait]
pub trait Peers: Send + Sync + 'static {
    fn nodes(&self) -> Vec<String>;
    /// `None` if the node has no image with this full name or ID, or does not respond.
    async fn evidence(&self, node: &str, name: &str) -> Option<Peer>;
}

/// One node's response.
#[derive(Debug, Clone)]
pub struct Peer {
    pub id: Digest,
    /// The result of its [`Trust::evidence`].
    pub evidence: Vec<u8>,
    /// The node may change services, so its claims about builds and origins count.
    pub is_trusted: bool,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Trust(Arc<Inner>);

struct Inner {
    images: Images,
    store: Store,
    policies: RwLock<Arc<Policies>>,
    peers: RwLock<Option<Arc<dyn Peers>>>,
    /// A copy of the cluster's policy, for a restart without managers.
    cluster_path: PathBuf,
    /// That copy is outdated. Locked while the cluster's policy changes.
    unsaved: Mutex<bool>,
    /// Replicas that start together fetch their image's signatures once.
    turns: Mutex<HashMap<Digest, Weak<tokio::sync::Mutex<()>>>>,
}

impl Trust {
    /// Reads the cluster's policy as this node last received it. Blocks.
    pub fn open(data_root: &Path, images: Images) -> io::Result<Trust> {
        let directory = data_root.join("trust");
        let cluster_path = directory.join("cluster-policy.json");
        let saved = file::read(&cluster_path, POLICY_BYTES_MAX as u64)?;
        let cluster = saved.map(|bytes| Loaded::new(&String::from_utf8_lossy(&bytes)));
        Ok(Trust(Arc::new(Inner {
            store: Store::new(directory.join("evidence"), images.clone()),
            images,
            policies: RwLock::new(Policies::new(cluster, None)),
            peers: RwLock::default(),
            cluster_path,
            unsaved: Mutex::default(),
            turns: Mutex::default(),
        })))
    }

    pub fn is_enabled(&self) -> bool {
        !self.0.policies.read().is_empty()
    }

    /// Sets the policy of `daemon.json`.
    pub fn set_host_policy(&self, text: Option<&str>) {
        let mut policies = self.0.policies.write();
        *policies = Policies::new(policies.cluster.clone(), text.map(Loaded::new));
    }

    /// Sets the cluster's policy; an empty text removes it. Blocks if it has changed. Must be called within a runtime.
    pub fn set_cluster_policy(&self, text: &str) {
        if self.replace_cluster_policy(text) {
            self.save_or_retry();
        }
    }

    /// As [`Trust::set_cluster_policy`]. The policy is in force on return, and is saved in the background.
    pub fn set_cluster_policy_nonblocking(&self, text: &str) {
        if self.replace_cluster_policy(text) {
            let trust = self.clone();
            shoal_node_spawn::spawn_blocking(move || trust.save_or_retry());
        }
    }

    /// Returns whether it has changed.
    fn replace_cluster_policy(&self, text: &str) -> bool {
        if self.cluster_policy() == text {
            return false;
        }
        let loaded = (!text.is_empty()).then(|| Loaded::new(text));
        {
            let mut policies = self.0.policies.write();
            *policies = Policies::new(loaded, policies.host.clone());
        }
        tracing::info!(
            removed = text.is_empty(),
            "the cluster's trust policy has changed"
        );
        true
    }

    fn save_or_retry(&self) {
        let mut unsaved = self.0.unsaved.lock();
        if let Err(error) = self.save_cluster_policy() {
            tracing::warn!(%error, "could not save the cluster's trust policy; retrying");
            if !std::mem::replace(&mut *unsaved, true) {
                shoal_node_spawn::spawn(self.clone().retry_saving());
            }
        }
    }

    pub fn set_peers(&self, peers: Arc<dyn Peers>) {
        *self.0.peers.write() = Some(peers);
    }

    /// Refuses an image that may not run. In the mode `warn` it returns the warning.
    pub async fn admit(&self, subject: &Subject) -> Result<Option<String>> {
        let policies = self.policies();
        if policies.is_empty() {
            return Ok(None);
        }
        let verdict = match policies.cached(&subject.key()) {
            Some(verdict) => verdict,
            // Boxed, so that the future of every create stays small.
            None => Box::pin(self.check_in_turn(&policies, subject)).await,
        };
        outcome(&subject.shown, &verdict)
    }

    /// Like [`Trust::admit`] for what `docker plugin create` makes, which counts as a local build.
    pub fn admit_built(&self, name: &str) -> Result<()> {
        let built = Evidence {
            built: true,
            ..Evidence::default()
        };
        let verdict = self.policies().judge(None, &built);
        log(name, &verdict);
        outcome(name, &verdict).map(drop)
    }

    /// Fetches signatures while the client's credentials are at hand: a create has none. Returns what a create would report.
    pub async fn after_pull(&self, subject: &Subject) -> Option<String> {
        let policies = self.policies();
        if policies.is_empty() {
            return None;
        }
        let verdict = Box::pin(self.check(&policies, subject)).await;
        log(&subject.shown, &verdict);
        outcome(&subject.shown, &verdict).unwrap_or_else(|error| Some(error.message))
    }

    /// What this node knows about an image, for another node.
    pub async fn evidence(&self, id: &Digest) -> Vec<u8> {
        self.load(id).await.encode()
    }

    pub(crate) fn images(&self) -> &Images {
        &self.0.images
    }

    pub(crate) fn policies(&self) -> Arc<Policies> {
        self.0.policies.read().clone()
    }

    pub(crate) fn peers(&self) -> Option<Arc<dyn Peers>> {
        self.0.peers.read().clone()
    }

    pub(crate) async fn load(&self, id: &Digest) -> Evidence {
        let (inner, id) = (self.0.clone(), id.clone());
        let loaded = shoal_node_spawn::spawn_blocking(move || inner.store.load(&id));
        loaded.await.unwrap_or_default()
    }

    pub(crate) async fn save(&self, id: &Digest, evidence: Evidence) {
        if evidence == Evidence::default() {
            return;
        }
        let (inner, image) = (self.0.clone(), id.clone());
        let saved = shoal_node_spawn::spawn_blocking(move || inner.store.save(&image, evidence));
        if let Err(error) = saved.await.unwrap_or_else(|error| Err(error.into())) {
            tracing::warn!(image = %id, %error, "could not save the signatures of an image");
        }
    }

    async fn check_in_turn(&self, policies: &Policies, subject: &Subject) -> Verdict {
        let turn = {
            let mut turns = self.0.turns.lock();
            turns.retain(|_, turn| turn.strong_count() > 0);
            let turn = turns.get(&subject.id).and_then(Weak::upgrade).unwrap_or_default();
            turns.insert(subject.id.clone(), Arc::downgrade(&turn));
            turn
        };
        let _turn = tokio::time::timeout(TURN_TIMEOUT, turn.lock()).await;
        if let Some(verdict) = policies.cached(&subject.key()) {
            return verdict;
        }
        let verdict = self.check(policies, subject).await;
        log(&subject.shown, &verdict);
        verdict
    }

    fn cluster_policy(&self) -> String {
        let cluster = self.policies().cluster.clone();
        cluster.map(|loaded| loaded.text.clone()).unwrap_or_default()
    }

    fn save_cluster_policy(&self) -> io::Result<()> {
        let (path, text) = (&self.0.cluster_path, self.cluster_policy());
        if text.is_empty() {
            return file::remove(path);
        }
        if let Some(directory) = path.parent() {
            std::fs::create_dir_all(directory)?;
            directory.parent().map_or(Ok(()), file::sync_directory)?;
        }
        file::replace(path, text.as_bytes(), 0o600)
    }

    async fn retry_saving(self) {
        loop {
            tokio::time::sleep(SAVE_RETRY).await;
            let trust = self.clone();
            let saved = shoal_node_spawn::spawn_blocking(move || {
                let mut unsaved = trust.0.unsaved.lock();
                *unsaved = trust.save_cluster_policy().is_err();
                !*unsaved
            });
            if saved.await.unwrap_or(true) {
                return;
            }
        }
    }
}

fn log(image: &str, verdict: &Verdict) {
    if !verdict.trusted {
        let Verdict { refused, reason, .. } = verdict;
        tracing::warn!(
            image,
            refused,
            reason,
            "an image does not satisfy the trust policy"
        );
    }
}

pub(crate) fn outcome(shown: &str, verdict: &Verdict) -> Result<Option<String>> {
    let reason = &verdict.reason;
    if verdict.refused {
        return Err(Error::forbidden(format!(
            "the trust policy refuses {shown}: {reason}"
        )));
    }
    Ok((!verdict.trusted).then(|| format!("the trust policy would refuse {shown}: {reason}")))
}
