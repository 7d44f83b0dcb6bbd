//! Keeps an enabled plugin running: one task, which restarts it with a growing delay.

use crate::metrics;
use crate::process::{self, Runner, Running};
use shoal_node_core_plugin::restart;
use shoal_node_drivers_plugins::Plugin;
use shoal_node_drivers_shim::Shim;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// The default wait for a new process's socket.
pub const START_TIMEOUT: Duration = Duration::from_secs(15);

/// Dropping it leaves the task and the plugin running.
pub struct Supervisor {
    stop: CancellationToken,
    task: JoinHandle<()>,
    /// The process that listens, if any. The first change reports the outcome of the first attempt.
    current: watch::Receiver<Option<Shim>>,
}

impl Supervisor {
    /// Watches `running`, or starts a process if there is none. Returns after the first attempt, successful or not.
    pub async fn start(runner: Runner, running: Option<Running>) -> Supervisor {
        let (sender, mut current) = watch::channel(None);
        let stop = CancellationToken::new();
        let task = tokio::spawn(supervise(runner, running, sender, stop.clone()));
        let _ = current.changed().await;
        Supervisor { stop, task, current }
    }

    pub fn shim(&self) -> Option<Shim> {
        self.current.borrow().clone()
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
    current: watch::Sender<Option<Shim>>,
    stop: CancellationToken,
) {
    let (plugin, mut delay) = (&runner.record.name, Duration::ZERO);
    loop {
        // A start is never cancelled halfway, which could leave a process without an owner.
        let started = match first.take() {
            Some(running) => Ok(running),
            None => runner.start().await,
        };
        let mut ran = Duration::ZERO;
        match started {
            Ok(mut running) => {
                let served = stop
                    .run_until_cancelled(serve(&runner, &mut running, &current))
                    .await;
                ran = served.unwrap_or_default();
                process::stop(&running.shim).await;
            }
            Err(error) => tracing::error!(plugin, %error, "could not start a plugin"),
        }
        current.send_replace(None);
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
async fn serve(runner: &Runner, running: &mut Running, current: &watch::Sender<Option<Shim>>) -> Duration {
    let plugin = &runner.record.name;
    if let Err(error) = runner.wait_until_listening(running, START_TIMEOUT).await {
        tracing::error!(plugin, %error, "could not start a plugin");
        return Duration::ZERO;
    }
    let since = Instant::now();
    runner.config.registry.publish(runner.published(true));
    metrics::start(&Plugin::from_managed(runner.published(true))).await;
    current.send_replace(Some(running.shim.clone()));
    let exit = running.shim.exited().await;
    tracing::warn!(plugin, code = exit.code, "plugin exited; restarting it");
    since.elapsed()
}
