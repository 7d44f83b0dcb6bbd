//! A manager's gRPC services, and which callers each admits. `node/cluster/membership` has the listener, and the service Images.
//!
//! | service    | without certificate | worker                     | manager |
//! |------------|---------------------|----------------------------|---------|
//! | Ca         | Root, Issue         | + Renew                    | all     |
//! | Dispatcher | –                   | its own session, its own   | its own |
//! |            |                     | containers on networks     |         |
//! | Forward    | –                   | if the cluster allows it   | all     |
//! | Engines    | –                   | the same; DialBack always  | all     |
//! | Logs       | –                   | Publish                    | all     |
//! | Membership | –                   | Locate                     | all     |
//! | Raft       | –                   | –                          | all     |
//!
//! An expired certificate is good for Renew alone, unless it is a manager's last one (`authority/expiry`).
//!
//! Role and name come from the certificate of the connection that a call arrives on, checked for every call against
//! the certificates that the cluster has revoked. The listener is up before this manager knows the cluster (a leader
//! dials back whoever wants to become a manager); until then most calls are answered "not yet".

mod ca;
mod dispatcher;
mod engines;
mod forward;
mod logs;
mod membership;
mod raft;

use crate::authority::is_refused;
use crate::manager::Manager;
use parking_lot::RwLock;
use shoal_api_wire::ca::ca_server::CaServer;
use shoal_api_wire::channel::MESSAGE_BYTES_MAX;
use shoal_api_wire::dispatcher::dispatcher_server::DispatcherServer;
use shoal_api_wire::engines::engines_server::EnginesServer;
use shoal_api_wire::forward::forward_server::ForwardServer;
use shoal_api_wire::logs::logs_server::LogsServer;
use shoal_api_wire::membership::membership_server::MembershipServer;
use shoal_api_wire::pipe::Acceptor;
use shoal_api_wire::removed;
use shoal_node_drivers_certs::{Credentials, Identity, Peer};
use shoal_raft_objects::{NodeId, Role};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, watch};
use tonic::transport::server::Router;
use tonic::{Extensions, Status};

/// An address at which a manager may be.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Candidate {
    pub node: NodeId,
    /// `host:port`
    pub addr: String,
}

/// Evidence of a manager's address.
#[derive(Clone)]
pub enum Sighting {
    /// Reported by that manager or by an admin, and not verified.
    Reported(Candidate),
    /// A node has reached this manager at `addr`.
    Dialed { addr: String, by_manager: bool },
}

/// What all services of one listener share.
pub struct ServerState {
    credentials: Credentials,
    manager: RwLock<Option<Arc<Manager>>>,
    /// A leader that speaks to a manager which is just opening its log is kept waiting for a moment, not turned away:
    /// it would pause before it tries again.
    raft: watch::Sender<Option<raft::Server>>,
    /// Asks this node's agent to fetch a new certificate.
    poke: Box<dyn Fn() + Send + Sync>,
    /// Told of managers that call and say where they are.
    callers: broadcast::Sender<Sighting>,
    /// Connections for cluster calls that their nodes may resume.
    pipes: Acceptor,
}

impl ServerState {
    pub fn new(
        credentials: Credentials,
        callers: broadcast::Sender<Sighting>,
        poke: Box<dyn Fn() + Send + Sync>,
    ) -> Arc<Self> {
        Arc::new(Self {
            credentials,
            callers,
            pipes: Acceptor::default(),
            manager: RwLock::new(None),
            raft: watch::Sender::new(None),
            poke,
        })
    }

    /// From now on Raft is answered.
    pub fn mount_raft(&self, consensus: &shoal_raft_consensus::Consensus) {
        self.raft
            .send_replace(consensus.service().map(shoal_raft_consensus::service::server));
    }

    /// From now on everything is answered.
    pub fn open(&self, manager: Arc<Manager>) {
        self.credentials
            .set_known_managers(Arc::<Manager>::downgrade(&manager));
        *self.manager.write() = Some(manager);
    }

    /// From now on nothing is answered any more.
    pub fn close(&self) {
        *self.manager.write() = None;
        self.raft.send_replace(None);
    }

    pub fn me(&self) -> NodeId {
        self.credentials.identity().node
    }

    pub fn manager(&self) -> Result<Arc<Manager>, Status> {
        self.manager
            .read()
            .clone()
            .ok_or_else(|| Status::unavailable("this manager is not ready yet"))
    }

    /// The silence after which a connection is closed; zero on a node that holds no sessions.
    pub fn connection_timeout(&self) -> Duration {
        let manager = self.manager.read();
        manager.as_ref().map_or(Duration::ZERO, |manager| {
            manager.heartbeats.timing().connection_timeout()
        })
    }

    /// The caller, if it has a certificate of this cluster that was not revoked.
    pub fn caller(&self, extensions: &Extensions) -> Result<Identity, Status> {
        let identity = self.named(extensions)?;
        if self.is_revoked(&identity) {
            return Err(Status::permission_denied(format!(
                "the certificate of node {} was revoked",
                identity.node
            )));
        }
        Ok(identity)
    }

    /// The caller, revoked or not.
    fn named(&self, extensions: &Extensions) -> Result<Identity, Status> {
        let peer = extensions.get::<Peer>();
        if let Some(expired) = peer.and_then(|peer| peer.expired.as_ref()) {
            return Err(Status::permission_denied(format!(
                "the certificate of node {} has expired",
                expired.node
            )));
        }
        let identity = peer
            .and_then(|peer| peer.identity.clone())
            .ok_or_else(|| Status::unauthenticated("this call needs a certificate of the swarm"))?;
        self.of_this_swarm(identity)
    }

    fn of_this_swarm(&self, identity: Identity) -> Result<Identity, Status> {
        if identity.cluster != self.credentials.identity().cluster {
            return Err(Status::permission_denied(
                "the certificate belongs to another swarm",
            ));
        }
        Ok(identity)
    }

    fn is_revoked(&self, identity: &Identity) -> bool {
        let manager = self.manager.read().clone();
        manager.is_some_and(|manager| {
            let state = manager.ledger.state();
            state.cluster().is_some_and(|c| is_refused(c, identity))
        })
    }

    fn manager_caller(&self, extensions: &Extensions) -> Result<Identity, Status> {
        let identity = self.caller(extensions)?;
        match identity.role {
            Role::Manager => Ok(identity),
            Role::Worker => Err(Status::permission_denied(format!(
                "node {} is a worker; only managers may call this",
                identity.node
            ))),
        }
    }

    /// A caller whose node the cluster knows. This replica may lag behind, so a stranger is looked up twice; one that
    /// was removed is told so, and not only that its certificate was revoked.
    async fn known_caller(&self, extensions: &Extensions) -> Result<(Identity, Arc<Manager>), Status> {
        let identity = self.named(extensions)?;
        let manager = self.manager()?;
        if manager.ledger.state().node(&identity.node).is_some() {
            self.caller(extensions)?;
            return Ok((identity, manager));
        }
        let current = manager
            .ledger
            .current()
            .await
            .map_err(|e| Status::unavailable(e.message))?;
        match current.node(&identity.node) {
            Some(_) => {
                self.caller(extensions)?;
                Ok((identity, manager))
            }
            None => Err(removed::status(identity.node.as_str())),
        }
    }

    fn addr(extensions: &Extensions) -> Option<SocketAddr> {
        extensions.get::<Peer>().map(|peer| peer.addr)
    }
}

/// Adds the services that only managers have.
pub fn add_services(router: Router, shared: Arc<ServerState>) -> Router {
    router
        .add_service(CaServer::new(ca::Service(shared.clone())))
        .add_service(
            DispatcherServer::new(dispatcher::Service(shared.clone()))
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(EnginesServer::new(engines::Service(shared.clone())))
        .add_service(ForwardServer::new(forward::Service(shared.clone())))
        .add_service(
            LogsServer::new(logs::Service(shared.clone())).max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(
            MembershipServer::new(membership::Service(shared.clone()))
                .max_decoding_message_size(MESSAGE_BYTES_MAX),
        )
        .add_service(raft::Late(shared))
}

/// The API's errors in gRPC's terms.
pub(crate) fn to_status(error: shoal_api_backend::Error) -> Status {
    use shoal_api_backend::Class;
    let code = match error.class {
        Class::InvalidParameter => tonic::Code::InvalidArgument,
        Class::Unauthorized => tonic::Code::Unauthenticated,
        Class::Forbidden => tonic::Code::PermissionDenied,
        Class::NotFound => tonic::Code::NotFound,
        Class::Conflict => tonic::Code::AlreadyExists,
        Class::Unavailable => tonic::Code::Unavailable,
        Class::NotImplemented => tonic::Code::Unimplemented,
        Class::NotModified | Class::System => tonic::Code::Unknown,
    };
    // What was wrapped for the API already is not wrapped again on the other side.
    let message = match error.message.split_once(" desc = ") {
        Some((head, text)) if head.starts_with("rpc error: ") => text.to_owned(),
        _ => error.message,
    };
    Status::new(code, message)
}
