//! Nodes of a cluster, each with a directory and a port of its own.

use crate::fake::FakeHost;
use async_trait::async_trait;
use futures_util::TryStreamExt;
use shoal_api_backend::{BoxStream, Bytes, ControlPlane, Duplex, Error, LogStream, Logs, Swarm as _};
use shoal_api_types::Filters;
use shoal_api_types::swarm::{InitRequest, JoinRequest, Service, ServiceSpec, Task};
use shoal_api_wire::pipe::Pipe;
use shoal_node_drivers_plugins::{Directories, Plugins};
use shoal_node_membership::host::{Caller, Events, Http};
use shoal_node_membership::{Config, Swarm};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::io::ReaderStream;

struct Quiet;

impl Events for Quiet {
    fn emit(&self, _: &str, _: &str, _: &str, _: BTreeMap<String, String>) {}
}

/// Answers each byte with this node's name.
struct Echo(String, Arc<FakeHost>);

#[async_trait]
impl Http for Echo {
    fn serve_as(&self, _: Box<dyn Duplex>, _: shoal_api_types::access::Identity) {}

    fn serve_engine(&self, connection: Pipe, caller: Caller) {
        tokio::spawn(self.1.clone().serve(connection, caller));
    }

    async fn post(
        &self,
        _: Box<dyn Duplex>,
        _: &str,
        _: &[(&str, &str)],
        _: BoxStream<Result<Bytes, Error>>,
    ) -> Result<BoxStream<Result<Bytes, Error>>, Error> {
        Err(Error::not_implemented("a transfer"))
    }

    async fn read_log(
        &self,
        mut connection: Box<dyn Duplex>,
        container: &str,
        _: &Logs,
    ) -> Result<LogStream, Error> {
        connection.write_all(container.as_bytes()).await.unwrap();
        connection.shutdown().await.unwrap();
        let frames = Box::pin(ReaderStream::new(connection).map_err(|e| Error::system(e.to_string())));
        Ok(LogStream { tty: true, frames })
    }

    fn serve(&self, mut connection: Box<dyn Duplex>, _: String) {
        let name = self.0.clone();
        tokio::spawn(async move {
            while let Ok(1..) = connection.read(&mut [0]).await {
                if connection
                    .write_all(format!("{name}\n").as_bytes())
                    .await
                    .is_err()
                {
                    return;
                }
            }
            let _ = connection.shutdown().await;
        });
    }
}

pub struct Node {
    pub name: String,
    pub swarm: Swarm,
    pub host: Arc<FakeHost>,
    pub addr: String,
    pub dir: tempfile::TempDir,
}

impl Node {
    pub async fn new(name: &str) -> Self {
        let host = Arc::new(FakeHost::new(name));
        let dir = tempfile::tempdir().unwrap();
        let swarm = open(name, &host, dir.path()).await;
        Self {
            name: name.to_owned(),
            swarm,
            host,
            addr: free_addr(),
            dir,
        }
    }

    /// A cluster of this node alone.
    pub async fn init(name: &str) -> Self {
        let node = Self::new(name).await;
        let request = InitRequest {
            listen_addr: node.addr.clone(),
            ..Default::default()
        };
        node.swarm.init(request).await.unwrap();
        node
    }

    pub async fn join_as(&self, remote: &str, token: String) -> Result<(), Error> {
        let request = JoinRequest {
            listen_addr: self.addr.clone(),
            remote_addrs: shoal_api_types::Slice(Some(vec![remote.to_owned()])),
            join_token: token,
            ..Default::default()
        };
        self.swarm.join(request).await
    }

    pub async fn worker_of(name: &str, manager: &Node) -> Self {
        let node = Self::new(name).await;
        let token = manager.control().inspect().await.unwrap().join_tokens.worker;
        node.join_as(&manager.addr, token).await.unwrap();
        node
    }

    pub async fn manager_of(name: &str, manager: &Node) -> Self {
        let node = Self::new(name).await;
        let token = manager.control().inspect().await.unwrap().join_tokens.manager;
        node.join_as(&manager.addr, token).await.unwrap();
        node
    }

    pub fn control(&self) -> Arc<dyn ControlPlane> {
        self.swarm.control().unwrap()
    }

    pub async fn id(&self) -> String {
        self.swarm.info().await.node_id
    }

    /// As after a restart of the daemon: the same directory and host, everything else anew.
    pub async fn reopen(&mut self) {
        self.swarm = open(&self.name, &self.host, self.dir.path()).await;
    }
}

async fn open(name: &str, host: &Arc<FakeHost>, dir: &std::path::Path) -> Swarm {
    let swarm = Swarm::open(Config {
        dir: dir.join("swarm"),
        users_file: dir.join("users.json"),
        executor: host.clone(),
        events: Arc::new(Quiet),
        images: host.clone(),
        certificates: None,
        standby: None,
        ingress: None,
        default_advertise_addr: String::new(),
        plugins: Plugins::new(Directories {
            sockets: vec![dir.to_owned()],
            descriptions: Vec::new(),
        }),
        timing: Default::default(),
    })
    .await;
    swarm.serve_with(Arc::new(Echo(name.to_owned(), host.clone())));
    swarm
}

pub fn free_addr() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

pub fn spec(name: &str, replicas: u64) -> ServiceSpec {
    serde_json::from_value(serde_json::json!({
        "Name": name,
        "TaskTemplate": {
            "ContainerSpec": {"Image": "tiny"},
            "RestartPolicy": {"Condition": "any", "Delay": 10_000_000}
        },
        "Mode": {"Replicated": {"Replicas": replicas}}
    }))
    .unwrap()
}

pub async fn create(node: &Node, spec: ServiceSpec) -> String {
    node.control()
        .create_service(spec, String::new(), false)
        .await
        .unwrap()
        .id
}

pub async fn service(node: &Node, id: &str) -> Service {
    node.control().service(id, false).await.unwrap()
}

pub async fn tasks(node: &Node, service: &str) -> Vec<Task> {
    let mut filters = Filters::new();
    filters.add("service", service);
    node.control().tasks(filters).await.unwrap()
}

pub async fn running(node: &Node, service: &str) -> Vec<Task> {
    let mut tasks = tasks(node, service).await;
    tasks.retain(|t| t.status.state == "running" && t.desired_state == "running");
    tasks
}

/// Asks until it is so, and says how long it took.
pub async fn eventually<F: Future<Output = bool>>(what: &str, mut so: impl FnMut() -> F) -> Duration {
    let begun = Instant::now();
    while !so().await {
        assert!(
            begun.elapsed() < Duration::from_secs(30),
            "not within 30 s: {what}"
        );
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    begun.elapsed()
}

/// The node that leads, as `asked` sees it.
pub async fn leader_id(asked: &Node) -> Option<String> {
    let nodes = asked.swarm.control().ok()?.nodes(Filters::new()).await.ok()?;
    nodes
        .into_iter()
        .find(|n| n.manager_status.as_ref().is_some_and(|m| m.leader))
        .map(|n| n.id)
}

/// Changes the swarm's settings as clients do: all of them are read and sent back.
pub async fn update_swarm(
    node: &Node,
    change: impl FnOnce(&mut shoal_api_types::swarm::Spec),
) -> Result<(), Error> {
    let mut swarm = node.control().inspect().await?.info;
    change(&mut swarm.spec);
    let options = shoal_api_backend::UpdateSwarm {
        version: swarm.meta.version.index,
        ..Default::default()
    };
    node.control().update(options, swarm.spec).await
}
