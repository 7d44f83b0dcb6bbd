//! Connects managed plugins to the engine.

use crate::config::Config;
use crate::listen::{Socket, Sockets};
use async_trait::async_trait;
use parking_lot::Mutex;
use shoal_api_backend::{Error, Result, user_agent};
use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::{Digest, Reference};
use shoal_node_drivers_plugins::Plugins;
use shoal_node_drivers_registry::RegistryConfig;
use shoal_node_drivers_shim::{LogTarget, Shim};
use shoal_node_engine::{Engine, NewProcess};
use shoal_node_monitor::Monitor;
use shoal_node_plugins::{Host, Manager, Start};
use shoal_node_trust::Subject;
use std::path::{PathBuf, absolute};
use std::sync::Arc;

/// Adopts or starts the enabled plugins. Call it before the engine's recovery, which starts containers that need them.
pub async fn open(
    engine: &Engine,
    monitor: &Monitor,
    registry: Plugins,
    config: &Config,
    sockets: &Sockets,
) -> anyhow::Result<Manager> {
    let exec_root = absolute(&config.exec_root)?;
    let metrics_socket = exec_root.join("metrics.sock");
    let host = EngineHost {
        engine: engine.clone(),
        monitor: monitor.clone(),
        unbound_metrics_socket: Mutex::new(Some(metrics_socket.clone())),
    };
    let manager = Manager::open(shoal_node_plugins::Config {
        data_root: absolute(&config.data_root)?,
        exec_root,
        api_socket: api_socket(sockets)?,
        metrics_socket,
        plain_collectors: config
            .metrics_addr
            .as_ref()
            .is_some_and(|address| !address.is_empty()),
        registry,
        host: Arc::new(host),
    });
    Ok(manager.await?)
}

/// The path at which plugins and containers can mount the API.
pub fn api_socket(sockets: &Sockets) -> std::io::Result<Option<PathBuf>> {
    let path = sockets.list.iter().find_map(|socket| match socket {
        Socket::Unix(path) => Some(path.clone()),
        Socket::Systemd(_) => Some(crate::rootless::default_paths().socket),
        Socket::Tcp(..) => None,
    });
    path.map(absolute).transpose()
}

struct EngineHost {
    engine: Engine,
    monitor: Monitor,
    /// Taken when the first metrics plugin starts.
    unbound_metrics_socket: Mutex<Option<PathBuf>>,
}

#[async_trait]
impl Host for EngineHost {
    async fn launch(&self, start: Start) -> Result<Shim> {
        let process = NewProcess {
            name: start.name,
            root: start.root,
            input: start.input,
            devices: start.devices,
            run_dir: start.run_dir,
            exit_file: start.exit_file,
            log: LogTarget::None,
            seccomp: false,
        };
        self.engine.processes.launch(process).await
    }

    fn remove_cgroup(&self, name: &str) {
        self.engine.processes.remove_cgroup(name);
    }

    fn serve_metrics(&self) -> Result<()> {
        let mut unbound = self.unbound_metrics_socket.lock();
        if let Some(path) = &*unbound {
            let served = self.monitor.serve_on_socket(path);
            served.map_err(|error| {
                Error::internal(error).context(format!("could not listen on {}", path.display()))
            })?;
        }
        *unbound = None;
        Ok(())
    }

    fn registries(&self) -> Arc<RegistryConfig> {
        self.engine.images.store().for_client(user_agent()).registries()
    }

    async fn verify_pulled(
        &self,
        remote: &Reference,
        digest: &Digest,
        manifest: &Digest,
        auth: Option<AuthConfig>,
    ) -> Result<()> {
        let subject = Subject::plugin(remote, digest.clone(), manifest.clone()).with_auth(auth);
        self.engine.images.trust().admit(&subject).await.map(drop)
    }

    async fn verify_created(&self, name: &Reference) -> Result<()> {
        self.engine.images.trust().admit_built(&name.familiar())
    }

    fn emit_event(&self, action: &str, id: &str, name: &str) {
        let attributes = [("name".to_owned(), name.to_owned())];
        self.engine
            .events
            .publish("plugin", action, id, attributes.into());
    }
}
