//! A node's membership in a cluster: its identity, its agent, and its manager while it is one.

use super::raft::{self, RunningManager};
use super::{Inner, own_address};
use crate::SwarmError;
use crate::address;
use crate::listener::Server;
use crate::state_file::{Saved, blocking};
use parking_lot::Mutex;
use shoal_node_agent::{Agent, ManagerPeer};
use shoal_node_drivers_certs::{Credentials, Files};
use shoal_node_manager::Manager;
use shoal_node_manager::Peers;
use shoal_node_manager::serve::{ServerState, Sighting};
use shoal_raft_consensus::{Consensus, State, epoch};
use shoal_raft_objects::{RaftId, Role, Secret, SecretId};
use std::sync::{Arc, OnceLock, Weak};
use tokio::net::TcpListener;
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

/// Queued addresses of managers that have called.
const CALLERS: usize = 64;

/// A node that is a member of a cluster.
pub(crate) struct Membership {
    pub credentials: Credentials,
    pub files: Files,
    pub peers: Peers,
    saved: Mutex<Saved>,
    pub(super) parts: Weak<Inner>,
    /// Where this node's agent reaches the manager that runs here.
    own: watch::Sender<Option<String>>,
    images_addr: watch::Sender<Option<String>>,
    data_path_addr: watch::Sender<String>,
    /// A worker's listener; a manager's is its [`RunningManager`]'s.
    server: Mutex<Option<Server>>,
    agent: OnceLock<Agent>,
    manager: Mutex<Option<RunningManager>>,
    /// Why there is no manager here though there should be one.
    failure: Mutex<Option<SwarmError>>,
    /// Managers that have called this node, with their addresses.
    pub(super) callers: broadcast::Sender<Sighting>,
    /// The last result of [`super::Swarm::node_addresses`].
    pub(super) last_nodes: Mutex<Vec<shoal_api_wire::engines::Node>>,
    /// One writer of the state file at a time.
    saving: tokio::sync::Mutex<()>,
    /// One change of role at a time.
    changing: tokio::sync::Mutex<()>,
    pub(super) stop: CancellationToken,
}

impl Membership {
    pub fn new(parts: &Arc<Inner>, credentials: Credentials, files: Files, saved: Saved) -> Arc<Self> {
        let saved = own_address::current(&saved);
        Arc::new(Self {
            peers: Peers::new(credentials.clone()),
            credentials,
            files,
            data_path_addr: watch::Sender::new(saved.data_path_addr.clone()),
            saved: Mutex::new(saved),
            parts: Arc::downgrade(parts),
            own: watch::Sender::new(None),
            images_addr: watch::Sender::new(None),
            server: Mutex::new(None),
            agent: OnceLock::new(),
            manager: Mutex::new(None),
            failure: Mutex::new(None),
            callers: broadcast::Sender::new(CALLERS),
            last_nodes: Mutex::default(),
            saving: tokio::sync::Mutex::new(()),
            changing: tokio::sync::Mutex::new(()),
            stop: CancellationToken::new(),
        })
    }

    /// The membership that this node had before its daemon was started.
    pub async fn resume(parts: &Arc<Inner>, saved: Saved, files: Files) -> Result<Arc<Self>, SwarmError> {
        let credentials =
            Credentials::load(&files)?.ok_or_else(|| SwarmError::NoCertificate(parts.home.certificates()))?;
        let managers = saved.known_managers();
        let raft_id = saved.raft_id;
        let membership = Self::new(parts, credentials, files, saved.clone());
        if membership.saved() != saved
            && let Err(error) = membership.save(|_| {}).await
        {
            tracing::warn!(%error, "could not save this host's addresses");
        }
        let mut state = None;
        // Serving needs no manager: whatever its error, the agent starts, and `follow` tries the manager again.
        if membership.credentials.identity().role == Role::Manager
            && let Some(id) = raft_id
            && let Err(error) = membership.resume_manager(parts, id).await
        {
            tracing::error!(%error, "could not start the manager");
            if !matches!(error, SwarmError::DamagedLog(_)) {
                state = epoch::peek(raft::config(&membership, parts, id))
                    .await
                    .inspect_err(
                        |error| tracing::warn!(%error, "could not read the secrets of this node's tasks"),
                    )
                    .ok();
            }
            *membership.failure.lock() = Some(error);
        }
        if membership.manager().is_none() {
            membership.serve_images(parts).await;
        }
        membership.start_agent(parts, managers, state)?;
        membership.follow();
        Ok(membership)
    }

    async fn resume_manager(self: &Arc<Self>, parts: &Arc<Inner>, id: RaftId) -> Result<(), SwarmError> {
        let listener = Server::listen(&self.saved().listen_addr)?;
        let server = self.serve(listener, parts, Role::Manager);
        let opened = raft::open(self, parts, id).await;
        self.start_manager(parts, server, opened).await
    }

    async fn start_manager(
        self: &Arc<Self>,
        parts: &Arc<Inner>,
        server: Server,
        opened: Result<Consensus, SwarmError>,
    ) -> Result<(), SwarmError> {
        match opened {
            Ok(consensus) => {
                self.set_manager(RunningManager::start(self, server, consensus, parts));
                Ok(())
            }
            Err(error) => {
                server.close().await;
                Err(error)
            }
        }
    }

    pub fn manager(&self) -> Option<Arc<Manager>> {
        self.manager
            .lock()
            .as_ref()
            .map(|running| running.manager.clone())
    }

    /// For `docker info`.
    pub fn failure(&self) -> Option<String> {
        self.failure.lock().as_ref().map(ToString::to_string)
    }

    pub fn agent(&self) -> Option<&Agent> {
        self.agent.get()
    }

    /// Asks this node's agent for a new certificate when called. It does not keep the membership alive.
    pub fn renewer(self: &Arc<Self>, renew: fn(&Agent)) -> Box<dyn Fn() + Send + Sync> {
        let weak = Arc::downgrade(self);
        Box::new(move || {
            if let Some(membership) = weak.upgrade()
                && let Some(agent) = membership.agent()
            {
                renew(agent);
            }
        })
    }

    /// Serves the services of `role` on `listener`.
    pub fn serve(self: &Arc<Self>, listener: TcpListener, parts: &Inner, role: Role) -> Server {
        let state = ServerState::new(
            self.credentials.clone(),
            self.callers.clone(),
            self.renewer(Agent::renew_elsewhere),
        );
        Server::start(
            listener,
            self.credentials.clone(),
            state,
            parts.images.clone(),
            parts.standby.clone(),
            role,
        )
    }

    pub fn saved(&self) -> Saved {
        self.saved.lock().clone()
    }

    /// Durable when it returns.
    pub async fn save(&self, change: impl FnOnce(&mut Saved)) -> Result<(), SwarmError> {
        let _guard = self.saving.lock().await;
        let saved = {
            let mut saved = self.saved.lock();
            change(&mut saved);
            saved.clone()
        };
        match self.parts.upgrade() {
            Some(parts) => blocking(move || parts.home.save(&saved)).await,
            None => Ok(()),
        }
    }

    pub fn set_manager(&self, running: RunningManager) {
        *self.manager.lock() = Some(running);
        let saved = self.saved();
        self.own.send_replace(address::own(&saved.listen_addr));
        self.images_addr.send_replace(Some(saved.advertise_addr));
    }

    /// Opens a worker's listener. One that cannot be opened is tried again by [`Membership::follow`]; without it the node
    /// works, but others cannot take images from it.
    pub async fn serve_images(self: &Arc<Self>, parts: &Inner) {
        if self.server.lock().is_some() {
            return;
        }
        let saved = self.saved();
        match Server::listen(&saved.listen_addr) {
            Ok(listener) => {
                let server = self.serve(listener, parts, Role::Worker);
                *self.server.lock() = Some(server);
                self.images_addr.send_replace(Some(saved.advertise_addr));
            }
            Err(error) => tracing::debug!(%error, "could not serve this node's images to other nodes"),
        }
    }

    /// The same, if the listener could not be opened before.
    pub(super) async fn serve_images_again(self: &Arc<Self>, parts: &Inner) {
        let _guard = self.changing.lock().await;
        if !self.stop.is_cancelled() {
            self.serve_images(parts).await;
        }
    }

    async fn stop_serving_images(&self) {
        self.images_addr.send_replace(None);
        let server = self.server.lock().take();
        if let Some(server) = server {
            server.close().await;
        }
    }

    /// `stored` is the state in the log of a manager that could not start.
    pub fn start_agent(
        &self,
        parts: &Inner,
        managers: Vec<ManagerPeer>,
        stored: Option<State>,
    ) -> Result<(), SwarmError> {
        let state = self.manager().map(|manager| manager.ledger.state()).or(stored);
        let config = shoal_node_agent::Config {
            executor: parts.executor.clone(),
            standby: parts.standby.clone(),
            ingress: parts.ingress.clone(),
            credentials: self.credentials.clone(),
            files: self.files.clone(),
            state_dir: parts.home.agent(),
            managers,
            own_manager: self.own.subscribe(),
            images_addr: self.images_addr.subscribe(),
            data_path_addr: self.data_path_addr.subscribe(),
            dial_back: super::engines::dial_back(parts, self.stop.clone()),
            on_cluster: parts.users.on_cluster(),
            find_secret: Box::new(move |id: &str| {
                Some(Secret::clone(state.as_ref()?.secret(&SecretId::from(id))?))
            }),
        };
        let agent = Agent::start(config).map_err(SwarmError::Agent)?;
        // Called once for each membership.
        let _ = self.agent.set(agent);
        Ok(())
    }

    /// Listens on the addresses of `new` and advertises them from now on.
    pub(super) async fn relocate(self: &Arc<Self>, parts: &Arc<Inner>, new: Saved) -> Result<(), SwarmError> {
        let guard = self.changing.lock().await;
        if self.stop.is_cancelled() {
            return Ok(());
        }
        let old = self.saved().advertise_addr;
        tracing::info!(
            old,
            new = new.advertise_addr,
            "this host's addresses have changed"
        );
        self.data_path_addr.send_replace(new.data_path_addr.clone());
        let saved = self.save(|saved| {
            saved.listen_addr = new.listen_addr;
            saved.advertise_addr = new.advertise_addr;
            saved.data_path_addr = new.data_path_addr;
            saved.interfaces = new.interfaces;
        });
        let saved = saved.await;
        // A worker's listener is reopened at the next check.
        self.stop_serving_images().await;
        drop(guard);
        if self.manager().is_some() {
            self.reopen(parts).await;
        }
        saved
    }

    /// There is no manager here because the disk was full.
    pub(super) fn waits_for_space(&self) -> bool {
        self.failure.lock().as_ref().is_some_and(SwarmError::is_disk_full)
    }

    /// The log is damaged, and cannot be replaced yet. A session shows that the other managers have a quorum, and that this
    /// machine is no clone.
    pub(super) fn waits_for_quorum(&self) -> bool {
        matches!(*self.failure.lock(), Some(SwarmError::DamagedLog(_))) && !self.is_connected()
    }

    /// A manager holds this node's session.
    pub(super) fn is_connected(&self) -> bool {
        self.agent().is_some_and(|agent| *agent.connected().borrow())
    }

    /// The addresses of the other managers.
    pub(super) fn other_managers(&self) -> Vec<String> {
        self.agent()
            .map(|agent| agent.other_managers())
            .unwrap_or_default()
    }

    /// Stops the manager and starts it again from what is on the disk.
    pub(super) async fn reopen(self: &Arc<Self>, parts: &Arc<Inner>) {
        {
            let _guard = self.changing.lock().await;
            if self.stop.is_cancelled() {
                return;
            }
            self.own.send_replace(None);
            self.images_addr.send_replace(None);
            self.stop_manager().await;
        }
        self.try_promote(parts).await;
    }

    pub(super) async fn try_promote(self: &Arc<Self>, parts: &Arc<Inner>) {
        let failure = self.promote(parts).await.err();
        let mut before = self.failure.lock();
        if let Some(error) = &failure
            && before.as_ref().map(ToString::to_string) != Some(error.to_string())
        {
            tracing::warn!(%error, "could not promote this node to a manager; retrying");
        }
        *before = failure;
    }

    /// From worker to manager, or back to the manager that this node is.
    async fn promote(self: &Arc<Self>, parts: &Arc<Inner>) -> Result<(), SwarmError> {
        let _guard = self.changing.lock().await;
        if self.stop.is_cancelled() || self.manager().is_some() {
            return Ok(());
        }
        let remotes = self.other_managers();
        // The port is the manager's from here on.
        self.stop_serving_images().await;
        let listener = Server::listen(&self.saved().listen_addr)?;
        let server = self.serve(listener, parts, Role::Manager);
        let opened = match self.saved().raft_id {
            Some(id) => match raft::open(self, parts, id).await {
                Err(SwarmError::DamagedLog(_)) if self.is_connected() => {
                    raft::join(self, parts, &server, &remotes).await
                }
                opened => opened,
            },
            None => raft::join(self, parts, &server, &remotes).await,
        };
        self.start_manager(parts, server, opened).await
    }

    /// From manager to worker.
    pub(super) async fn demote(&self, parts: &Inner) -> Result<(), SwarmError> {
        let _guard = self.changing.lock().await;
        // The files may be those of the next membership by now.
        if self.stop.is_cancelled() {
            return Ok(());
        }
        self.own.send_replace(None);
        self.images_addr.send_replace(None);
        self.stop_manager().await;
        self.failure.lock().take();
        self.save(|saved| saved.raft_id = None).await?;
        let home = parts.home.clone();
        blocking(move || home.remove_raft().and_then(|()| home.remove_damaged_raft())).await
    }

    /// Stops the agent before the manager that it may be connected to. Files are kept.
    pub async fn stop(&self) {
        self.stop.cancel();
        let _guard = self.changing.lock().await;
        if let Some(agent) = self.agent() {
            agent.stop().await;
        }
        self.stop_serving_images().await;
        self.stop_manager().await;
    }

    /// The agent leaves and removes its containers; then the manager stops.
    pub async fn leave(&self) {
        self.stop.cancel();
        let _guard = self.changing.lock().await;
        if let Some(parts) = self.parts.upgrade() {
            parts.users.close();
        }
        if let Some(agent) = self.agent() {
            agent.leave().await;
        }
        self.stop_serving_images().await;
        self.stop_manager().await;
    }

    async fn stop_manager(&self) {
        let running = self.manager.lock().take();
        if let Some(running) = running {
            running.stop().await;
        }
    }
}
