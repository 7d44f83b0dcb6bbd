//! Joins the builder with the engine, which runs its steps and knows which images are in use.

use crate::config::Config as Daemon;
use anyhow::{Context, Result};
use async_trait::async_trait;
use shoal_api_backend::Bytes;
use shoal_node_builder::{Builder, Builds, Config, Error, Kind, Peers, Runner};
use shoal_node_buildkit::{BuildKit, Settings};
use shoal_node_core_build::process::{Exit, Process, Stream};
use shoal_node_drivers_images::InUse;
use shoal_node_engine::Engine;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// The builder over a started engine.
pub async fn open(engine: &Engine, daemon: &Daemon, peers: Arc<dyn Peers>) -> Result<Builder> {
    let disk = rustix::fs::statvfs(&daemon.data_root)?;
    let disk = disk.f_blocks.saturating_mul(disk.f_frsize);
    let config = Config {
        directory: daemon.data_root.join("builder"),
        space: daemon.builder.space(disk).map_err(anyhow::Error::msg)?,
    };
    let images = engine.images.store().clone();
    let runner = Arc::new(Steps {
        engine: engine.clone(),
    });
    let builder = Builder::open(config, images, engine.images.trust().clone(), runner, peers).await;
    let builder = builder.context("could not open the builder")?;
    let (collector, mut removals) = (builder.clone(), engine.images.removals());
    shoal_node_spawn::spawn(async move {
        while removals.changed().await.is_ok() {
            collector.collect_soon();
        }
    });
    Ok(builder)
}

struct Steps {
    engine: Engine,
}

#[async_trait]
impl Runner for Steps {
    async fn run(
        &self,
        process: Process,
        output: mpsc::Sender<(Stream, Bytes)>,
        cancel: CancellationToken,
    ) -> Result<Exit, Error> {
        let exit = self.engine.steps.run(process, output, cancel).await;
        exit.map_err(|error| Error::wrap(Kind::Failed, error))
    }

    fn socket_label(&self) -> Option<&str> {
        self.engine.steps.socket_label()
    }

    fn devices(&self) -> BTreeSet<String> {
        self.engine.steps.devices()
    }

    fn images_in_use(&self) -> Vec<InUse> {
        self.engine.images.in_use()
    }

    fn image_made(&self, action: &str, id: &str, name: &str, by_user: bool) {
        match by_user {
            true => self.engine.images.emit(action, id, name),
            false => self.engine.images.emit_for_service(action, id, name),
        }
    }

    async fn built_for(&self, service: &str, id: &str, is_new: bool) {
        self.engine.images.claim_build(id, service, is_new).await;
    }

    async fn base_used(&self, id: &str, is_new: bool) {
        self.engine.images.claim_base(id, is_new).await;
    }

    fn cache_pruned(&self, reclaimed_bytes: u64) {
        let attributes = BTreeMap::from([("reclaimed".to_owned(), reclaimed_bytes.to_string())]);
        self.engine.events.publish("builder", "prune", "", attributes);
    }
}

/// BuildKit's protocol over the same builder.
pub fn buildkit(builder: Builder, cache: Arc<Builds>, engine: &Engine, daemon: &Daemon) -> Result<BuildKit> {
    let networks = engine.networks.clone();
    let settings = Settings {
        directory: daemon.data_root.join("buildkit"),
        id: engine.id().to_owned(),
        hostname: rustix::system::uname().nodename().to_string_lossy().into_owned(),
        entitlements: daemon.builder.entitlements.granted(),
        space: builder.space(),
        history: daemon.builder.history.limits().map_err(anyhow::Error::msg)?,
        host_gateway: Box::new(move || networks.host_gateways().into_iter().next()),
    };
    BuildKit::open(Arc::new(builder), cache, settings).context("could not open the build history")
}
