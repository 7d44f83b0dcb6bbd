//! This node's audit log: JSON lines in a bounded set of files.
//!
//! There are two series of files with separate budgets, so that a client who can change nothing cannot push changes out
//! of the log. A record is one `write` on the caller's thread, without a sync: it survives the daemon, but not
//! necessarily a power failure. There is no thread and no timer. `api/http` decides what is recorded.

mod line;
mod search;
mod segments;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use parking_lot::Mutex;
use search::newest;
use segments::Segments;
use shoal_api_backend::{Audit, Error, ReadAudit, Result};
use shoal_api_types::access::Role;
use shoal_api_types::audit::{AuditRecord, Outcome};
use shoal_node_metrics::Counter;
use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::SystemTime;
use tokio::sync::Semaphore;

/// The least size at which every file holds many records of the greatest length.
pub const BYTES_MIN: u64 = 1 << 20;

const CHANGES: &str = "changes";
/// Refusals, and the requests of roles that can change nothing.
const ACCESS: &str = "access";

static LOST: LazyLock<Counter> = LazyLock::new(|| {
    shoal_node_metrics::counter(
        "shoal_audit_records_lost",
        "Audit records that could not be written",
    )
});

pub struct AuditLog {
    dir: PathBuf,
    changes: Mutex<Segments>,
    access: Mutex<Segments>,
    /// Since the last record that was written.
    lost: AtomicU64,
    /// A reader holds a whole file in memory.
    reader: Arc<Semaphore>,
}

impl AuditLog {
    /// A log of at most `bytes_max` in `dir`. Nothing is opened before the first record, so this cannot fail.
    pub fn new(dir: PathBuf, bytes_max: u64) -> Self {
        LazyLock::force(&LOST);
        let access_bytes = bytes_max / 4;
        Self {
            changes: Mutex::new(Segments::new(&dir, CHANGES, bytes_max - access_bytes)),
            access: Mutex::new(Segments::new(&dir, ACCESS, access_bytes)),
            dir,
            lost: AtomicU64::new(0),
            reader: Arc::new(Semaphore::new(1)),
        }
    }
}

#[async_trait]
impl Audit for AuditLog {
    fn record(&self, mut record: AuditRecord) {
        let is_change = record.outcome != Outcome::Refused && record.role > Some(Role::Viewer);
        let mut segments = if is_change { &self.changes } else { &self.access }.lock();
        // Under the lock, so that the lines of a file are in the order of their times.
        record.time = SystemTime::now().into();
        let written = line::encode(record).and_then(|line| segments.append(&line));
        drop(segments);
        match written {
            Ok(()) => match self.lost.swap(0, Ordering::Relaxed) {
                0 => {}
                lost => tracing::warn!(lost, "resumed writing to the audit log; some records were lost"),
            },
            Err(error) => {
                LOST.inc();
                if self.lost.fetch_add(1, Ordering::Relaxed) == 0 {
                    tracing::warn!(dir = %self.dir.display(), %error, "could not write to the audit log");
                }
            }
        }
    }

    async fn read(&self, query: ReadAudit) -> Result<Vec<AuditRecord>> {
        let permit = self.reader.clone().acquire_owned().await;
        let dir = self.dir.clone();
        let reading = shoal_node_spawn::spawn_blocking(move || {
            let _permit = permit;
            let mut records = newest(&dir, CHANGES, &query)?;
            records.extend(newest(&dir, ACCESS, &query)?);
            records.sort_by_key(|record| record.time);
            Ok::<_, io::Error>(records.split_off(records.len().saturating_sub(query.limit)))
        });
        let records = reading.await.map_err(Error::internal)?;
        records.map_err(|error| Error::internal(error).context("could not read the audit log"))
    }
}
