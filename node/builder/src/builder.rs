//! The handle that both doors hold.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use parking_lot::Mutex;
use shoal_node_drivers_images::{ConfigFile, Digest, Images, Platform, Sealed};
use tokio::sync::Semaphore;

use crate::cache::Cache;
use crate::cache::peers::Peers;
use crate::cache_mounts::CacheMounts;
use crate::error::{Error, Result, of_images};
use crate::files::{Folders, Hashes};
use crate::flights::Flights;
use crate::job::Job;
use crate::origin::Origin;
use crate::runner::Runner;
use crate::snapshot::PREFIX;
use crate::sources::Sources;
use crate::space::Space;
use crate::steps::FailedSteps;

/// A cheap handle on the builder of one node.
#[derive(Clone)]
pub struct Builder {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub images: Images,
    pub runner: Arc<dyn Runner>,
    pub peers: Arc<dyn Peers>,
    pub config: Config,
    pub cache: Arc<Cache>,
    pub mounts: Arc<CacheMounts>,
    pub sources: Arc<Sources>,
    pub folders: Folders,
    pub failed: FailedSteps,
    pub flights: Flights,
    /// Steps that run at a time, of all builds.
    pub slots: Semaphore,
    pub hashes: Hashes,
    /// Digests of what steps read of layers, by both.
    pub sums: Mutex<HashMap<String, String>>,
    pub is_collecting: AtomicBool,
}

#[derive(Debug, Clone)]
pub struct Config {
    /// Keys, contexts and cache mounts; on the file system of the image store.
    pub directory: PathBuf,
    /// What the build cache may have of the disk; None for no limit.
    pub space: Option<Space>,
}

impl Builder {
    /// Opens the cache and removes what builds of an earlier run left behind.
    pub async fn open(
        config: Config,
        images: Images,
        runner: Arc<dyn Runner>,
        peers: Arc<dyn Peers>,
    ) -> Result<Builder> {
        for key in images.snapshots() {
            if key.starts_with(PREFIX) {
                images.discard(&key).await.map_err(of_images)?;
            }
        }
        let below = |name: &str| config.directory.join(name);
        let failed = |e| Error::system(format!("open {}: {e}", config.directory.display()));
        let at_once = std::thread::available_parallelism().map_or(1, usize::from);
        let inner = Inner {
            cache: Cache::open(below("steps"), images.clone()).map_err(failed)?,
            mounts: CacheMounts::open(below("mounts")).map_err(failed)?,
            sources: Sources::open(below("sources")).map_err(failed)?,
            folders: Folders::open(below("contexts")).map_err(failed)?,
            failed: FailedSteps::new(runner.clone()),
            flights: Flights::default(),
            // Many steps wait for a network rather than for a processor.
            slots: Semaphore::new(at_once.max(4)),
            hashes: Hashes::default(),
            sums: Mutex::default(),
            is_collecting: AtomicBool::new(false),
            images,
            runner,
            peers,
            config,
        };
        inner.failed.remove_old(&inner.images);
        Ok(Builder {
            inner: Arc::new(inner),
        })
    }

    /// What the build cache may have of the disk.
    pub fn space(&self) -> Option<Space> {
        self.inner.config.space
    }

    /// Runs what is not in the cache. Returns when all steps are done.
    pub async fn solve(&self, job: Job) -> Result<Solved> {
        let prepared = tokio::select! {
            prepared = crate::catch_panic(self.prepare(&job)) => prepared?,
            () = job.cancel.cancelled() => return Err(Error::canceled()),
        };
        self.run(&job, prepared).await
    }
}

/// A finished build. Its layers stay for as long as it lives.
#[derive(Debug)]
pub struct Solved {
    /// One per platform, in the order in which they were asked for.
    pub results: Vec<Built>,
}

#[derive(Debug, Clone)]
pub struct Built {
    pub platform: Platform,
    /// With DiffIDs and history: the image's configuration but for what an export adds.
    pub config: ConfigFile,
    /// Of the last stage's base image.
    pub base: Option<ConfigFile>,
    /// Chain id of the topmost layer; None without layers.
    pub top: Option<Digest>,
    pub origin: Origin,
    pub(crate) _layers: Option<Sealed>,
}
