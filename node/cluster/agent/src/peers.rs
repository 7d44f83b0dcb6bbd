//! The other nodes of the cluster that serve their images, and calls to them.

use parking_lot::Mutex;
use shoal_api_wire::channel;
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_api_wire::dispatcher::{NeededImagesRequest, NeededImagesResponse, VolumeNames};
use shoal_api_wire::images::images_client::ImagesClient;
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::{ClusterId, NodeId};
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;

/// One that did not answer is not asked again for so long.
const SHUN: Duration = Duration::from_secs(10);
/// For a call to a manager, including the wait for a session.
const MANAGER_TIMEOUT: Duration = Duration::from_secs(10);

/// A cheap handle; all clones see the same nodes.
#[derive(Clone)]
pub struct Peers {
    inner: Arc<Inner>,
}

struct Inner {
    credentials: Credentials,
    /// By the managers' last word, this node among them.
    known: Mutex<BTreeMap<NodeId, String>>,
    managers: Mutex<Vec<NodeId>>,
    /// False until a manager has sent it.
    worker_forwarding: AtomicBool,
    /// The channel of the agent's session. Closed once this node is out of the cluster.
    session: watch::Receiver<Option<Channel>>,
    channels: Mutex<Channels>,
    shunned: Mutex<HashMap<NodeId, Instant>>,
}

/// Made with the certificate of this serial.
#[derive(Default)]
struct Channels {
    serial: String,
    open: HashMap<NodeId, (String, Channel)>,
}

impl Peers {
    pub(crate) fn new(credentials: Credentials, session: watch::Receiver<Option<Channel>>) -> Self {
        Self {
            inner: Arc::new(Inner {
                credentials,
                known: Mutex::default(),
                managers: Mutex::default(),
                worker_forwarding: AtomicBool::new(false),
                session,
                channels: Mutex::default(),
                shunned: Mutex::default(),
            }),
        }
    }

    pub(crate) fn set(&self, known: BTreeMap<NodeId, String>) {
        let gone = |node: &NodeId| !known.contains_key(node);
        self.inner.channels.lock().open.retain(|node, _| !gone(node));
        self.inner.shunned.lock().retain(|node, _| !gone(node));
        *self.inner.known.lock() = known;
    }

    pub(crate) fn set_managers(&self, managers: Vec<NodeId>) {
        *self.inner.managers.lock() = managers;
    }

    pub fn is_manager(&self, node: &NodeId) -> bool {
        self.inner.managers.lock().contains(node)
    }

    pub(crate) fn set_worker_forwarding(&self, on: bool) {
        self.inner.worker_forwarding.store(on, Ordering::Relaxed);
    }

    /// Whether the node may change services: it is a manager, or workers forward API calls.
    pub fn trusts(&self, node: &NodeId) -> bool {
        self.inner.worker_forwarding.load(Ordering::Relaxed) || self.is_manager(node)
    }

    /// Those of `images` that the tasks of `node` need; without a node, that the cluster needs.
    /// A node that has left its cluster needs none.
    pub async fn needed_images(
        &self,
        images: Vec<String>,
        node: Option<&NodeId>,
    ) -> Result<NeededImagesResponse, Status> {
        let node_id = node.map(NodeId::to_string).unwrap_or_default();
        self.filter_by_manager(|mut manager| async move {
            match manager
                .needed_images(NeededImagesRequest { images, node_id })
                .await
            {
                Ok(response) => Ok(response.into_inner()),
                // A cluster with a manager of an earlier build has no resolved images.
                Err(status) if status.code() == tonic::Code::Unimplemented => Ok(Default::default()),
                Err(status) => Err(status),
            }
        })
        .await
    }

    /// Those of this node's volumes that a service would mount, or that other data has displaced.
    pub async fn needed_volumes(&self, names: Vec<String>) -> Result<Vec<String>, Status> {
        self.filter_by_manager(|mut manager| async move {
            Ok(manager
                .needed_volumes(VolumeNames { names })
                .await?
                .into_inner()
                .names)
        })
        .await
    }

    /// Empty once this node has left its cluster.
    async fn filter_by_manager<T: Default, F: Future<Output = Result<T, Status>>>(
        &self,
        filter: impl FnOnce(DispatcherClient<Channel>) -> F,
    ) -> Result<T, Status> {
        let mut session = self.inner.session.clone();
        let call = async move {
            let channel = session
                .wait_for(Option::is_some)
                .await
                .ok()
                .and_then(|open| open.clone());
            match channel.filter(|_| session.has_changed().is_ok()) {
                Some(channel) => filter(DispatcherClient::new(channel)).await,
                None => Ok(T::default()),
            }
        };
        let response = tokio::time::timeout(MANAGER_TIMEOUT, call).await;
        response.map_err(|_| Status::failed_precondition("no manager responded"))?
    }

    /// Includes the nodes that did not respond again. Returns whether there were any.
    pub fn retry_shunned(&self) -> bool {
        !std::mem::take(&mut *self.inner.shunned.lock()).is_empty()
    }

    pub fn cluster(&self) -> ClusterId {
        self.inner.credentials.identity().cluster
    }

    /// This node.
    pub fn me(&self) -> NodeId {
        self.inner.credentials.identity().node
    }

    pub fn knows(&self, node: &NodeId) -> bool {
        self.inner.known.lock().contains_key(node)
    }

    /// The others that can be asked now, in order.
    pub fn others(&self) -> Vec<NodeId> {
        let me = self.me();
        let now = Instant::now();
        let mut shunned = self.inner.shunned.lock();
        shunned.retain(|_, until| *until > now);
        let known = self.inner.known.lock();
        let others = known
            .keys()
            .filter(|node| **node != me && !shunned.contains_key(*node));
        others.cloned().collect()
    }

    /// Calls to `node`, and to nobody else at its address.
    pub fn images(&self, node: &NodeId) -> Result<ImagesClient<Channel>, Status> {
        self.channel(node).map(ImagesClient::new)
    }

    /// What those calls go over.
    pub fn channel(&self, node: &NodeId) -> Result<Channel, Status> {
        let gone = || Status::unavailable(format!("node {node} serves no images"));
        let addr = self.inner.known.lock().get(node).cloned().ok_or_else(gone)?;
        let serial = self.inner.credentials.identity().serial;
        let mut channels = self.inner.channels.lock();
        if channels.serial != serial {
            *channels = Channels {
                serial,
                open: HashMap::new(),
            };
        }
        if let Some((at, channel)) = channels.open.get(node)
            && *at == addr
        {
            return Ok(channel.clone());
        }
        let (credentials, meant) = (self.inner.credentials.clone(), node.clone());
        // On a slow link, the answer to a ping waits behind seconds of layer data. Calls have their own timeouts.
        let channel = channel::with_keepalive(&addr, channel::KEEPALIVE_SLOW, move |addr| {
            let (credentials, meant) = (credentials.clone(), meant.clone());
            async move { credentials.connect_to(&addr, &meant).await }
        })
        .map_err(|e| Status::unavailable(format!("node {node} at {addr}: {e}")))?;
        channels.open.insert(node.clone(), (addr, channel.clone()));
        Ok(channel)
    }

    /// It did not answer: it is left out for a while, and reached anew then.
    pub fn shun(&self, node: &NodeId) {
        self.inner.channels.lock().open.remove(node);
        let until = Instant::now() + SHUN;
        self.inner.shunned.lock().insert(node.clone(), until);
    }
}
