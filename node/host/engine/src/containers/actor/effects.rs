//! What the machine wants done, done.

use super::{Actor, Process, probe};
use crate::error::internal;
use crate::state::attributes;
use crate::{clock, launch};
use shoal_node_core_host::lifecycle::{Action, Effect, Input};
use shoal_node_drivers_shim::Shim;

impl Actor {
    /// Performs one effect; what came of it is the machine's next input.
    pub(super) async fn perform(&mut self, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Launch => Some(Box::pin(self.launch()).await),
            Effect::Signal(signal) => {
                let shim = &self.process.as_ref()?.shim;
                let sent = match self.run.state.is_stopping() {
                    true => shim.signal_to_stop(signal).await,
                    false => shim.signal(signal).await,
                };
                if let Err(error) = sent {
                    tracing::debug!(id = %self.record.id, signal, %error, "could not signal the container's process");
                }
                None
            }
            Effect::KillAll => {
                self.kill_all().await;
                None
            }
            Effect::Freeze => {
                self.set_paused(true).await;
                None
            }
            Effect::Thaw => {
                self.set_paused(false).await;
                None
            }
            Effect::Release => {
                self.release();
                // As in Docker, plugins have normally released the endpoints when the exit becomes visible.
                if self.services.networks().has_plugin_cleanup() {
                    let (networks, record) = (self.services.networks().clone(), self.record.clone());
                    let wait = move || networks.wait_for_plugins_of(record.endpoint_request());
                    let _ = shoal_node_spawn::spawn_blocking(wait).await;
                }
                None
            }
            Effect::Persist => {
                self.persist();
                None
            }
            Effect::Emit(action) => {
                self.emit(action);
                None
            }
            Effect::Delete { volumes } => self.delete(volumes).await,
        }
    }

    async fn launch(&mut self) -> Input {
        let run = self.run.state.exits;
        self.run.state.foreground = self.waiting.has_clients();
        if let Err(error) = self.complete_network_mode() {
            tracing::warn!(id = %self.record.id, %error, "could not save the full ID of the container's network");
        }
        if let Some(health) = &mut self.run.health {
            // What was seen in the last run is still shown.
            health.health = Default::default();
        }
        let request = launch::Request {
            record: &self.record,
            dir: &self.dir,
            run_dir: &self.run_dir,
            waiting: &self.waiting,
        };
        let started = match self.services.logs.before_start(&self.record, &self.dir).await {
            Ok(()) => self.services.starter.start(request, &mut self.run).await,
            Err(error) => Err(error.into()),
        };
        match started {
            Ok(started) => {
                let at = clock::from_system(started.running.started_at);
                let pid = i32::try_from(started.running.pid).unwrap_or(0);
                self.take_process(started.shim, run, 0);
                Input::Launched { pid, at }
            }
            Err(failure) => {
                tracing::debug!(id = %self.record.id, error = %failure.error.message, "could not start container");
                // As in Docker, a failure before the process exists keeps the code of a run that failed.
                let earlier = Some(self.run.state.exit_code).filter(|code| *code != 0);
                let input = Input::LaunchFailed {
                    exit_code: failure.exit_code.or(earlier).unwrap_or(128),
                    error: failure.error.message.clone(),
                };
                self.services.logs.end(&self.record.id);
                self.waiting.disappoint();
                self.waiters.launch_failed(failure.error);
                input
            }
        }
    }

    /// From now on this process, which has run for `age_ms`, is the container's.
    pub(super) fn take_process(&mut self, shim: Shim, run: u64, age_ms: u64) {
        match crate::logging::plan(&self.record, &self.dir) {
            Ok(plan) => self.services.logs.begin(&self.record, &shim, &plan),
            Err(error) => {
                tracing::warn!(id = %self.record.id, %error, "could not start delivery and compression of the container's log")
            }
        }
        let watched = shim.clone();
        let exit = Box::pin(async move { watched.exited().await });
        let probe = probe::start(&self.services, &self.record, &mut self.run, &shim, (run, age_ms));
        self.process = Some(Process { shim, exit, probe });
        self.store_fds();
    }

    pub(super) fn drop_process(&mut self) {
        self.unwatched();
        self.process = None;
        self.services.logs.end(&self.record.id);
        self.services.execs.table.container_ended(&self.record.id);
    }

    /// The whole control group, where the first process's end does not end the others (a shared pid namespace).
    async fn kill_all(&mut self) {
        if let Some(process) = &self.process
            && process.shim.signal(9).await.is_err()
        {
            tracing::debug!(id = %self.record.id, "the container's process exited before it was killed");
        }
        let private = self.record.host.pid_mode.is_empty();
        if !private && let Ok(cgroup) = self.services.groups.of(&self.record) {
            let _ = cgroup.kill();
        }
    }

    async fn set_paused(&mut self, freeze: bool) {
        let Some(Process { shim, .. }) = &self.process else {
            return;
        };
        let (groups, record) = (&self.services.groups, &self.record);
        let mut written = Ok(());
        let directly = || {
            written = groups.of(record).and_then(|cgroup| {
                let done = if freeze { cgroup.freeze() } else { cgroup.thaw() };
                done.map_err(internal)
            });
        };
        let requested = shim.set_paused(freeze, directly).await;
        if let Err(error) = requested.map_err(internal).and(written) {
            tracing::warn!(id = %self.record.id, %error, freeze, "could not freeze or thaw the container's cgroup");
        }
    }

    pub(super) fn release(&mut self) {
        self.services.volumes().release(&self.record.mount_points());
        let endpoints = std::mem::take(&mut self.run.endpoints);
        if !endpoints.is_empty() {
            self.services.networks().release(&self.record.id, &endpoints);
            for endpoint in endpoints.iter().filter(|e| self.record.is_shown_on(&e.network)) {
                self.services
                    .events
                    .endpoint("disconnect", endpoint, &self.record.id);
            }
        }
    }

    pub(super) fn emit(&self, action: Action) {
        let mut attributes = attributes(&self.record);
        let name = match action {
            Action::Start => "start",
            Action::Kill { signal } => {
                attributes.insert("signal".into(), signal.to_string());
                "kill"
            }
            Action::Die {
                exit_code,
                ran_ms,
                restarting,
            } => {
                // Only what ran dies, and only what ran had mounted.
                self.services.volumes().told(false, &self.record.mount_points());
                attributes.insert("exitCode".into(), exit_code.to_string());
                attributes.insert("execDuration".into(), (ran_ms / 1000).to_string());
                if restarting {
                    attributes.insert("restarting".into(), "true".into());
                }
                "die"
            }
            Action::Oom => {
                crate::metrics::METRICS.out_of_memory.inc();
                "oom"
            }
            Action::Stop => "stop",
            Action::Restart => "restart",
            Action::Pause => "pause",
            Action::Unpause => "unpause",
        };
        self.services
            .events
            .publish("container", name, &self.record.id, attributes);
    }
}
