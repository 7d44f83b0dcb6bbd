//! Watches the owner's data, also while nothing is copied: whether its disk works, and whether it continues its copy.

use crate::node::Node;
use crate::problem;
use crate::worker::Worker;
use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind as Kind};
use shoal_node_core_cluster::standby::rules;
use shoal_node_os::file;
use shoal_node_spawn::{BlockingTask, spawn_blocking};
use shoal_node_volumes::VolumeTable;
use shoal_raft_objects::standby::Point;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{sleep, timeout};

pub const CHECK_INTERVAL: Duration = Duration::from_secs(3);
const HUNG_AFTER: Duration = Duration::from_secs(60);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Good writes in a row that end a fault.
const RECOVERY: u32 = 3;
/// EIO, ENXIO, ENODEV, EROFS (ext4 after an error) and EUCLEAN. A full disk is not dead.
const FATAL_ERRNOS: [i32; 5] = [5, 6, 19, 30, 117];

/// Test writes in the directory of all volumes.
pub struct DiskProbe {
    path: PathBuf,
    /// Kept, so that a hung disk takes only one thread.
    pending: Option<BlockingTask<io::Result<()>>>,
    fault: Option<String>,
    successes: u32,
}

impl DiskProbe {
    pub fn new(volumes: &Path) -> Self {
        Self {
            path: volumes.join(".probe"),
            pending: None,
            fault: None,
            successes: 0,
        }
    }

    pub async fn find_fault(&mut self) -> Option<String> {
        let path = self.path.clone();
        let mut write = self
            .pending
            .take()
            .unwrap_or_else(|| spawn_blocking(move || write_probe(&path)));
        let why = match timeout(HUNG_AFTER, &mut write).await {
            Ok(Ok(Err(error))) if FATAL_ERRNOS.contains(&error.raw_os_error().unwrap_or(0)) => {
                error.to_string()
            }
            Ok(_) => {
                self.successes = self.successes.saturating_add(1);
                return self.fault.clone().filter(|_| self.successes < RECOVERY);
            }
            Err(_) => {
                self.pending = Some(write);
                "the write does not finish".to_owned()
            }
        };
        self.successes = 0;
        self.fault = Some(format!("could not write to {}: {why}", self.path.display()));
        self.fault.clone()
    }
}

/// In place, because a journal commit would flush other programs' data.
fn write_probe(path: &Path) -> io::Result<()> {
    match file::rewrite_in_place(path, b"\n".into(), b'\n') {
        Err(error) if error.kind() == ErrorKind::NotFound => file::replace(path, b"\n", 0o600),
        written => written,
    }
}

pub async fn check(worker: &Worker, disk: &mut DiskProbe) {
    let (found, restored) = match disk.find_fault().await {
        Some(fault) => return worker.set_source_problem(Some(problem::new(Kind::SourceFailed, fault))),
        None => match timeout(READ_TIMEOUT, compare_versions(worker)).await {
            Ok(Ok(found)) => found,
            // The rounds report a volume that cannot be read.
            _ => return,
        },
    };
    if found.is_some() || restored.is_some() || worker.has_progress() {
        worker.set_source_problem(found);
        worker.update(|progress| progress.restored = restored);
    }
}

pub async fn watch(worker: &Worker, mut disk: DiskProbe) {
    loop {
        tokio::select! {
            () = sleep(CHECK_INTERVAL) => {}
            () = worker.node.restored.notified() => {}
        }
        check(worker, &mut disk).await;
    }
}

/// Returns the volumes' problem, and their outline if they were restored. The next round may be a day away.
async fn compare_versions(
    worker: &Worker,
) -> shoal_api_backend::Result<(Option<StandbyProblem>, Option<Point>)> {
    // The order first: a later one may name a version that was saved after the read.
    let order = worker.order();
    let found = describe(&worker.node, order.volumes.clone()).await?;
    let problem = rules::check_versions(&order.name, &order.versions, &found.versions)
        .and_then(|()| rules::check_source(&order, None, &found.identities))
        .err()
        // A volume is briefly absent during a move or a restore.
        .filter(|problem| problem.kind != Kind::SourceMissing);
    Ok((
        problem,
        rules::is_restored(&order.versions, &found).then_some(found),
    ))
}

/// The identities and versions of those `volumes` that exist.
pub async fn describe(node: &Node, volumes: Vec<String>) -> shoal_api_backend::Result<Point> {
    let read = move |table: &VolumeTable| {
        let versions = table.versions(&volumes)?;
        let identities = versions
            .keys()
            .filter_map(|name| Some((name.clone(), table.identity(name).ok()?)))
            .collect();
        Ok(Point {
            identities,
            versions,
            ..Point::default()
        })
    };
    node.on_disk(read).await
}
