//! Writes to volumes that no freeze stops: the start of a container, and `docker cp`. A freeze waits for those in
//! progress, and one that begins later voids it.

use crate::error::{Result, conflict};
use crate::state::Record;
use parking_lot::Mutex;
use shoal_api_types::mount::MountType;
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

pub struct Observer(Arc<Observation>);

struct Observation {
    volumes: Vec<String>,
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
            if writes_any(record, &observer.volumes) {
                observer.first_write.get_or_init(|| write.describe());
            }
        }
        insert(&mut tables.writes, &write);
        Some(write)
    }

    /// Waits until no write to these volumes is in progress.
    pub async fn observe(&self, volumes: &[String]) -> Result<Observer> {
        let began = Instant::now();
        loop {
            match self.try_observe(volumes) {
                Err(_) if began.elapsed() < WAIT_MAX => tokio::time::sleep(WAIT_STEP).await,
                result => return result,
            }
        }
    }

    fn try_observe(&self, volumes: &[String]) -> Result<Observer> {
        let mut tables = self.0.lock();
        let mut writes = tables.writes.iter().filter_map(Weak::upgrade);
        if let Some(write) = writes.find(|write| writes_any(&write.record, volumes)) {
            let write = write.describe();
            return Err(conflict(format!(
                "cannot freeze the volumes while {write} is in progress"
            )));
        }
        let observation = Arc::new(Observation {
            volumes: volumes.to_vec(),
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

pub fn writes_any(record: &Record, volumes: &[String]) -> bool {
    writable(record).any(|name| volumes.contains(name))
}

fn writable(record: &Record) -> impl Iterator<Item = &String> {
    let points = record.mounts.iter().map(|mount| &mount.point);
    points
        .filter(|point| point.rw && point.kind == MountType::Volume)
        .map(|point| &point.name)
}

fn insert<T>(list: &mut Vec<Weak<T>>, item: &Arc<T>) {
    list.retain(|item| item.strong_count() > 0);
    list.push(Arc::downgrade(item));
}
