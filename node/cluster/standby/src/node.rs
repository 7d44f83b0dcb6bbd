//! The state that all workers and the listener share.

use crate::frames::Call;
use crate::last_round::LastRound;
use crate::renewer::Renewer;
use parking_lot::Mutex;
use shoal_api_backend::{Error, Result};
use shoal_node_agent::boot_time;
use shoal_node_engine::Containers;
use shoal_node_points::Points;
use shoal_node_volumes::VolumeTable;
use shoal_raft_objects::{StandbyId, StandbyOrder};
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, mpsc};

/// Rounds that this node sends at a time.
const ROUNDS_MAX: usize = 8;
/// Those among them that may send everything, so that long first copies do not delay all others.
const FIRST_ROUNDS_MAX: usize = 4;

pub struct Config {
    pub volumes: VolumeTable,
    pub containers: Containers,
    pub points: Points,
    /// Without it the node neither sends nor receives.
    pub cluster_access: bool,
}

pub(crate) struct Node {
    pub config: Config,
    /// Never held during I/O, so that no disk delays a renewal.
    pub orders: Mutex<Orders>,
    pub orders_changed: Notify,
    /// Makes the owners examine their volumes at once.
    pub restored: Notify,
    /// It outlives the agent, and begins its work when the daemon ends.
    pub renewer: tokio::sync::Mutex<Option<Renewer>>,
    /// Filled when the agent stops.
    pub last_rounds: Mutex<Vec<LastRound>>,
    pub rounds: Semaphore,
    pub first_rounds: Semaphore,
    started: Duration,
}

#[derive(Default)]
pub(crate) struct Orders {
    /// Durable.
    pub stored: Vec<StandbyOrder>,
    /// The boot time of each copy's last renewal.
    pub renewed: HashMap<StandbyId, Duration>,
    /// The boot time until which each owner's tasks are known to run without its daemon.
    pub without_daemon: HashMap<StandbyId, Duration>,
    pub receivers: HashMap<StandbyId, mpsc::Sender<Call>>,
}

impl Orders {
    pub fn of<'a>(&'a self, id: &'a StandbyId) -> impl Iterator<Item = &'a StandbyOrder> {
        self.stored.iter().filter(move |order| order.id == *id)
    }
}

impl Node {
    pub fn new(config: Config) -> Self {
        Self {
            config,
            orders: Mutex::default(),
            orders_changed: Notify::new(),
            restored: Notify::new(),
            renewer: Default::default(),
            last_rounds: Mutex::default(),
            rounds: Semaphore::new(ROUNDS_MAX),
            first_rounds: Semaphore::new(FIRST_ROUNDS_MAX),
            started: boot_time(),
        }
    }

    /// The previous daemon may have granted a renewal right before this one started.
    pub fn last_renewal(&self, id: &StandbyId) -> Duration {
        self.orders
            .lock()
            .renewed
            .get(id)
            .copied()
            .unwrap_or(self.started)
    }

    pub async fn on_disk<T: Send + 'static>(
        &self,
        work: impl FnOnce(&VolumeTable) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let volumes = self.config.volumes.clone();
        shoal_node_spawn::spawn_blocking(move || work(&volumes))
            .await
            .map_err(Error::internal)?
    }
}
