//! The owner's side: sends a point at each interval.

use crate::health::{self, DiskProbe};
use crate::worker::{RETRY_MAX, RETRY_MIN, Worker};
use crate::{leases, problem, send};
use shoal_api_types::swarm::StandbyProblemKind as Kind;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// Failures that are normal while orders spread, a task starts or a replica moves are reported only after this time.
const TRANSIENT_TIMEOUT: Duration = Duration::from_secs(10);
/// Bounds on the longest pause after a failure that may have read all data.
const COSTLY_RETRY_MIN: Duration = Duration::from_secs(10);
const COSTLY_RETRY_MAX: Duration = Duration::from_secs(300);
/// However short the interval, a service runs this many times as long as it was frozen.
const RUN_PER_FREEZE: u32 = 4;
const WRITERS_INTERVAL: Duration = Duration::from_secs(1);

pub async fn run(worker: &Worker) {
    let renewing = async {
        if worker.can_send() {
            leases::keep_renewing(worker).await;
        }
    };
    let copying = async {
        let mut disk = DiskProbe::new(worker.node.config.volumes.directory());
        // Before any report, which would otherwise lift the fence of a dead disk.
        health::check(worker, &mut disk).await;
        tokio::join!(keep_copying(worker), health::watch(worker, disk));
    };
    tokio::join!(renewing, copying);
}

async fn keep_copying(worker: &Worker) {
    // Before any report, which would otherwise claim that there are none.
    find_plain_writers(worker);
    if !worker.node.config.cluster_access {
        worker.set_problem(Some(problem::no_access("replica's node")));
    } else if worker.order().peer.as_str().is_empty() {
        worker.set_problem(None);
    } else {
        // A report before the first round's outcome would clear a problem that a restart has not solved.
        // But a first copy may take hours.
        let report = async {
            sleep(2 * TRANSIENT_TIMEOUT).await;
            worker.update(|_| {});
        };
        tokio::join!(send_points(worker), watch_plain_writers(worker), report);
    }
}

async fn send_points(worker: &Worker) {
    let mut orders = worker.order.subscribe();
    let mut mirrors = worker.mirrors.lock().await;
    let mut is_first = true;
    let mut failing_since = None;
    loop {
        let first_permit = if is_first {
            Some(worker.node.first_rounds.acquire().await)
        } else {
            None
        };
        let permit = worker.node.rounds.acquire().await;
        let (began, settings) = (Instant::now(), worker.order().settings);
        let result = send::round(worker, &mut mirrors, &[]).await;
        drop((permit, first_permit));
        let due = match result {
            Ok(point) => {
                (is_first, failing_since) = (false, None);
                worker.set_problem(None);
                (began + settings.interval).max(Instant::now() + point.frozen * RUN_PER_FREEZE)
            }
            Err(mut problem) => {
                tracing::debug!(error = problem.message, "could not send a point");
                let (kind, failing) = (problem.kind, failing_since.get_or_insert(began).elapsed());
                if kind == Kind::Failed {
                    // The hashes may no longer describe the copy.
                    mirrors.clear();
                }
                if kind == Kind::SourceBehind {
                    // Only `health` makes tasks wait: this problem would outlast a restore by a whole first copy.
                    problem.kind = Kind::Failed;
                }
                if failing >= TRANSIENT_TIMEOUT
                    || !matches!(kind, Kind::Unreachable | Kind::SourceMissing | Kind::Failed)
                {
                    worker.set_problem(Some(problem));
                }
                Instant::now() + retry_pause(kind, failing, settings.interval)
            }
        };
        tokio::select! {
            () = sleep_until(due) => {}
            _ = orders.wait_for(|order| order.settings != settings) => {}
        }
    }
}

/// The pause grows with the time for which rounds have been failing.
fn retry_pause(kind: Kind, failing: Duration, interval: Duration) -> Duration {
    let costly = interval.clamp(COSTLY_RETRY_MIN, COSTLY_RETRY_MAX);
    match kind {
        Kind::FreezeTimeout => costly,
        Kind::Unreachable | Kind::SourceMissing | Kind::SourceBehind => failing.clamp(RETRY_MIN, RETRY_MAX),
        _ => failing.clamp(RETRY_MIN, costly),
    }
}

/// A container that is no task has no lease, and so rules out an automatic promotion.
async fn watch_plain_writers(worker: &Worker) {
    let mut orders = worker.order.subscribe();
    while orders
        .wait_for(|order| order.settings.max_loss.is_some())
        .await
        .is_ok()
    {
        find_plain_writers(worker);
        sleep(WRITERS_INTERVAL).await;
    }
}

fn find_plain_writers(worker: &Worker) {
    let writers = worker.node.config.containers.writers(&worker.order().volumes);
    let names: Vec<_> = writers
        .into_iter()
        .filter_map(|(name, is_task)| (!is_task).then_some(name))
        .collect();
    if worker.has_progress() || !names.is_empty() {
        worker.update(|progress| progress.plain_writers = names);
    }
}
