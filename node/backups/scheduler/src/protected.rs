//! Tells each node which data of its plain containers has backups, so that it can report their end without its swarm.

use crate::Scheduler;
use futures_util::{StreamExt, stream};
use shoal_api_backend::{Engines, Result};
use shoal_api_types::backup::{Job, Operation, Repository, Subject};
use shoal_node_core_backup::protected;
use shoal_raft_objects::BackupSource;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// Well within the time for a node's report.
const MOUNTS_TIMEOUT: Duration = Duration::from_secs(1);
const REQUESTS_MAX: usize = 64;

impl Scheduler {
    /// Sends only changes. The next call repeats what a node has missed, also one of `silent`.
    pub(crate) async fn announce_protected(&self, silent: &BTreeSet<String>) -> Result<()> {
        let mut announced = self.announced.lock().await;
        let (sources, mut former) = (self.stored_sources().await?, std::mem::take(&mut *announced));
        let mut requests = Vec::new();
        for node in self.nodes() {
            let (names, id) = (protected::names(&sources, &node.id), node.id);
            if former.remove(&id).as_ref() == Some(&names) {
                announced.insert(id, names);
            } else if !silent.contains(&id) && self.has_versions(&id) && !self.has_hung_disk(&id) {
                requests.push(self.announce(id, names));
            }
        }
        let sent: Vec<_> = stream::iter(requests)
            .buffer_unordered(REQUESTS_MAX)
            .collect()
            .await;
        announced.extend(sent.into_iter().flatten());
        Ok(())
    }

    async fn announce(&self, node_id: String, names: Vec<String>) -> Option<(String, Vec<String>)> {
        let job = Job {
            repository: Repository::default(),
            operation: Operation::Protected {
                node_id: node_id.clone(),
                names: names.clone(),
            },
        };
        timeout(REQUEST_TIMEOUT, self.jobs.run_on(&node_id, job))
            .await
            .ok()?
            .ok()?;
        Some((node_id, names))
    }

    /// The part of this node's `data` whose backed-up folders show other files, each with the mount point that has changed.
    pub async fn changed_mounts<'a>(&self, data: &'a [Subject]) -> Vec<(&'a Subject, String)> {
        let (record, (own, _)) = (self.jobs.protected(), self.swarm.known_nodes());
        let (mut found, deadline) = (Vec::new(), Instant::now() + MOUNTS_TIMEOUT);
        for data in data {
            for path in &data.folders {
                if record.get(path) == Some(&own.id)
                    && let Ok(Some(point)) = timeout_at(deadline, self.jobs.changed_mount(path)).await
                {
                    found.push((data, point));
                    break;
                }
            }
        }
        found
    }

    /// The mount points of this node's dead disks that have containers' host folders.
    pub async fn failed_disks(&self) -> Vec<String> {
        self.jobs.failed_disks().await
    }

    /// The part of this node's `data` whose backups have ended because it joined or left a swarm.
    pub fn ended<'a>(&self, data: &'a [Subject]) -> Vec<&'a Subject> {
        // A locked or starting node does not know its id.
        let Some(known) = self.swarm.known::<BackupSource>() else {
            return Vec::new();
        };
        let sources: Vec<_> = known.iter().map(|record| record.source.clone()).collect();
        let (record, (own, _)) = (self.jobs.protected(), self.swarm.known_nodes());
        data.iter()
            .filter(|data| protected::has_ended(&record, &own.id, &sources, data))
            .collect()
    }
}
