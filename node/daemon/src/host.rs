//! What the control plane asks of the daemon around it: an agent, a bus for events, an API for the calls that other nodes
//! pass on. And the engine's system with the state of this node in the cluster.

use async_trait::async_trait;
use parking_lot::Mutex;
use shoal_api_backend::{
    BoxStream, Builds, Duplex, Events, LogStream, Logs, MeasureUsage, Ping, Result, System,
};
use shoal_api_http::{Access, Peer, Router, serve_duplex};
use shoal_api_types::auth::{AuthConfig, AuthResponse};
use shoal_api_types::event::EventMessage;
use shoal_api_types::system::{DiskUsage, Info, Version};
use shoal_api_wire::pipe::Pipe;
use shoal_node_agent::{Agent, Executor, ManagerPeer};
use shoal_node_manager::{Swarm, host as asked};
use shoal_node_tasks::{Attachments, TaskRunner};
use shoal_raft_objects::{Cluster, NodeDescription, NodeId, Time};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::watch;

/// Starts this node's agent over this node's engine.
pub struct LocalAgents {
    runner: Arc<TaskRunner>,
}

impl LocalAgents {
    pub fn new(runner: Arc<TaskRunner>) -> Self {
        Self { runner }
    }
}

#[async_trait]
impl asked::Agents for LocalAgents {
    async fn describe(&self) -> NodeDescription {
        self.runner.describe().await
    }

    async fn start(&self, setup: asked::AgentSetup) -> std::io::Result<Arc<dyn asked::AgentHandle>> {
        let managers = setup
            .managers
            .into_iter()
            .map(|m| ManagerPeer {
                node: m.node,
                addr: m.addr,
                hostname: m.hostname,
            })
            .collect();
        let agent = Agent::start(shoal_node_agent::Config {
            credentials: setup.credentials,
            files: setup.files,
            state_dir: setup.state_dir,
            managers,
            own_manager: setup.own_manager,
            images_addr: setup.images_addr,
            data_path_addr: setup.data_path_addr,
            dial_back: setup.dial_back,
            executor: self.runner.clone(),
        })?;
        self.runner.attachments.joined(agent.attachments());
        Ok(Arc::new(LocalAgent {
            agent,
            attachments: self.runner.attachments.clone(),
        }))
    }
}

struct LocalAgent {
    agent: Agent,
    attachments: Attachments,
}

#[async_trait]
impl asked::AgentHandle for LocalAgent {
    fn managers(&self) -> Vec<asked::ManagerAddr> {
        self.agent
            .managers()
            .into_iter()
            .map(|m| asked::ManagerAddr {
                node: m.node,
                addr: m.addr,
                hostname: m.hostname,
            })
            .collect()
    }
    fn found_manager(&self, node: &NodeId, addr: &str) {
        self.agent.found_manager(node, addr);
    }
    fn worker_forwarding(&self) -> bool {
        self.agent.worker_forwarding()
    }
    fn cluster(&self) -> (Cluster, u64, u64) {
        let view = self.agent.cluster();
        (view.cluster, view.nodes, view.managers)
    }
    fn connected(&self) -> watch::Receiver<bool> {
        self.agent.connected()
    }
    fn channel(&self) -> Option<tonic::transport::Channel> {
        self.agent.channel()
    }
    fn removed(&self) -> watch::Receiver<Option<String>> {
        self.agent.removed()
    }
    fn renew(&self) {
        self.agent.renew();
    }
    async fn say_goodbye(&self) {
        self.agent.say_goodbye().await;
    }
    async fn stop(&self) {
        self.agent.stop().await;
    }
    async fn leave(&self) {
        // While the managers still listen.
        self.attachments.leave().await;
        self.agent.leave().await;
    }
}

/// Serves connections that other nodes pass on with the same API.
pub struct TunnelledApi {
    pub api: Router,
    /// Other nodes may use this node's engine.
    pub cluster_access: bool,
}

#[async_trait]
impl asked::Http for TunnelledApi {
    fn serve(&self, connection: Box<dyn Duplex>, node_id: String) {
        let peer = Peer {
            node_id,
            ..Peer::default()
        };
        tokio::spawn(serve_duplex(connection, self.api.clone(), peer));
    }

    fn serve_engine(&self, connection: Pipe, caller: asked::Caller) {
        let (node_id, access) = match caller {
            asked::Caller::OtherNode(id) if !self.cluster_access => (id, Access::Denied),
            asked::Caller::OtherNode(id) | asked::Caller::ThisNode(id) => (id, Access::Engine),
            asked::Caller::LogReader(id) => (id, Access::TaskLogs),
        };
        let peer = Peer {
            node_id,
            access,
            closed: connection.closed(),
        };
        tokio::spawn(serve_duplex(Box::new(connection), self.api.clone(), peer));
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
pub struct SwarmEvents {
    bus: shoal_node_engine::Events,
}

impl SwarmEvents {
    pub fn new(bus: shoal_node_engine::Events) -> Self {
        Self { bus }
    }
}

impl asked::Events for SwarmEvents {
    fn emit(&self, kind: &str, action: &str, id: &str, attributes: BTreeMap<String, String>, _at: Time) {
        self.bus.publish_scoped("swarm", kind, action, id, attributes);
    }
}

/// The engine's system, with the cluster's state in the header that `_ping` carries.
pub struct NodeSystem {
    engine: shoal_node_engine::System,
    builds: Arc<dyn Builds>,
    swarm: Swarm,
    warnings: Warnings,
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
        experimental: bool,
    ) -> Self {
        Self {
            engine,
            builds,
            swarm,
            warnings,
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
        if let Some(reason) = self.swarm.slow_disk_warning() {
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
