//! Stopping containers because the host shuts down, by a running daemon or without one.

use super::stop::timeout_ms;
use super::{Containers, interruption, signal_readiness};
use crate::blocking::blocking;
use crate::error::{Result, internal, io, system};
use crate::home::Home;
use crate::state::{EXIT, Input, Record};
use futures_util::future::join_all;
use shoal_node_core_host::lifecycle::Then;
use shoal_node_drivers_cgroup::{Cgroup, Hierarchy, mounted_paths};
use shoal_node_drivers_shim::{Found, Shim};
use std::path::Path;
use std::time::Duration;
use tokio::time::timeout;

/// Replaces a stop timeout of -1, which would keep the host from shutting down. It is systemd's default for services.
const UNLIMITED_STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// A process that outlives SIGKILL for this long is stuck in the kernel.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

fn stop_timeout(record: &Record) -> Duration {
    timeout_ms(record, None).map_or(UNLIMITED_STOP_TIMEOUT, Duration::from_millis)
}

impl Containers {
    /// Whether a task's container was lost in a crash, or stopped by a shutdown of the host or the daemon.
    pub async fn was_interrupted(&self, reference: &str) -> Result<bool> {
        let handle = self.registry.get(reference)?;
        blocking(move || Ok(interruption::is_marked(handle.dir()))).await
    }

    /// The longest that [`Self::stop_for_host_shutdown`] can take.
    pub fn host_shutdown_timeout(&self) -> Duration {
        let views = self.registry.all().into_iter().map(|handle| handle.view());
        let running = views.filter(|view| view.phase().counts_as_running());
        let longest = running.map(|view| stop_timeout(&view.record)).max();
        longest.unwrap_or_default().saturating_add(KILL_TIMEOUT)
    }

    /// Stops all containers in parallel, each with its own signal and its full timeout. None counts as stopped by a user, so
    /// restart policies apply at the next start.
    pub async fn stop_for_host_shutdown(&self) {
        // Stopped containers are asked too: a start may be queued or in progress.
        let stops = self.registry.all().into_iter().map(|handle| async move {
            let record = handle.view().record.clone();
            let limit = stop_timeout(&record);
            signal_readiness::wait(&handle, record.rules().signal_to_stop()).await;
            let stop = handle.ask(|reply| Input::Stop {
                signal: None,
                timeout_ms: u64::try_from(limit.as_millis()).ok(),
                then: Then::Shutdown,
                reply,
            });
            match timeout(limit.saturating_add(KILL_TIMEOUT), stop).await {
                Ok(Ok(_)) => {}
                Ok(Err(error)) => tracing::warn!(id = handle.id(), %error, "could not stop container"),
                Err(_) => tracing::warn!(
                    id = handle.id(),
                    "could not stop container: it is still running after SIGKILL"
                ),
            }
        });
        join_all(stops).await;
    }
}

/// Stops the containers that a stopped daemon left running, through their shims. Their stored state is not changed: the next
/// daemon reads the exits that the shims record, and applies the restart policies. Fails if a daemon uses the data root.
pub async fn stop_without_daemon(data_root: &Path, exec_root: &Path) -> Result<()> {
    let home = Home::open(data_root).map_err(internal)?;
    let (containers, runs) = (&home.containers(), exec_root.join("c"));
    let entries = std::fs::read_dir(&runs).map_err(io("list", runs.display()))?;
    let stops = entries.flatten().map(|run| async move {
        let id = run.file_name().to_string_lossy().into_owned();
        let stopped = stop_by_shim(&containers.join(&id), &run.path()).await;
        stopped.inspect_err(|error| tracing::warn!(id, %error, "could not stop container"))
    });
    match join_all(stops).await.iter().filter(|stop| stop.is_err()).count() {
        0 => Ok(()),
        failed => Err(system(format!("could not stop {failed} of the containers"))),
    }
}

async fn stop_by_shim(dir: &Path, run_dir: &Path) -> Result<()> {
    let Some(record) = Record::load(dir).map_err(io("read", dir.display()))? else {
        return Ok(());
    };
    let limit = stop_timeout(&record);
    let stop = async {
        let found = Shim::adopt(run_dir, &dir.join(EXIT)).await;
        let Found::Running { shim, running, .. } = found.map_err(internal)? else {
            return Ok(());
        };
        interruption::mark(&record, dir);
        // The calls below fail if the process has just exited, which `exited` then reports.
        let cgroup = cgroup_of(running.pid, &record.id);
        let _ = shim
            .set_paused(false, || drop(cgroup.as_ref().map(Cgroup::thaw)))
            .await;
        let _ = shim.signal_to_stop(record.rules().signal_to_stop()).await;
        if timeout(limit, shim.exited()).await.is_err() {
            let _ = shim.signal(9).await;
            // In a shared PID namespace the other processes outlive the first one.
            if let Some(cgroup) = cgroup.filter(|_| !record.host.pid_mode.is_empty()) {
                let _ = cgroup.kill();
            }
            shim.exited().await;
        }
        Ok(())
    };
    let stopped = timeout(limit.saturating_add(KILL_TIMEOUT), stop).await;
    stopped.map_err(|_| system("timed out waiting for its shim".to_owned()))?
}

/// Found by the process, since the cgroup's parent depends on the settings of a daemon that is not running.
fn cgroup_of(pid: u32, id: &str) -> Option<Cgroup> {
    let lines = std::fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?;
    let mut paths = lines.lines().filter_map(|line| line.splitn(3, ':').nth(2));
    let (parent, _) = paths.find_map(|path| path.split_once(&format!("/{id}")))?;
    let hierarchy = Hierarchy::detect().ok()?;
    mounted_paths(parent).find_map(|parent| Cgroup::open(&hierarchy, parent, id).ok())
}
