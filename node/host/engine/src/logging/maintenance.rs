//! What the daemon does for the log of a container: sends it to its service, compresses what was rotated, reports what was lost.

use super::LogSetup;
use super::deliver::{Deliveries, Job, Phase};
use super::losses::{Loss, Losses};
use crate::events::Events;
use crate::state::{Record, attributes};
use shoal_node_drivers_logs as logs;
use shoal_node_drivers_logs::delivery::Proxies;
use shoal_node_drivers_plugins::Plugins;
use shoal_node_drivers_shim::{LogTarget, Shim};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a daemon that shuts down waits for the last records of stopped containers. Its next start sends the rest.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// One for all containers. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Maintenance {
    inner: Arc<Inner>,
}

struct Inner {
    deliveries: Arc<Deliveries>,
    packer: parking_lot::Mutex<Packer>,
}

/// Logs that wait to be compressed, each once. One thread works on them, for as long as there are any.
#[derive(Default)]
struct Packer {
    waiting: BTreeSet<PathBuf>,
    working: bool,
}

impl Maintenance {
    pub fn new(events: Events, proxies: Proxies, plugins: Plugins, data_root: &Path) -> Maintenance {
        Maintenance {
            inner: Arc::new(Inner {
                deliveries: Deliveries::new(Losses::new(events), proxies, plugins, data_root),
                packer: parking_lot::Mutex::default(),
            }),
        }
    }

    pub(super) fn deliveries(&self) -> &Arc<Deliveries> {
        &self.inner.deliveries
    }

    /// The container's process has ended.
    pub fn end(&self, id: &str) {
        self.inner.deliveries.stopped(id);
    }

    /// At the daemon's start, for a container that does not run.
    pub fn resume(&self, record: &Record, dir: &Path) {
        if let Some((path, _)) = super::file(record, dir) {
            self.deliver(record, path, Deliveries::resume);
        }
    }

    /// At the daemon's start, before containers are recovered. Blocks.
    pub fn resume_removed(&self) {
        self.inner.deliveries.resume_removed();
    }

    /// Called before the container's directory is deleted. Blocks.
    pub fn remove(&self, record: &Record, dir: &Path) {
        if let Some((path, _)) = super::file(record, dir) {
            self.deliver(record, path, Deliveries::remove);
        }
    }

    /// Called before the daemon exits.
    pub async fn flush(&self) {
        let started = Instant::now();
        while self.inner.deliveries.is_finishing() && started.elapsed() < FLUSH_TIMEOUT {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Calls `act` if the container's driver sends its log elsewhere, and the container has been started.
    fn deliver(
        &self,
        record: &Record,
        path: PathBuf,
        act: impl FnOnce(&Arc<Deliveries>, Job, PathBuf) -> io::Result<()>,
    ) {
        let sends = super::sends(&record.host.log_config.kind);
        if !sends || !path.parent().is_some_and(Path::exists) {
            return;
        }
        let job = super::job(record).map_err(io::Error::other);
        if let Err(error) =
            job.and_then(|job| job.map_or(Ok(()), |job| act(&self.inner.deliveries, job, path)))
        {
            tracing::warn!(id = record.id, %error, "could not start log delivery");
        }
    }

    /// From now on until the process ends.
    pub fn begin(&self, record: &Arc<Record>, shim: &Shim, plan: &LogSetup) {
        let LogTarget::File { path, .. } = &plan.target else {
            return;
        };
        self.deliver(record, path.clone(), |deliveries, job, path| {
            deliveries.order(job, path, Phase::Running)
        });
        let (maintenance, record, compress) =
            (self.clone(), record.clone(), plan.compress.then(|| path.clone()));
        let mut heard = shim.log();
        // What a daemon before this one has left.
        let mut seen = (u64::MAX, shim.log_told());
        shoal_node_spawn::spawn(async move {
            loop {
                let now = *heard.borrow_and_update();
                if let Some(path) = &compress
                    && now.rotated != seen.0
                    && logs::has_rotated(path)
                {
                    maintenance.pack(path.clone());
                }
                let (records, bytes) = (
                    now.lost_records.saturating_sub(seen.1.lost_records),
                    now.lost_bytes.saturating_sub(seen.1.lost_bytes),
                );
                if records > 0 {
                    let loss = Loss {
                        records,
                        bytes,
                        reason: "unwritten",
                        error: "the log file could not be written",
                    };
                    maintenance
                        .inner
                        .deliveries
                        .losses
                        .report(&record.id, &attributes(&record), loss);
                }
                seen = (now.rotated, now);
                if heard.changed().await.is_err() {
                    return;
                }
            }
        });
    }

    fn pack(&self, path: PathBuf) {
        let mut packer = self.inner.packer.lock();
        packer.waiting.insert(path);
        if packer.working {
            return;
        }
        let maintenance = self.clone();
        let work = move || maintenance.pack_all();
        match std::thread::Builder::new().name("log-packer".into()).spawn(work) {
            Ok(_) => packer.working = true,
            Err(error) => tracing::warn!(%error, "could not start the log compression thread"),
        }
    }

    fn pack_all(&self) {
        // Whatever else there is to do comes first.
        let _ = rustix::process::nice(10);
        loop {
            let path = {
                let mut packer = self.inner.packer.lock();
                match packer.waiting.pop_first() {
                    Some(path) => path,
                    None => {
                        packer.working = false;
                        return;
                    }
                }
            };
            if path.exists()
                && let Err(error) = logs::compress(&path)
            {
                tracing::warn!(%error, "could not compress a rotated log");
            }
        }
    }
}
