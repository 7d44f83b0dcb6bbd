//! Users' own containers on the cluster's networks. Managers give them their addresses, by way of the agent. What managers know is
//! compared with the engine's containers, so that no address outlives its container, and no container keeps a lost address.

use crate::networks;
use async_trait::async_trait;
use parking_lot::Mutex;
use shoal_api_backend::{Class, Containers, Error, Networks, Result};
use shoal_api_types::network::{EndpointIpamConfig, NetworkConnectRequest, NetworkDisconnectRequest};
use shoal_node_agent::{Attachments as Managers, CallError};
use shoal_node_engine::{
    AttachRequest, Attached, Cluster, ClusterNetworks, Engine, Found, Grant, OverlayNetworks,
};
use shoal_raft_objects::network_entry::EndpointEntry;
use shoal_raft_objects::{AttachedContainer, Attachment};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tonic::Code;

/// A container that a starting daemon starts waits so long for the daemon's membership in its cluster.
const START: Duration = Duration::from_secs(20);
/// A new address is applied to this host within this.
const PATIENCE: Duration = Duration::from_secs(10);
/// An address that no container has after this long belongs to a start that failed.
const PENDING: Duration = Duration::from_secs(60);
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// A leaving node does not wait longer for managers to take its addresses back.
const FAREWELL: Duration = Duration::from_secs(2);

/// The network's and the container's id.
type Key = (String, String);

/// Cheap to clone.
#[derive(Clone)]
pub struct Attachments {
    inner: Arc<Inner>,
}

struct Inner {
    born: Instant,
    /// This node is in a cluster, or was when its daemon ended: its managers will be known.
    member: AtomicBool,
    managers: watch::Sender<Option<Managers>>,
    engine: OnceLock<Parts>,
    /// The addresses of this node's containers, as managers know them and this host has applied them.
    applied: watch::Sender<Option<Arc<BTreeMap<Key, EndpointEntry>>>>,
    /// Given, and perhaps no container has them yet.
    pending: Mutex<HashMap<Key, Instant>>,
    /// Locked while an address is given back, so that it is not given to another container meanwhile.
    turn: tokio::sync::Mutex<()>,
    changed: Notify,
}

struct Parts {
    overlays: OverlayNetworks,
    networks: Arc<dyn Networks>,
    containers: Arc<dyn Containers>,
}

impl Attachments {
    /// `member`: this node was in a cluster when its daemon ended.
    pub fn new(member: bool) -> Self {
        Self {
            inner: Arc::new(Inner {
                born: Instant::now(),
                member: AtomicBool::new(member),
                managers: watch::Sender::new(None),
                engine: OnceLock::new(),
                applied: watch::Sender::new(None),
                pending: Mutex::default(),
                turn: tokio::sync::Mutex::default(),
                changed: Notify::new(),
            }),
        }
    }

    pub fn as_cluster(&self) -> Cluster {
        Cluster(Arc::new(self.clone()))
    }

    /// From now on what the engine's containers hold is compared.
    pub fn serve(&self, engine: &Engine) {
        let parts = Parts {
            overlays: engine.overlays.clone(),
            networks: Arc::new(engine.networks.clone()),
            containers: Arc::new(engine.containers.clone()),
        };
        if self.inner.engine.set(parts).is_ok() {
            shoal_node_spawn::spawn(self.clone().tend());
        }
    }

    /// This node is in a cluster.
    pub fn joined(&self, managers: Managers) {
        self.inner.member.store(true, Ordering::Relaxed);
        self.inner.managers.send_replace(Some(managers));
    }

    /// This host has applied these addresses of plain containers.
    pub fn applied(&self, own: Vec<EndpointEntry>) {
        let attachments: BTreeMap<Key, EndpointEntry> = own
            .into_iter()
            .filter_map(|e| {
                Some((
                    (e.attachments.first()?.network.to_string(), e.container.clone()),
                    e,
                ))
            })
            .collect();
        self.inner.applied.send_replace(Some(Arc::new(attachments)));
        self.inner.changed.notify_one();
    }

    /// This node leaves its cluster: its containers leave the networks that they had there.
    pub async fn leave(&self) {
        self.inner.member.store(false, Ordering::Relaxed);
        let managers = self.inner.managers.send_replace(None);
        self.inner.applied.send_replace(None);
        let Some(parts) = self.inner.engine.get() else {
            return;
        };
        for held in parts.overlays.attached() {
            self.part(parts, &held).await;
            if let Some(managers) = &managers {
                let gone = managers.detach(&held.network, &held.request.container);
                let _ = tokio::time::timeout(FAREWELL, gone).await;
            }
        }
    }

    /// The managers of this node's cluster; a daemon that has just started may not know them yet.
    async fn managers(&self) -> Option<Managers> {
        let mut managers = self.inner.managers.subscribe();
        let left = match self.inner.member.load(Ordering::Relaxed) {
            true => START.saturating_sub(self.inner.born.elapsed()),
            false => Duration::ZERO,
        };
        let known = managers.wait_for(Option::is_some);
        tokio::time::timeout(left, known).await.ok()?.ok()?.clone()
    }

    async fn tend(self) {
        let mut membership = self.inner.managers.subscribe();
        // No timer runs outside a cluster.
        while membership.wait_for(Option::is_some).await.is_ok() {
            let _ = tokio::time::timeout(LOOK_EVERY, self.inner.changed.notified()).await;
            let managers = self.inner.managers.borrow().clone();
            let applied = self.inner.applied.borrow().clone();
            if let (Some(managers), Some(applied), Some(parts)) = (managers, applied, self.inner.engine.get())
            {
                self.give_up(&managers, &applied, parts).await;
                self.keep(&managers, &applied, parts).await;
            }
        }
    }

    /// TaskNetworks that no container holds.
    async fn give_up(&self, managers: &Managers, applied: &BTreeMap<Key, EndpointEntry>, parts: &Parts) {
        let all = self.held(parts);
        // Held by none of many is hardly one: for that one it is looked again, while no address is given.
        for key in applied.keys().filter(|key| !all.contains(*key)) {
            let _turn = self.inner.turn.lock().await;
            let held = self.held(parts);
            let pending = self.inner.pending.lock().contains_key(key);
            if held.contains(key) || pending {
                continue;
            }
            if let Err(error) = managers.detach(&key.0, &key.1).await {
                tracing::debug!(network = key.0, container = key.1, %error, "could not release a container's address on a cluster network; retrying");
            }
        }
    }

    /// What containers hold, which is pending no more.
    fn held(&self, parts: &Parts) -> HashSet<Key> {
        let held = parts.overlays.attached().into_iter();
        let held: HashSet<Key> = held.map(|held| (held.network, held.request.container)).collect();
        let mut pending = self.inner.pending.lock();
        pending.retain(|key, since| since.elapsed() < PENDING && !held.contains(key));
        held
    }

    /// Containers that managers do not know, or know otherwise: this node was given up while it was away, or a container has
    /// another name.
    async fn keep(&self, managers: &Managers, applied: &BTreeMap<Key, EndpointEntry>, parts: &Parts) {
        for held in parts.overlays.attached() {
            let key = (held.network.clone(), held.request.container.clone());
            if applied.get(&key).is_some_and(|entry| is_same(entry, &held)) {
                continue;
            }
            match managers.attach(&asked(&held.request)).await {
                Ok(attachment) if is_attached_as(&attachment, &held) => {}
                Err(CallError::Unreachable(why)) => {
                    tracing::debug!(
                        container = key.1,
                        why,
                        "could not reattach a container to a network; retrying"
                    );
                }
                other => {
                    let why = other.err().map(|e| e.to_string()).unwrap_or_default();
                    tracing::warn!(
                        container = key.1,
                        network = key.0,
                        why,
                        "a container lost its address on a network"
                    );
                    self.reattach(parts, &held).await;
                }
            }
        }
    }

    /// Takes the container off the network and, where that can be, attaches it again with a new address.
    async fn reattach(&self, parts: &Parts, held: &Attached) {
        let shown = parts.containers.inspect(&held.request.container, false).await;
        let asked = shown.ok().and_then(|container| {
            let networks = container.network_settings.networks;
            let mut on = networks.iter().map(|(_, settings)| settings);
            on.find(|n| n.network_id == held.network).cloned()
        });
        if !self.part(parts, held).await {
            return;
        }
        let mut asked = asked.unwrap_or_default();
        asked.mac_address.clear();
        asked.ipam_config = asked
            .ipam_config
            .filter(|config| *config != EndpointIpamConfig::default());
        let request = NetworkConnectRequest {
            container: held.request.container.clone(),
            endpoint_config: Some(asked),
        };
        if let Err(error) = parts.networks.connect(&held.network, request).await {
            tracing::warn!(container = held.request.container, %error, "could not reconnect a container to its network");
        }
    }

    async fn part(&self, parts: &Parts, held: &Attached) -> bool {
        let request = NetworkDisconnectRequest {
            container: held.request.container.clone(),
            force: true,
        };
        match parts.networks.disconnect(&held.network, request).await {
            Ok(()) => true,
            Err(error) => {
                tracing::warn!(container = held.request.container, %error, "could not disconnect a container from its network");
                false
            }
        }
    }

    /// What was given is there on this host, names included.
    async fn await_applied(&self, key: &Key, attachment: &Attachment) -> Result<()> {
        let mut applied = self.inner.applied.subscribe();
        let there = applied.wait_for(|applied| {
            let entry = applied.as_ref().and_then(|applied| applied.get(key));
            entry.is_some_and(|entry| entry.attachments.iter().any(|p| p.address == attachment.address))
        });
        match tokio::time::timeout(PATIENCE, there).await {
            Ok(Ok(_)) => Ok(()),
            _ => Err(Error::unavailable(format!(
                "network {} is not available on this node yet: no manager has sent its configuration",
                key.0
            ))),
        }
    }
}

fn is_same(entry: &EndpointEntry, held: &Attached) -> bool {
    entry.name == held.request.name
        && entry
            .attachments
            .iter()
            .any(|p| is_attached_as(p, held) && p.aliases == held.request.aliases)
}

/// An IPv6 address that goes with the IPv4 address is not written into the attachment.
fn is_attached_as(attachment: &Attachment, held: &Attached) -> bool {
    attachment.address == held.address
        && attachment.mac == held.mac
        && attachment
            .address6
            .is_none_or(|six| held.request.address6 == Some(six))
}

fn asked(request: &AttachRequest) -> AttachedContainer {
    AttachedContainer {
        network: request.network.as_str().into(),
        container: request.container.clone(),
        name: request.name.clone(),
        aliases: request.aliases.clone(),
        address: request.address,
        address6: request.address6,
    }
}

/// Docker's words for what the managers say.
fn said(network: &str, error: CallError) -> Error {
    let class = match &error {
        CallError::NotFound(_) => return Error::not_found(format!("network {network} not found")),
        CallError::Refused {
            code: Code::PermissionDenied,
            ..
        } => Class::Forbidden,
        CallError::Refused {
            code: Code::InvalidArgument,
            ..
        } => Class::InvalidParameter,
        CallError::Unreachable(_) => Class::Unavailable,
        _ => Class::System,
    };
    Error::new(class, format!("Could not attach to network {network}: {error}"))
}

#[async_trait]
impl ClusterNetworks for Attachments {
    async fn find(&self, reference: &str) -> Result<Option<Found>> {
        let managers = self.inner.managers.borrow().clone();
        let Some(managers) = managers else { return Ok(None) };
        match managers.find(reference).await {
            Ok(network) => Ok(Some(Found {
                id: network.id.to_string(),
                name: network.spec.annotations.name,
                subnets: network
                    .subnets
                    .iter()
                    .filter_map(|s| s.subnet.parse().ok())
                    .collect(),
            })),
            Err(CallError::NotFound(_)) => Ok(None),
            Err(error) => Err(said(reference, error)),
        }
    }

    async fn attach(&self, request: AttachRequest) -> Result<Grant> {
        let not_found = || Error::not_found(format!("network {} not found", request.network));
        let managers = self.managers().await.ok_or_else(not_found)?;
        let parts = self.inner.engine.get().ok_or_else(not_found)?;
        let found = managers
            .find(&request.network)
            .await
            .map_err(|e| said(&request.network, e))?;
        let key = (found.id.to_string(), request.container.clone());
        {
            let _turn = self.inner.turn.lock().await;
            self.inner.pending.lock().insert(key.clone(), Instant::now());
        }
        let request = AttachRequest {
            network: key.0.clone(),
            ..request
        };
        let name = &found.spec.annotations.name;
        let attachment = match managers.attach(&asked(&request)).await {
            Ok(attachment) => attachment,
            Err(error) => {
                self.inner.pending.lock().remove(&key);
                return Err(said(name, error));
            }
        };
        self.await_applied(&key, &attachment).await?;
        let applied = networks::wait(&parts.overlays, &key.0)
            .await
            .map_err(|e| Error::system(format!("Could not attach to network {name}: {e}")))?;
        if !applied.internal {
            let made = networks::ensure_gateway(parts.networks.as_ref()).await;
            made.map_err(|e| Error::system(e.to_string()))?;
        }
        Ok(Grant {
            network: key.0,
            address: attachment.address,
            address6: applied.six(&attachment),
            mac: attachment.mac,
            internal: applied.internal,
        })
    }

    fn left(&self, network: &str, container: &str) {
        let key = (network.to_owned(), container.to_owned());
        self.inner.pending.lock().remove(&key);
        self.inner.changed.notify_one();
    }

    fn changed(&self) {
        self.inner.changed.notify_one();
    }
}
