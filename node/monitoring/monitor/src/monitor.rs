//! The handle, and the responses that it assembles.

use crate::containers::{self, ContainerLabels};
use crate::details::Details;
use crate::history::{self, History};
use crate::host::{self, Disk};
use crate::server::{self, Pages};
use crate::slow::SlowValues;
use crate::targets;
use crate::usage::UsageMeter;
use async_trait::async_trait;
use parking_lot::Mutex;
use shoal_api_backend::{self as api, Error, ReadHistory, Result, Swarm as _, System};
use shoal_api_types::monitor::{HistoryResponse, NOT_CONNECTED, NodeStatus, TargetGroup};
use shoal_node_engine::Engine;
use shoal_node_ingress_keeper::Keeper;
use shoal_node_membership::Swarm;
use shoal_node_metrics::{Scrape, Text};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use tokio_util::sync::CancellationToken;

pub struct Config {
    /// `HOST:PORT` for Prometheus.
    pub address: Option<String>,
    /// Keys of container labels that become labels of metrics, besides those of Swarm and Compose.
    pub container_labels: Vec<String>,
    pub history: bool,
    pub data_root: PathBuf,
    pub ingress: Keeper,
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Monitor(Arc<Inner>);

struct Inner {
    config: Config,
    engine: Engine,
    /// Unset while the daemon starts. Metrics plugins may scrape by then.
    node: OnceLock<Node>,
    labels: ContainerLabels,
    details: Arc<Details>,
    slow: Arc<SlowValues>,
    history: Arc<History>,
    usage: UsageMeter,
}

struct Node {
    swarm: Swarm,
    /// The daemon's own, as in `docker info`.
    warnings: Arc<Mutex<Vec<String>>>,
}

impl Monitor {
    /// Does no I/O, so the engine need not have recovered yet.
    pub fn new(engine: &Engine, config: Config) -> Self {
        Self(Arc::new(Inner {
            engine: engine.clone(),
            node: OnceLock::new(),
            labels: ContainerLabels::new(&config.container_labels),
            details: Arc::default(),
            slow: Arc::default(),
            history: Arc::default(),
            usage: UsageMeter::default(),
            config,
        }))
    }

    /// Serves the metrics address and records the history, in the background until `end`. Call it once.
    pub async fn start(
        &self,
        swarm: Swarm,
        warnings: Arc<Mutex<Vec<String>>>,
        end: &CancellationToken,
    ) -> Result<()> {
        let inner = &self.0;
        let _ = inner.node.set(Node { swarm, warnings });
        if let Some(address) = &inner.config.address {
            let served = server::serve(address, inner.clone(), end.clone()).await;
            let attempt = format!("failed to start metrics server: listen tcp {address}");
            served.map_err(|error| Error::internal(error).context(attempt))?;
        }
        if inner.config.history {
            let record = inner.history.clone().record(inner.engine.containers.clone());
            shoal_node_spawn::spawn(end.clone().run_until_cancelled_owned(record));
        }
        Ok(())
    }

    /// Serves metrics plugins for as long as the daemon runs. Only root can connect.
    pub fn serve_on_socket(&self, path: &Path) -> io::Result<()> {
        server::serve_on_socket(path, self.0.clone())
    }
}

impl Inner {
    fn node(&self) -> Result<&Node> {
        let node = self.node.get();
        node.ok_or_else(|| Error::unavailable("the daemon is still starting"))
    }

    /// Blocks.
    fn container_metrics(&self) -> Scrape {
        let mut out = Scrape::default();
        let readings = self.details.read(&self.engine.containers);
        let slow = self.slow.get(&self.engine.containers, &readings);
        containers::add(&mut out, &self.labels, &readings, &slow);
        out
    }

    /// Blocks.
    fn node_metrics(&self) -> Scrape {
        let mut out = Scrape::default();
        if let Some(node) = self.node.get() {
            node.swarm.add_metrics(&mut out);
            crate::backups::add(&mut out, &node.swarm);
        }
        host::add_disk(&mut out, &self.config.data_root);
        host::add_process(&mut out);
        host::add_engine(&mut out, &self.engine.system.summary());
        out
    }
}

#[async_trait]
impl Pages for Inner {
    async fn metrics(self: Arc<Self>) -> Result<Text> {
        let (this, ingress) = (self.clone(), self.config.ingress.clone());
        let of_containers = shoal_node_spawn::spawn_blocking(move || this.container_metrics());
        let of_node = shoal_node_spawn::spawn_blocking(move || self.node_metrics());
        let mut out = of_containers.await.map_err(Error::internal)?;
        out.append(of_node.await.map_err(Error::internal)?);
        ingress.add_metrics(&mut out).await;
        Ok(out.encode())
    }

    async fn targets(&self, reached: Option<&str>) -> Result<Vec<TargetGroup>> {
        let address = self.config.address.as_deref();
        Ok(match self.node()?.swarm.node_addresses().await? {
            Some(nodes) => targets::of_cluster(nodes, address),
            None => vec![targets::of_single_host(&host::name(), address, reached)],
        })
    }
}

#[async_trait]
impl api::Monitor for Monitor {
    async fn status(&self) -> Result<NodeStatus> {
        let Node { swarm, warnings: own } = self.0.node()?;
        let (engine, cluster) = (self.0.engine.system.info().await?, swarm.info().await);
        let member = swarm.member_status();
        let reported = engine.warnings.iter().chain(cluster.warnings.iter());
        let mut warnings: Vec<String> = reported
            .map(|text| text.trim_start_matches("WARNING: ").into())
            .collect();
        warnings.extend(own.lock().iter().cloned());
        warnings.extend(swarm.manager_warnings());
        warnings.extend(Some(cluster.error).filter(|error| !error.is_empty()));
        if member.as_ref().is_some_and(|member| !member.connected) {
            warnings.push(NOT_CONNECTED.into());
        }
        let disk = Disk::of(&self.0.config.data_root).unwrap_or_default();
        Ok(NodeStatus {
            node: engine.name,
            version: env!("CARGO_PKG_VERSION").into(),
            manager: member.as_ref().and_then(|member| member.raft),
            certificate_expiry: member.as_ref().map(|member| member.certificate_expiry.into()),
            node_id: member.map(|member| member.node_id).unwrap_or_default(),
            disk_free_bytes: disk.free,
            disk_total_bytes: disk.total,
            usage: self.0.usage.read().await,
            warnings,
        })
    }

    async fn history(&self, options: ReadHistory) -> Result<HistoryResponse> {
        let history = self.0.history.clone();
        let read = shoal_node_spawn::spawn_blocking(move || history.read(&options, &host::name()));
        read.await.map_err(Error::internal)
    }

    fn history_end(&self) -> u64 {
        history::end()
    }

    async fn targets(&self) -> Result<Vec<TargetGroup>> {
        self.0.targets(None).await
    }
}
