//! Reports to systemd's watchdog (`WatchdogSec`), which restarts a daemon that hangs. The watchdog starts once the daemon is ready.

use crate::systemd_notify;
use shoal_node_engine::Engine;
use std::time::Duration;

/// A busy or swapping host may delay all reports of a period but one.
const REPORTS_PER_TIMEOUT: u32 = 12;

/// Each report needs the runtime's timer, a worker, a blocking thread and the locks that most requests take. It needs neither the
/// disk nor the cluster, which a restart would not repair.
pub async fn keep_alive(engine: Engine) {
    let Some(timeout) = timeout() else { return };
    loop {
        tokio::time::sleep(timeout / REPORTS_PER_TIMEOUT).await;
        let (containers, networks) = (engine.containers.clone(), engine.overlays.clone());
        let take_locks = move || (containers.task_run_dirs(), networks.0.changes());
        if shoal_node_spawn::spawn_blocking(take_locks).await.is_ok() {
            systemd_notify::notify(systemd_notify::ALIVE);
        }
    }
}

/// `WATCHDOG_PID` is not compared: systemd itself discards the reports of other processes than the unit's main one.
fn timeout() -> Option<Duration> {
    let micros = std::env::var("WATCHDOG_USEC").ok()?.parse().ok()?;
    (micros > 0).then(|| Duration::from_micros(micros))
}
