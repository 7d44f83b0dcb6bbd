//! Health checks of one run: probes in the container at their pace, one at a time, and what their results mean.

use super::{Actor, Services};
use crate::control_groups::ControlGroups;
use crate::metrics::METRICS;
use crate::state::{HealthRun, Input, Record, Run, View};
use crate::{clock, execs, ids};
use shoal_api_types::Slice;
use shoal_api_types::container::{HealthConfig, HealthcheckResult};
use shoal_api_types::exec::{ExecCreateRequest, ExecStartRequest};
use shoal_node_core_host::health::{Rules, Status};
use shoal_node_core_host::lifecycle::Phase;
use shoal_node_drivers_shim::Shim;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout_at};

const OUTPUT_BYTES_MAX: usize = 4096;
const LOG_MAX: usize = 5;
/// Docker's code for a probe that took too long.
const TIMED_OUT: i64 = -1;
const NOT_STARTED: i64 = -1;
const KILLED: i64 = 137;
/// Starting a check takes so many processes at a time.
const EXEC_PROCESSES: u64 = 2;
/// The end of a container is known this long after that of its processes.
const LAST_BREATH: Duration = Duration::from_millis(100);

impl crate::Containers {
    /// Runs the container's health check now, unless it is running. Only a success counts.
    pub fn probe_now(&self, reference: &str) {
        if let Ok(handle) = self.registry.get(reference) {
            handle.inner.extra_probe.notify_waiters();
        }
    }
}

/// The command, or nothing when there is no check.
fn command(config: &HealthConfig, shell: &[String]) -> Option<Vec<String>> {
    match config.test.first()?.as_str() {
        "NONE" => None,
        "CMD" => Some(config.test[1..].to_vec()),
        "CMD-SHELL" => {
            let mut words = if shell.is_empty() {
                vec!["/bin/sh".to_string(), "-c".into()]
            } else {
                shell.to_vec()
            };
            words.extend(config.test.get(1).cloned());
            Some(words)
        }
        _ => None,
    }
}

fn rules(config: &HealthConfig) -> Rules {
    let ms = |ns: i64, default: u64| if ns > 0 { (ns / 1_000_000) as u64 } else { default };
    let default = Rules::default();
    Rules {
        interval_ms: ms(config.interval, default.interval_ms),
        timeout_ms: ms(config.timeout, default.timeout_ms),
        start_period_ms: ms(config.start_period, default.start_period_ms),
        start_interval_ms: ms(config.start_interval, default.start_interval_ms),
        retries: u64::try_from(config.retries)
            .ok()
            .filter(|n| *n > 0)
            .unwrap_or(default.retries),
    }
}

/// Begins the probes of a process that has run for `age_ms`.
pub(super) fn start(
    services: &Arc<Services>,
    record: &Arc<Record>,
    run: &mut Run,
    shim: &Shim,
    (number, age_ms): (u64, u64),
) -> Option<tokio::task::AbortHandle> {
    let config = record.config.healthcheck.as_ref()?;
    let words = command(config, &record.config.shell)?;
    let rules = rules(config);
    if run.health.is_none() {
        run.health = Some(HealthRun::default());
    }
    let (services, record, shim) = (services.clone(), record.clone(), shim.clone());
    let task = async move {
        let begun = clock::tick();
        let age_ms = || age_ms.saturating_add(clock::tick().ms_since(begun));
        let request = Arc::new(ExecCreateRequest {
            cmd: Slice::from(words),
            attach_stdout: true,
            attach_stderr: true,
            ..ExecCreateRequest::default()
        });
        let mut due = None;
        loop {
            let Ok(handle) = services.registry().get(&record.id) else {
                return;
            };
            let health = handle
                .view()
                .health
                .as_ref()
                .map(|h| h.health)
                .unwrap_or_default();
            let wait = Duration::from_millis(health.wait_ms(age_ms(), &rules));
            let at = *due.get_or_insert_with(|| Instant::now() + wait);
            let is_extra = timeout_at(at, handle.inner.extra_probe.notified()).await.is_ok();
            due = due.filter(|_| is_extra);
            let view = handle.view();
            let before = shim.freeze_state();
            if view.phase() != Phase::Running || before.lease_expired {
                continue;
            }
            let probed_ms = age_ms();
            let view = Arc::new(View {
                shim: Some(shim.clone()),
                ..(*view).clone()
            });
            let (result, stood_still) = {
                let mut watch = handle.watch();
                let paused = async {
                    let _ = watch.wait_for(|v| v.phase() == Phase::Paused).await.map(drop);
                };
                let probing = probe(&services, &view, &shim, &request, &rules);
                tokio::pin!(probing);
                tokio::select! {
                    result = &mut probing => (result, false),
                    () = paused => (probing.await, true),
                }
            };
            drop(view);
            let lease_expired = shim.freeze_state().lease_expiries != before.lease_expiries;
            if (is_extra || stood_still || lease_expired) && result.exit_code != 0 {
                // A check that came early, or was frozen with its container, had no fair chance.
                continue;
            }
            if could_not_fork(&result) && !is_at_pids_limit(&services.groups, &record) {
                tracing::warn!(id = %record.id, error = result.output, "could not start a health check");
                continue;
            }
            if matches!(result.exit_code, KILLED | NOT_STARTED) {
                // The container may be exiting: then this task ends with it, and the check did not fail.
                tokio::time::sleep(LAST_BREATH).await;
            }
            let input = Input::Probed {
                result: Box::new(result),
                run: number,
                age_ms: probed_ms,
            };
            handle.tell(input).await;
            due = None;
        }
    };
    Some(shoal_node_spawn::spawn(task).abort_handle())
}

async fn probe(
    services: &Services,
    view: &Arc<View>,
    shim: &Shim,
    request: &Arc<ExecCreateRequest>,
    rules: &Rules,
) -> HealthcheckResult {
    let start = clock::now();
    let end = |exit_code: i64, output: String| HealthcheckResult {
        start: clock::timestamp(start),
        end: clock::timestamp(clock::now()),
        exit_code,
        output,
    };
    let id = ids::new();
    let emit = |action: &str, cmd: &[String], code: Option<i32>| {
        execs::emit(&services.events, action, &view.record, &id, cmd, code);
    };
    emit("exec_create", &request.cmd, None);
    emit("exec_start", &request.cmd, None);
    let made = services
        .execs
        .make(
            view,
            &id,
            request,
            &ExecStartRequest::default(),
            execs::ExecKind::Check,
        )
        .await;
    let mut exec = match made {
        Ok(exec) => exec,
        Err((_, e)) => {
            return end(
                NOT_STARTED,
                shoal_api_types::os_error::reword(&e.message).into_owned(),
            );
        }
    };
    let mut output = Vec::new();
    let stream = exec.stream.take();
    let run = async {
        if let Some(mut stream) = stream {
            read(&mut stream, &mut output).await;
        }
        exec.exited().await
    };
    let done = tokio::select! {
        biased;
        exit = run => Some(exit),
        () = sleep_thawed(shim, Duration::from_millis(rules.timeout_ms)) => None,
    };
    match done {
        Some(exit) => {
            emit("exec_die", &[], Some(exit.code));
            end(
                i64::from(exit.code),
                String::from_utf8_lossy(&output).into_owned(),
            )
        }
        None => {
            services.execs.kill(&view.record, &exec).await;
            emit("exec_die", &[], Some(137));
            let said = match String::from_utf8_lossy(&output) {
                said if said.is_empty() => String::new(),
                said => format!(": {said}"),
            };
            let limit = shoal_api_types::durations::format(Duration::from_millis(rules.timeout_ms));
            end(
                TIMED_OUT,
                format!("Health check exceeded timeout ({limit}){said}"),
            )
        }
    }
}

/// The check got EAGAIN for a new process.
fn could_not_fork(result: &HealthcheckResult) -> bool {
    result.exit_code == NOT_STARTED
        && result
            .output
            .to_lowercase()
            .contains("resource temporarily unavailable")
}

/// If so, the lack of processes is the container's own fault. Reads in place, since no thread may be available either.
fn is_at_pids_limit(groups: &ControlGroups, record: &Record) -> bool {
    let stats = groups.of(record).ok().and_then(|cgroup| cgroup.stats().ok());
    stats.is_some_and(|stats| {
        stats
            .pids
            .limit
            .is_some_and(|limit| stats.pids.current + EXEC_PROCESSES > limit)
    })
}

/// Sleeps until the container has run for `left`. The time in bounded freezes does not count.
async fn sleep_thawed(shim: &Shim, mut left: Duration) {
    while !left.is_zero() {
        let before = shim.freeze_state().held_for();
        tokio::time::sleep(left).await;
        shim.holds_ended().await;
        left = left.min(shim.freeze_state().held_for().saturating_sub(before));
    }
}

/// The payload of Docker's frames, the first 4 KiB of it kept.
async fn read(stream: &mut tokio::net::UnixStream, output: &mut Vec<u8>) {
    let mut head = [0u8; 8];
    let mut piece = vec![0u8; 4096];
    while stream.read_exact(&mut head).await.is_ok() {
        let mut left = u32::from_be_bytes([head[4], head[5], head[6], head[7]]) as usize;
        while left > 0 {
            let want = left.min(piece.len());
            match stream.read(&mut piece[..want]).await {
                Ok(n @ 1..) => {
                    let room = OUTPUT_BYTES_MAX.saturating_sub(output.len()).min(n);
                    output.extend_from_slice(&piece[..room]);
                    left -= n;
                }
                _ => return,
            }
        }
    }
}

impl Actor {
    /// Nobody looks at it any more: as with Docker it counts as unhealthy then, and no event says so.
    pub(super) fn unwatched(&mut self) {
        if let Some(run) = &mut self.run.health {
            run.health.status = Status::Unhealthy;
        }
    }

    /// Notes a probe's result; true when the container has just become unhealthy.
    pub(super) fn probed(&mut self, result: HealthcheckResult, number: u64, age_ms: u64) -> bool {
        if number != self.run.state.exits || !self.run.state.phase.is_live() {
            return false;
        }
        let Some(config) = &self.record.config.healthcheck else {
            return false;
        };
        let rules = rules(config);
        let Some(run) = &mut self.run.health else {
            return false;
        };
        let before = run.health.status;
        let code = if result.exit_code == 0 { 0 } else { 1 };
        METRICS.health_checks.inc();
        METRICS.health_checks_failed.inc_by(u64::from(code != 0));
        run.health = run.health.after(code, age_ms, &rules);
        let after = run.health.status;
        run.log.push_back(result);
        while run.log.len() > LOG_MAX {
            run.log.pop_front();
        }
        self.persist();
        self.publish();
        if before != after {
            let attributes = crate::state::attributes(&self.record);
            let action = format!("health_status: {}", after.as_str());
            self.services
                .events
                .publish("container", &action, &self.record.id, attributes);
        }
        before != after && after == Status::Unhealthy
    }
}
