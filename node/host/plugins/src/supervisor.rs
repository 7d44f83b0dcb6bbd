//! Keeps an enabled plugin running: one task, which restarts it with a growing delay.

use crate::failures::Failures;
use crate::metrics;
use crate::process::{self, Runner, Running};
use shoal_node_core_plugin::restart;
use shoal_node_drivers_plugins::Plugin;
use shoal_node_drivers_shim::Shim;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The default wait for a new process's socket.
pub const START_TIMEOUT: Duration = Duration::from_secs(15);
/// The wait for an enabled plugin's socket before its process is replaced. Some take minutes after a boot.
const LISTEN_TIMEOUT: Duration = Duration::from_secs(300);

/// Dropping it leaves the task and the plugin running.
pub struct Supervisor {
    pub(crate) failures: Failures,
    stop: CancellationToken,
    task: JoinHandle<()>,
    /// The process, also before it listens. Locked during a start.
    current: Arc<Mutex<Option<Shim>>>,
}

impl Supervisor {
    /// Watches `running`, or starts a process if there is none. Returns after the first attempt, successful or not, or
    /// after `START_TIMEOUT`.
    pub async fn start(runner: Runner, running: Option<Running>) -> Supervisor {
        let (attempted, mut attempts) = watch::channel(());
        let current = Arc::new(Mutex::new(None));
        let stop = CancellationToken::new();
        let failures = Failures::default();
        let task = shoal_node_spawn::spawn(supervise(
            runner,
            running,
            current.clone(),
            attempted,
            failures.clone(),
            stop.clone(),
        ));
        let _ = tokio::time::timeout(START_TIMEOUT, attempts.changed()).await;
        Supervisor {
            failures,
            stop,
            task,
            current,
        }
    }

    /// Waits for a start that is under way, so that any later process gets its mounts after this call.
    pub async fn shim(&self) -> Option<Shim> {
        self.current.lock().await.clone()
    }

    /// Stops the process and removes its runtime files and mounts.
    pub async fn stop(self) {
        self.stop.cancel();
        let _ = self.task.await;
    }
}

async fn supervise(
    runner: Runner,
    mut first: Option<Running>,
    current: Arc<Mutex<Option<Shim>>>,
    attempted: watch::Sender<()>,
    failures: Failures,
    stop: CancellationToken,
) {
    let (plugin, mut delay) = (&runner.record.name, Duration::ZERO);
    loop {
        let mut shim = current.lock().await;
        // A start is never cancelled halfway, which could leave a process without an owner.
        let started = match first.take() {
            Some(running) => Ok(running),
            None => runner.start().await,
        };
        *shim = started.as_ref().ok().map(|running| running.shim.clone());
        drop(shim);
        let mut ran = Duration::ZERO;
        match started {
            Ok(mut running) => {
                let served = stop
                    .run_until_cancelled(serve(&runner, &mut running, &attempted, &failures))
                    .await;
                ran = served.unwrap_or_default();
                process::stop(&running.shim).await;
            }
            Err(error) => {
                tracing::error!(plugin, %error, "could not start a plugin");
                failures.record(error);
            }
        }
        *current.lock().await = None;
        attempted.send_replace(());
        delay = restart::delay(delay, ran);
        if stop
            .run_until_cancelled(tokio::time::sleep(delay))
            .await
            .is_none()
        {
            return runner.clean_up().await;
        }
    }
}

/// Returns for how long the process has listened, once it has exited or failed to listen.
async fn serve(
    runner: &Runner,
    running: &mut Running,
    attempted: &watch::Sender<()>,
    failures: &Failures,
) -> Duration {
    let plugin = &runner.record.name;
    if let Err(error) = runner.wait_until_listening(running, LISTEN_TIMEOUT).await {
        tracing::error!(plugin, %error, "could not start a plugin");
        failures.record(error);
        return Duration::ZERO;
    }
    let since = Instant::now();
    failures.record_listening();
    runner.config.registry.publish(runner.published(true));
    metrics::start(&Plugin::from_managed(runner.published(true))).await;
    attempted.send_replace(());
    let exit = running.shim.exited().await;
    tracing::warn!(plugin, code = exit.code, "plugin exited; restarting it");
    failures.record(format!("exited with code {}", exit.code));
    since.elapsed()
}
