//! The last table on disk, sealed on a locked manager like the node's own key. Updates never wait for it.

use crate::process::{blocking, create_private};
use shoal_node_agent::{IngressLink, IngressTable};
use shoal_node_drivers_certs::{Files, UnlockKey, erase};
use shoal_raft_objects::codec;
use shoal_raft_objects::ingress_entry::IngressEntry;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The shortest time between two writes, and the longest until a new unlock key applies.
const INTERVAL: Duration = Duration::from_secs(1);
const FILE_BYTES_MAX: u64 = 256 << 20;
/// Certificates are large and rarely change, so they have their own file.
const CERTIFICATES: &str = "certificates";
const FILES: [&str; 2] = [CERTIFICATES, "routes"];

#[derive(Clone)]
pub struct Saved {
    dir: PathBuf,
    files: Files,
}

type Written = (IngressTable, Option<UnlockKey>);

impl Saved {
    pub fn new(dir: PathBuf, files: Files) -> Self {
        Self { dir, files }
    }

    /// Empty if there is none, or if it is unreadable.
    pub async fn load(&self) -> IngressTable {
        let this = self.clone();
        blocking(move || this.read()).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "could not read the saved ingress routes; waiting for a manager");
            IngressTable::default()
        })
    }

    /// Saves the managers' tables until the agent stops, including the last one.
    pub async fn follow(&self, link: &IngressLink) {
        let (mut tables, mut written, mut failed) = (link.table.clone(), None, false);
        loop {
            let is_last = link.stop.is_cancelled();
            let table = tables.borrow_and_update().clone();
            let is_on = table.as_ref().is_some_and(|table| !table.is_empty());
            if let Some(table) = table {
                let (this, before) = (self.clone(), written.take());
                match blocking(move || this.write(table, before)).await {
                    Ok(now) => written = Some(now),
                    Err(error) if !failed => {
                        tracing::warn!(%error, "could not save the ingress routes; retrying")
                    }
                    Err(_) => {}
                }
                failed = written.is_none();
            }
            if is_last {
                return;
            }
            tokio::select! {
                () = link.stop.cancelled() => {}
                () = tokio::time::sleep(INTERVAL), if is_on || failed => {}
                Ok(()) = tables.changed(), if !is_on => {}
            }
        }
    }

    fn read(&self) -> io::Result<IngressTable> {
        let mut entries = Vec::new();
        for name in FILES {
            let read = self.files.read_protected(&self.dir.join(name), FILE_BYTES_MAX);
            if let Some(bytes) = read.map_err(io::Error::other)? {
                // The decoder's own text could quote a key.
                let damaged = |_| io::Error::other(format!("{} is damaged", self.dir.join(name).display()));
                entries.extend(codec::decode::<Vec<IngressEntry>>(&bytes).map_err(damaged)?);
            }
        }
        Ok(Arc::new(
            entries
                .into_iter()
                .map(|entry| (entry.key(), Arc::new(entry)))
                .collect(),
        ))
    }

    fn write(&self, table: IngressTable, before: Option<Written>) -> io::Result<Written> {
        let key = self.files.current_lock().map(|lock| lock.unlock_key);
        let before = before.filter(|(_, old_key)| *old_key == key);
        for name in FILES {
            if before
                .as_ref()
                .is_some_and(|(old, _)| part(old, name).eq(part(&table, name)))
            {
                continue;
            }
            let entries: Vec<&IngressEntry> = part(&table, name).map(|entry| &**entry).collect();
            let path = self.dir.join(name);
            if entries.is_empty() {
                erase(&path).map_err(io::Error::other)?;
                continue;
            }
            create_private(&self.dir)?;
            let bytes = codec::encode(&entries).map_err(io::Error::other)?;
            self.files
                .write_protected(&path, &bytes)
                .map_err(io::Error::other)?;
        }
        Ok((table, key))
    }
}

fn part<'t>(table: &'t IngressTable, file: &str) -> impl Iterator<Item = &'t Arc<IngressEntry>> {
    table
        .values()
        .filter(move |entry| matches!(***entry, IngressEntry::Certificate(_)) == (file == CERTIFICATES))
}
