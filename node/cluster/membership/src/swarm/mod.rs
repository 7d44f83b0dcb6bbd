//! This node's membership in a cluster: the handle, and the routing of requests.

mod backup;
mod discovery;
mod engines;
mod follow;
mod host_files;
mod host_shutdown;
mod info;
mod init;
mod join;
mod leave;
mod membership;
mod monitoring;
mod own_address;
mod raft;
mod recover;
mod removal;
mod retry;
mod stored;
mod unlock;
mod users;

pub use stored::new_webhook_id;
pub use users::ActiveUsers;

pub use monitoring::{ManagerFailure, MemberStatus, NodeAddress, Replica};

use crate::SwarmError;
use crate::error;
use crate::forward;
use crate::state_file::Home;
use async_trait::async_trait;
use bytes::Bytes;
use membership::Membership;
use parking_lot::{Mutex, RwLock};
use shoal_api_backend::{BoxStream, ControlPlane, Error, Forwarding, RestoreSwarm, Restored, Result, Route};
use shoal_api_types::swarm::{Info, InitRequest, JoinRequest, UnlockRequest};
use shoal_node_agent::{Executor, ImageSource, IngressHost, StandbyHost};
use shoal_node_drivers_certs::UnlockKey;
use shoal_node_drivers_plugins::Plugins;
use shoal_node_manager::Control;
use shoal_node_manager::host::{Events, Http, LeaderTask};
use shoal_node_manager::serve::{Candidate, Sighting};
use shoal_raft_consensus::Timing;
use shoal_raft_objects::{FeatureLevel, NodeDescription, Role};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use users::UserSource;

/// Between attempts to resume a membership: the first pause, doubled up to the last.
const RESUME_PAUSE_MIN: Duration = Duration::from_millis(250);
const RESUME_PAUSE_MAX: Duration = Duration::from_secs(5);

pub struct Config {
    /// The cluster's directory, `DATA_ROOT/swarm`. Made when this node joins a cluster.
    pub dir: PathBuf,
    /// The users of this host while it is in no cluster. Its other files are in the same directory.
    pub users_file: PathBuf,
    pub executor: Arc<dyn Executor>,
    pub events: Arc<dyn Events>,
    /// This node's images, as served to other nodes.
    pub images: Arc<dyn ImageSource>,
    pub standby: Option<Arc<dyn StandbyHost>>,
    pub ingress: Option<Arc<dyn IngressHost>>,
    /// The address or interface that this host is known by in a cluster, if `init` or `join` names none; may be empty.
    pub default_advertise_addr: String,
    /// A manager calls secret providers, and checks network drivers.
    pub plugins: Plugins,
    /// Obtains the certificates of the HTTPS ingress.
    pub certificates: Option<Arc<dyn LeaderTask>>,
    pub timing: Timing,
}

pub(crate) struct Inner {
    home: Home,
    users: UserSource,
    files: host_files::HostFiles,
    executor: Arc<dyn Executor>,
    events: Arc<dyn Events>,
    images: Arc<dyn ImageSource>,
    standby: Option<Arc<dyn StandbyHost>>,
    ingress: Option<Arc<dyn IngressHost>>,
    default_advertise_addr: String,
    plugins: Plugins,
    certificates: Option<Arc<dyn LeaderTask>>,
    timing: Timing,
    http: Arc<OnceLock<Arc<dyn Http>>>,
    membership: RwLock<Option<Arc<Membership>>>,
    stopped: CancellationToken,
    /// One join or leave at a time.
    changing: tokio::sync::Mutex<()>,
    /// Why this node's membership could not be resumed at the start, or has ended.
    failure: Mutex<Option<SwarmError>>,
}

impl Inner {
    /// This node's description until its agent has a session.
    async fn description(&self) -> NodeDescription {
        let mut description = self.executor.describe().await;
        description.set_feature_level(FeatureLevel::CURRENT);
        // It lacks its id here, and a stored boot would keep the session's from being recorded.
        description.boot = None;
        description
    }
}

/// A cheap handle: the cluster's half of the API, and the routing of its requests.
#[derive(Clone)]
pub struct Swarm {
    inner: Arc<Inner>,
}

impl Swarm {
    /// Resumes this node's membership, if it has one. A failure is shown by `docker info` and does not keep the
    /// daemon from starting.
    pub async fn open(config: Config) -> Self {
        let inner = Arc::new(Inner {
            files: host_files::HostFiles::open(&config.users_file),
            users: UserSource::open(config.users_file, crate::is_member(&config.dir)),
            home: Home::new(config.dir),
            executor: config.executor,
            events: config.events,
            images: config.images,
            standby: config.standby,
            ingress: config.ingress,
            default_advertise_addr: config.default_advertise_addr,
            plugins: config.plugins,
            certificates: config.certificates,
            timing: config.timing,
            http: Arc::default(),
            membership: RwLock::new(None),
            stopped: CancellationToken::new(),
            changing: tokio::sync::Mutex::new(()),
            failure: Mutex::default(),
        });
        let swarm = Self { inner };
        if let Err(error) = swarm.resume(None).await {
            tracing::error!(%error, "could not resume this node's swarm membership");
            *swarm.inner.failure.lock() = Some(error);
        }
        swarm
    }

    /// Sets the server for connections that other nodes forward. Called once, when the API is ready.
    pub fn serve_with(&self, http: Arc<dyn Http>) {
        // A second call is a bug in the daemon, and is ignored.
        let _ = self.inner.http.set(http);
    }

    /// Stops everything, in order, and keeps the membership for the next start. Containers are left as they are.
    pub async fn shutdown(&self) {
        self.inner.stopped.cancel();
        let _guard = self.inner.changing.lock().await;
        let membership = self.inner.membership.write().take();
        if let Some(membership) = membership {
            membership.stop().await;
        }
    }

    /// Retries resuming a membership whose files could not be written because the disk
    /// was full. Returns when the membership is in force, left or shut down. Meanwhile `docker info` says why it is not.
    pub async fn keep_resuming(self) {
        let fails_for_now = || {
            self.inner
                .failure
                .lock()
                .as_ref()
                .is_some_and(SwarmError::is_disk_full)
        };
        let mut pause = RESUME_PAUSE_MIN;
        while fails_for_now() {
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RESUME_PAUSE_MAX);
            let _guard = self.inner.changing.lock().await;
            if self.inner.stopped.is_cancelled() || !fails_for_now() {
                return;
            }
            let failure = self.resume(None).await.err();
            *self.inner.failure.lock() = failure;
        }
    }

    async fn resume(&self, key: Option<UnlockKey>) -> Result<(), SwarmError> {
        let Some(saved) = self.inner.home.load()? else {
            return Ok(());
        };
        if let Some(why) = saved.removed {
            return Err(SwarmError::Removed(why));
        }
        let files = unlock::open_files(&self.inner.home, key).await?;
        let membership = Membership::resume(&self.inner, saved, files).await?;
        *self.inner.membership.write() = Some(membership);
        Ok(())
    }

    /// Whether this node has a membership that is not in force: it was removed, is locked, or could not resume.
    pub fn is_detached(&self) -> bool {
        self.inner.failure.lock().is_some()
    }

    fn membership(&self) -> Option<Arc<Membership>> {
        self.inner.membership.read().clone()
    }

    /// This node is in no cluster. A membership that failed must be left first: its files may still be needed.
    fn check_free(&self) -> Result<(), Error> {
        match self.membership().is_none() && self.inner.failure.lock().is_none() {
            true => Ok(()),
            false => Err(Error::unavailable(error::ALREADY)),
        }
    }
}

#[async_trait]
impl shoal_api_backend::Swarm for Swarm {
    async fn info(&self) -> Info {
        self.describe()
    }

    async fn init(&self, request: InitRequest) -> Result<String> {
        // Continues when the client disconnects: half a membership would be worse.
        let swarm = self.clone();
        finish(shoal_node_spawn::spawn(async move {
            swarm.start_cluster(request, None).await
        }))
        .await
    }

    async fn join(&self, request: JoinRequest) -> Result<()> {
        let swarm = self.clone();
        finish(shoal_node_spawn::spawn(async move {
            swarm.join_cluster(request).await
        }))
        .await
    }

    async fn leave(&self, force: bool) -> Result<()> {
        if !force {
            self.await_demotion().await?;
        }
        let has_closed_log =
            |member: Arc<Membership>| member.manager().is_none() && member.saved().raft_id.is_some();
        if !force && self.membership().is_some_and(has_closed_log) {
            return Err(Error::unavailable(error::LEAVE_CLOSED_LOG));
        }
        let swarm = self.clone();
        finish(shoal_node_spawn::spawn(async move {
            swarm.leave_cluster(force).await
        }))
        .await
    }

    async fn unlock(&self, request: UnlockRequest) -> Result<()> {
        let swarm = self.clone();
        finish(shoal_node_spawn::spawn(async move {
            swarm.unlock_manager(&request.unlock_key).await
        }))
        .await
    }

    async fn backup(&self, key: &str, stale: bool) -> Result<BoxStream<Result<Bytes>>> {
        self.stream_backup(key, stale).await
    }

    async fn restore(&self, request: RestoreSwarm) -> Result<Restored> {
        let swarm = self.clone();
        finish(shoal_node_spawn::spawn(async move {
            swarm.restore_cluster(request).await
        }))
        .await
    }

    async fn start_replicas(&self, service: &str) -> Result<()> {
        let membership = self.membership().ok_or_else(|| self.no_membership())?;
        let agent = membership.agent().ok_or_else(|| self.no_membership())?;
        agent.start_replicas(service).await.map_err(Error::conflict)
    }

    async fn take_over(&self) -> Result<()> {
        let membership = self.membership().ok_or_else(|| self.no_membership())?;
        let agent = membership.agent().ok_or_else(|| self.no_membership())?.clone();
        let taken = shoal_node_spawn::spawn(async move { agent.take_over().await });
        taken
            .await
            .map_err(Error::internal)?
            .map_err(|error| match error {
                shoal_node_agent::TakeOverError::Waits(why) => Error::conflict(why),
                failed => Error::unavailable(failed.to_string()),
            })
    }

    fn suggest_manager(&self, node: String, addr: std::net::SocketAddr) -> Result<()> {
        let membership = self.membership().ok_or_else(|| self.no_membership())?;
        let (node, addr) = (node.into(), addr.to_string());
        let sent = membership
            .callers
            .send(Sighting::Reported(Candidate { node, addr }));
        sent.map(drop)
            .map_err(|_| Error::unavailable("this node is starting or stopping; try again"))
    }

    fn control(&self) -> Result<Arc<dyn ControlPlane>> {
        let membership = self.membership().ok_or_else(|| self.no_membership())?;
        let manager = membership
            .manager()
            .ok_or_else(|| Error::unavailable(error::WORKER))?;
        Ok(Arc::new(Control { manager }))
    }
}

async fn finish<T>(work: tokio::task::JoinHandle<Result<T>>) -> Result<T> {
    match work.await {
        Ok(done) => done,
        Err(error) => Err(Error::system(format!(
            "could not change this node's swarm membership: {error}"
        ))),
    }
}

#[async_trait]
impl Forwarding for Swarm {
    async fn route_log(&self) -> Route {
        if let Some(membership) = self.membership() {
            if membership.manager().is_some() {
                return Route::Local;
            }
            let managers = membership.other_managers();
            if let Some(pipe) = forward::resumable(&membership.peers, managers, &membership.stop).await {
                return Route::Remote(Box::new(pipe));
            }
        }
        self.route().await
    }

    async fn route(&self) -> Route {
        let Some(membership) = self.membership() else {
            return Route::Refuse(self.no_membership());
        };
        if let Some(manager) = membership.manager() {
            let mut renewed = membership.credentials.renewed();
            // A manager that was just demoted finds no leader, and continues as a worker.
            let demoted = renewed.wait_for(|_| membership.credentials.identity().role == Role::Worker);
            tokio::select! {
                biased;
                true = async { demoted.await.is_ok() } => {}
                route = forward::from_manager(&manager) => return route,
            }
        }
        let managers = membership.other_managers();
        if let Some(failure) = membership.failure().filter(|_| managers.is_empty()) {
            return Route::Refuse(Error::unavailable(failure));
        }
        match membership.agent() {
            Some(agent) if agent.worker_forwarding() => {
                forward::from_worker(&membership.peers, managers).await
            }
            _ => Route::Refuse(Error::unavailable(error::WORKER)),
        }
    }
}
