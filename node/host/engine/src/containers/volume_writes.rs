//! Writes to volumes that no freeze stops: the start of a container, and `docker cp`. A freeze waits for those in
//! progress, and one that begins later voids it.

use crate::error::{Result, conflict};
use crate::state::Record;
use crate::volumes::VolumeTable;
use parking_lot::Mutex;
use shoal_api_types::mount::MountPoint;
use shoal_node_volumes::Reach;
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

const WAIT_MAX: Duration = Duration::from_secs(10);
const WAIT_STEP: Duration = Duration::from_millis(20);

#[derive(Default)]
pub struct VolumeWrites(Mutex<Tables>);

#[derive(Default)]
struct Tables {
    writes: Vec<Weak<Write>>,
    observers: Vec<Weak<Observation>>,
}

/// In progress until it is dropped.
pub struct Write {
    action: &'static str,
    record: Arc<Record>,
}

/// The volumes and host paths of a freeze.
#[derive(Clone)]
pub struct Scope(Reach);

pub struct Observer(Arc<Observation>);

struct Observation {
    scope: Scope,
    first_write: OnceLock<String>,
}

impl VolumeWrites {
    /// `action` precedes "container NAME" in messages.
    pub fn begin(&self, action: &'static str, record: &Arc<Record>) -> Option<Arc<Write>> {
        writable(record).next()?;
        let write = Arc::new(Write {
            action,
            record: record.clone(),
        });
        let mut tables = self.0.lock();
        for observer in tables.observers.iter().filter_map(Weak::upgrade) {
            if observer.scope.is_writable_by(record) {
                observer.first_write.get_or_init(|| write.describe());
            }
        }
        insert(&mut tables.writes, &write);
        Some(write)
    }

    /// Waits until no write to these volumes is in progress.
    pub async fn observe(&self, scope: &Scope) -> Result<Observer> {
        let began = Instant::now();
        loop {
            match self.try_observe(scope) {
                Err(_) if began.elapsed() < WAIT_MAX => tokio::time::sleep(WAIT_STEP).await,
                result => return result,
            }
        }
    }

    fn try_observe(&self, scope: &Scope) -> Result<Observer> {
        let mut tables = self.0.lock();
        let mut writes = tables.writes.iter().filter_map(Weak::upgrade);
        if let Some(write) = writes.find(|write| scope.is_writable_by(&write.record)) {
            let write = write.describe();
            return Err(conflict(format!(
                "cannot freeze the volumes while {write} is in progress"
            )));
        }
        let observation = Arc::new(Observation {
            scope: scope.clone(),
            first_write: OnceLock::new(),
        });
        insert(&mut tables.observers, &observation);
        Ok(Observer(observation))
    }
}

impl Write {
    fn describe(&self) -> String {
        format!("{} container {}", self.action, self.record.name)
    }
}

impl Observer {
    pub fn disturbance(&self) -> Option<&String> {
        self.0.first_write.get()
    }
}

impl Scope {
    pub fn new(table: &VolumeTable, volumes: &[String]) -> Self {
        Self(table.reach(volumes))
    }

    pub fn is_writable_by(&self, record: &Record) -> bool {
        writable(record).any(|point| self.0.includes(point))
    }
}

fn writable(record: &Record) -> impl Iterator<Item = &MountPoint> {
    record
        .mounts
        .iter()
        .map(|mount| &mount.point)
        .filter(|point| point.rw)
}

fn insert<T>(list: &mut Vec<Weak<T>>, item: &Arc<T>) {
    list.retain(|item| item.strong_count() > 0);
    list.push(Arc::downgrade(item));
}
