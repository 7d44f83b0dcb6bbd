//! Connects the control plane to the engine's events and to the API, and adds this node's swarm state to `info` and `_ping`.

use async_trait::async_trait;
use parking_lot::Mutex;
use shoal_api_backend::{
    BoxStream, Builds, Bytes, Duplex, Events, LogStream, Logs, MeasureUsage, Ping, Result, System,
};
use shoal_api_http::{Access, Peer, Router, serve_as, serve_duplex};
use shoal_api_types::access::Identity;
use shoal_api_types::auth::{AuthConfig, AuthResponse};
use shoal_api_types::event::EventMessage;
use shoal_api_types::system::{DiskUsage, Info, Version};
use shoal_api_wire::pipe::Pipe;
use shoal_node_conditions::Conditions;
use shoal_node_membership::{Swarm, host};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Serves connections that other nodes pass on with the same API.
pub struct TunnelledApi {
    pub api: Router,
    /// Other nodes may use this node's engine.
    pub cluster_access: bool,
}

#[async_trait]
impl host::Http for TunnelledApi {
    fn serve(&self, connection: Box<dyn Duplex>, node_id: String) {
        let peer = Peer {
            node_id,
            ..Peer::default()
        };
        shoal_node_spawn::spawn(serve_duplex(connection, self.api.clone(), peer));
    }

    fn serve_engine(&self, connection: Pipe, caller: host::Caller) {
        let (node_id, access) = match caller {
            host::Caller::OtherNode(id) if !self.cluster_access => (id, Access::Denied),
            host::Caller::OtherNode(id) | host::Caller::ThisNode(id) => (id, Access::Engine),
            host::Caller::LogReader(id) => (id, Access::TaskLogs),
        };
        let peer = Peer {
            node_id,
            access,
            closed: connection.closed(),
        };
        shoal_node_spawn::spawn(serve_duplex(Box::new(connection), self.api.clone(), peer));
    }

    fn serve_as(&self, connection: Box<dyn Duplex>, author: Identity) {
        let caller = shoal_api_backend::Caller {
            identity: author,
            revoked: Default::default(),
        };
        shoal_node_spawn::spawn(serve_as(
            connection,
            self.api.clone().without_authorizer(),
            caller,
        ));
    }

    async fn post(
        &self,
        connection: Box<dyn Duplex>,
        path: &str,
        query: &[(&str, &str)],
        body: BoxStream<Result<Bytes>>,
    ) -> Result<BoxStream<Result<Bytes>>> {
        shoal_node_remote::post(connection, path, query, body).await
    }

    async fn read_log(
        &self,
        connection: Box<dyn Duplex>,
        container: &str,
        options: &Logs,
    ) -> Result<LogStream> {
        shoal_node_remote::read_log(connection, container, options).await
    }
}

/// Docker's events about the cluster, on the engine's bus.
pub struct SwarmEvents(pub shoal_node_engine::Events);

impl host::Events for SwarmEvents {
    fn emit(&self, kind: &str, action: &str, id: &str, attributes: BTreeMap<String, String>) {
        self.0.publish_scoped("swarm", kind, action, id, attributes);
    }
}

/// The engine's system, with the cluster's state in the header that `_ping` carries.
pub struct NodeSystem {
    engine: shoal_node_engine::System,
    builds: Arc<dyn Builds>,
    swarm: Swarm,
    warnings: Warnings,
    conditions: Conditions,
    /// Only reported: the docker CLI refuses `build --squash` without it.
    experimental: bool,
}

/// What keeps the daemon from doing all that it was told to, for `docker info`.
pub type Warnings = Arc<Mutex<Vec<String>>>;

impl NodeSystem {
    pub fn new(
        engine: shoal_node_engine::System,
        builds: Arc<dyn Builds>,
        swarm: Swarm,
        warnings: Warnings,
        conditions: Conditions,
        experimental: bool,
    ) -> Self {
        Self {
            engine,
            builds,
            swarm,
            warnings,
            conditions,
            experimental,
        }
    }
}

#[async_trait]
impl System for NodeSystem {
    fn ping(&self) -> Ping {
        Ping {
            swarm: self.swarm.ping_state(),
            experimental: self.experimental,
            ..self.engine.ping()
        }
    }
    async fn version(&self) -> Result<Version> {
        let mut version = self.engine.version().await?;
        version.experimental = self.experimental;
        for component in version.components.iter_mut() {
            component
                .details
                .insert("Experimental", self.experimental.to_string());
        }
        Ok(version)
    }
    async fn info(&self) -> Result<Info> {
        let mut info = self.engine.info().await?;
        info.experimental_build = self.experimental;
        for reason in &*self.warnings.lock() {
            info.warnings.push(format!("WARNING: {reason}"));
        }
        let conditions = self.conditions.current().into_iter().map(|found| found.message);
        let rootless = crate::rootless::node()
            .into_iter()
            .flat_map(|node| node.warnings());
        for reason in conditions.chain(self.swarm.manager_warnings()).chain(rootless) {
            info.warnings.push(format!("WARNING: {reason}"));
        }
        Ok(info)
    }
    async fn events(&self, options: Events) -> Result<BoxStream<Result<EventMessage>>> {
        self.engine.events(options).await
    }
    async fn disk_usage(&self, what: MeasureUsage) -> Result<DiskUsage> {
        let mut usage = self.engine.disk_usage(what).await?;
        if what.build_cache {
            usage.build_cache = self.builds.usage().await?.into();
        }
        Ok(usage)
    }
    async fn auth(&self, auth: AuthConfig) -> Result<AuthResponse> {
        self.engine.auth(auth).await
    }
}
