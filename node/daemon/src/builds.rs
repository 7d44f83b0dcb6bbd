//! Joins the builder with the engine, which runs its steps and knows which images are in use.

use crate::config::Config as Daemon;
use anyhow::{Context, Result, anyhow};
use async_trait::async_trait;
use shoal_api_backend::Bytes;
use shoal_node_builder::{
    Builder, Builds, Config, Error, Limits, Network, Peers, Run, Runner, Source, Stream,
};
use shoal_node_buildkit::{BuildKit, Settings};
use shoal_node_core_host::ocispec::resources::Limits as Resources;
use shoal_node_drivers_images::{InUse, Rootfs};
use shoal_node_engine::Engine;
use shoal_node_engine::steps::{self, Mount, Output, Root, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

/// Pieces of output between the engine and the builder.
const OUTPUT_MAX: usize = 32;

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
    let builder = Builder::open(config, images, runner, peers).await;
    builder.map_err(|e| anyhow!("opening the builder: {e}"))
}

struct Steps {
    engine: Engine,
}

#[async_trait]
impl Runner for Steps {
    async fn run(
        &self,
        run: Run,
        output: mpsc::Sender<(Stream, Bytes)>,
        cancel: CancellationToken,
    ) -> Result<i32, Error> {
        let (sender, mut written) = mpsc::channel::<Output>(OUTPUT_MAX);
        let telling = async {
            while let Some(piece) = written.recv().await {
                let stream = match piece.stream {
                    steps::Stream::Stdout => Stream::Out,
                    steps::Stream::Stderr => Stream::Err,
                };
                // The build is gone: so is the step, soon.
                let _ = output.send((stream, piece.bytes)).await;
            }
        };
        let running = self.engine.steps.run(step(run), sender, cancel);
        let (ended, ()) = tokio::join!(running, telling);
        let ended = ended.map_err(|e| Error::failed(e.message))?;
        if ended.out_of_memory {
            let text = "the kernel killed a process of this step: its memory limit was reached\n";
            let _ = output.send((Stream::Err, text.into())).await;
        }
        Ok(ended.code)
    }

    fn devices(&self) -> BTreeSet<String> {
        self.engine.steps.devices()
    }

    fn images_in_use(&self) -> Vec<InUse> {
        self.engine.images.in_use()
    }

    fn image_made(&self, action: &str, id: &str, name: &str) {
        self.engine.images.emit(action, id, name);
    }

    fn cache_pruned(&self, reclaimed_bytes: u64) {
        let attributes = BTreeMap::from([("reclaimed".to_owned(), reclaimed_bytes.to_string())]);
        self.engine.events.publish("builder", "prune", "", attributes);
    }
}

fn step(run: Run) -> Step {
    Step {
        root: root(run.rootfs),
        args: run.args,
        env: run.env,
        cwd: run.cwd,
        user: run.user,
        hostname: run.hostname,
        extra_hosts: run
            .hosts
            .iter()
            .map(|(name, address)| format!("{name}={address}"))
            .collect(),
        network: match run.network {
            Network::Default => steps::Network::Default,
            Network::None => steps::Network::None,
            Network::Host => steps::Network::Host,
            Network::Named(name) => steps::Network::Named(name),
        },
        mounts: run.mounts.into_iter().map(mount).collect(),
        shm_bytes: i64::try_from(run.shm_bytes).unwrap_or(0),
        ulimits: run
            .ulimits
            .into_iter()
            .map(|limit| (limit.name, limit.soft, limit.hard))
            .collect(),
        limits: limits(run.limits),
        cgroup_parent: run.cgroup_parent,
        insecure: run.insecure,
        devices: run.devices,
        hide_hostname: run.hide_hostname,
        ..Step::default()
    }
}

fn root(rootfs: Rootfs) -> Root {
    Root {
        lower: rootfs.lower,
        upper: rootfs.upper,
        work: rootfs.work,
    }
}

fn mount(mount: shoal_node_builder::Mount) -> Mount {
    let (target, read_only) = (mount.target, mount.read_only);
    match mount.source {
        Source::Host(source) => Mount::Bind {
            source,
            target,
            read_only,
        },
        Source::Layers { rootfs, path } => Mount::Layers {
            root: root(rootfs),
            path,
            target,
            read_only,
        },
        Source::Tmpfs { bytes } => Mount::Tmpfs {
            target,
            size_bytes: bytes,
            read_only,
        },
        Source::Memory {
            content,
            mode,
            uid,
            gid,
        } => Mount::Secret {
            target,
            data: content.to_vec(),
            uid,
            gid,
            mode,
        },
    }
}

fn limits(limits: Limits) -> Resources {
    Resources {
        memory: limits.memory,
        memory_swap: limits.memory_swap,
        cpu_shares: limits.cpu_shares,
        cpu_period: limits.cpu_period,
        cpu_quota: limits.cpu_quota,
        cpuset_cpus: limits.cpuset_cpus,
        cpuset_mems: limits.cpuset_mems,
        ..Resources::default()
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
    BuildKit::open(Arc::new(builder), cache, settings).context("opening the history of builds")
}
