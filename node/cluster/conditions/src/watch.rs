//! The handle, and the loop that takes the samples.

use crate::disk::{self, Device};
use crate::memory;
use crate::probe::Probe;
use shoal_node_core_host::conditions::{Detector, SAMPLE_INTERVAL, Space, TestWrite};
use shoal_raft_objects::Condition;
use std::convert::Infallible;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

/// The directories of the data root in which a new task needs space. Each may be a file system of its own.
const TASK_DIRS: [&str; 5] = ["containers", "images", "layers", "snapshots", "volumes"];
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// Cheap to clone.
#[derive(Clone)]
pub struct Conditions {
    enabled: watch::Sender<bool>,
    found: watch::Receiver<Vec<Condition>>,
    dirs: Vec<PathBuf>,
}

impl Conditions {
    /// Must be called within a runtime. Takes no samples until it is enabled.
    pub fn open(data_root: &Path, exec_root: &Path) -> Self {
        let (enabled, is_enabled) = watch::channel(false);
        let (out, found) = watch::channel(Vec::new());
        let mut dirs = vec![data_root.to_owned(), exec_root.to_owned()];
        dirs.extend(TASK_DIRS.map(|name| data_root.join(name)));
        let sampler = Sampler {
            data_root: data_root.to_owned(),
            device: Device::of(data_root),
            dirs: dirs.clone(),
            out,
        };
        shoal_node_spawn::spawn(sampler.run(is_enabled));
        Self { enabled, found, dirs }
    }

    pub fn set_enabled(&self, enabled: bool) {
        self.enabled.send_replace(enabled);
    }

    pub fn current(&self) -> Vec<Condition> {
        self.found.borrow().clone()
    }

    /// Like [`Self::current`], but takes one sample of the free space if none are being taken, as on a single host.
    pub async fn check(&self) -> Vec<Condition> {
        if *self.enabled.borrow() {
            return self.current();
        }
        let (dirs, mut detector) = (self.dirs.clone(), Detector::default());
        let spaces = shoal_node_spawn::spawn_blocking(move || read_spaces(&dirs)).await;
        detector.sample_space(&spaces.unwrap_or_default());
        detector.conditions()
    }

    pub fn changes(&self) -> watch::Receiver<Vec<Condition>> {
        let mut changes = self.found.clone();
        changes.mark_unchanged();
        changes
    }
}

fn read_spaces(dirs: &[PathBuf]) -> Vec<Space> {
    dirs.iter().filter_map(|dir| disk::read_space(dir)).collect()
}

struct Sampler {
    data_root: PathBuf,
    device: Device,
    dirs: Vec<PathBuf>,
    out: watch::Sender<Vec<Condition>>,
}

impl Sampler {
    async fn run(mut self, mut enabled: watch::Receiver<bool>) {
        while enabled.wait_for(|on| *on).await.is_ok() {
            let disabled = async { drop(enabled.wait_for(|on| !*on).await) };
            tokio::select! {
                () = disabled => drop(self.out.send_replace(Vec::new())),
                Err(error) = self.sample() => {
                    tracing::warn!(%error, "could not start watching the disk; retrying");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            }
            if enabled.has_changed().is_err() {
                return;
            }
        }
    }

    async fn sample(&mut self) -> io::Result<Infallible> {
        let (dirs, root) = (self.dirs.clone(), self.data_root.clone());
        let mut spaces = Probe::spawn("disk-space", move || read_spaces(&dirs))?;
        let mut writes = Probe::spawn("disk-probe", move || disk::test_write(&root))?;
        let volumes = self.data_root.join("volumes");
        let (dir, root) = (volumes.clone(), self.data_root.clone());
        let mut failures = Probe::spawn("volumes-probe", move || disk::has_failed(&dir, &root))?;
        let (mut detector, mut number, mut has_failed) = (Detector::default(), 0u32, false);
        let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            if let Some(spaces) = spaces.poll().await {
                detector.sample_space(&spaces);
            }
            if detector.is_write_due(number) {
                let write = writes.poll().await;
                let write = write.unwrap_or_else(|| TestWrite::Pending {
                    busy: self.device.was_busy(),
                });
                has_failed = failures.poll().await.unwrap_or(has_failed);
                match has_failed {
                    true => detector.sample_write(&volumes.to_string_lossy(), TestWrite::IoError),
                    false => detector.sample_write(&self.data_root.to_string_lossy(), write),
                }
            }
            if let Some(memory) = memory::read() {
                detector.sample_memory(memory);
            }
            self.publish(&detector.conditions());
            number = number.wrapping_add(1);
        }
    }

    fn publish(&self, now: &[Condition]) {
        if *self.out.borrow() == now {
            return;
        }
        let before = self.out.send_replace(now.to_vec());
        let now = now.to_vec();
        // The log may be on the hung disk.
        shoal_node_spawn::spawn_blocking(move || {
            for new in now.iter().filter(|new| !before.contains(new)) {
                tracing::warn!(condition = new.kind.name(), "{}", new.message);
            }
            for old in before
                .iter()
                .filter(|old| now.iter().all(|new| new.kind != old.kind))
            {
                tracing::info!(condition = old.kind.name(), "this node's condition has ended");
            }
        });
    }
}
