//! Fetches the image of a task's successor while the task runs, and reports the result in its status.

use crate::runner::{Shared, Wanted};
use parking_lot::Mutex;
use shoal_raft_objects::TaskStatus;
use shoal_raft_objects::task::Fetched;
use tokio::sync::watch;

/// Takes no permit: a registry that stalls must not keep tasks from starting or stopping.
pub(crate) async fn run(
    shared: &Shared,
    mut wanted: watch::Receiver<Wanted>,
    status: &Mutex<TaskStatus>,
) -> ! {
    let mut answered = None;
    loop {
        let ordered = wanted.wait_for(|now| now.task.next != answered);
        let Ok(task) = ordered.await.map(|now| now.task.clone()) else {
            std::future::pending::<!>().await
        };
        answered = None;
        let Some(next) = &task.next else { continue };
        // Scaling changes only the version, and must not restart a download.
        let same_order = |now: &Wanted| {
            let order = now.task.next.clone();
            order.filter(|order| order.spec == next.spec && order.image == next.image)
        };
        let result = tokio::select! {
            result = shared.executor.prefetch(next) => result,
            _ = wanted.wait_for(|now| same_order(now).is_none()) => continue,
        };
        answered = same_order(&wanted.borrow());
        if let Some(order) = &answered {
            let mut status = status.lock();
            status.fetched = Some(Box::new(Fetched {
                version: order.meta.version,
                error: result.err().map(|error| error.to_string()),
            }));
            // As in `Task::mark_changed`.
            status.timestamp.0 = status.timestamp.0.wrapping_add(1);
            shared.reporter.report(&task.id, &status);
        }
    }
}
