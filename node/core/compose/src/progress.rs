//! Judges a rollout from repeated observations of its services and their up-to-date tasks.

use crate::replicas::{Replicas, has_attempt_limit, is_paused, replica_of, update_state, wanted};
use crate::revision;
use crate::stack::dependencies;
use shoal_api_types::Timestamp;
use shoal_api_types::labels::HTTP_HOST;
use shoal_api_types::swarm::{DependencyState, Service, ServiceExplanation, ServiceSpec, Task};
use shoal_node_core_host::task::{routed_port, shared_network, start};
use shoal_node_core_schedule::cron;
use shoal_node_core_schedule::depends::{self, Condition};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The default of `update_config.monitor`.
const MONITOR: Duration = Duration::from_secs(5);
/// A replica that restarts without limit has failed once it has ended this often.
const CRASHES_MAX: usize = 3;
/// For a dependency whose health is not waited for.
const WARM_UP: Duration = Duration::from_secs(60);
/// For a task without a node, outside of an update, which has its own deadline.
const PENDING_TIMEOUT: Duration = Duration::from_secs(60);
/// Services and tasks are read at different moments, so a failure counts once it has lasted this long.
const CONFIRMATION: Duration = Duration::from_millis(500);
const SUPERSEDED: &str = "another command replaced this deploy's version";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// For a dependency.
    Waiting,
    Starting,
    /// Its tasks end and are replaced.
    Crashing,
    Ready,
    Failed,
    /// A dependency has failed.
    Held,
}

impl State {
    pub fn is_final(self) -> bool {
        matches!(self, State::Ready | State::Failed | State::Held)
    }

    pub fn is_failure(self) -> bool {
        matches!(self, State::Failed | State::Held)
    }
}

#[derive(Default)]
pub struct Observation {
    /// With their `ServiceStatus`.
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
    /// Of the services that need one, see [`Watched::needs_explanation`].
    pub explanations: Vec<ServiceExplanation>,
    /// Since the first observation.
    pub elapsed: Duration,
    pub now: Timestamp,
}

pub struct Watched {
    pub name: String,
    pub state: State,
    pub text: String,
    /// This deploy wrote the spec, so a rollback is a failure.
    written: bool,
    /// The deploy's label on the spec, if another one counts as a failure.
    revision: Option<String>,
    /// The reason for each task that failed during the deploy, oldest first. None for an earlier failure.
    failures: Option<Vec<(String, Option<String>)>>,
    /// The ids of the running tasks, and since when they are the same.
    running: (BTreeSet<String>, Duration),
    /// Tasks that ended before their crashes began to count.
    excused: Option<BTreeSet<String>>,
    crashed: BTreeMap<(i64, String), BTreeSet<String>>,
    /// Tasks that had ended at the first observation.
    earlier: Option<BTreeSet<String>>,
    pending_since: Option<Duration>,
    failing_since: Option<Duration>,
}

/// Updates the state of each service. A failure is final.
pub fn observe(watched: &mut [Watched], seen: &Observation) {
    let failed: Vec<String> = watched
        .iter()
        .filter(|one| one.state.is_failure())
        .map(|one| one.name.clone())
        .collect();
    // Programs often exit until their database is up.
    let excuse = watched.iter().any(|one| {
        one.state == State::Starting
            && one.excused.as_ref().is_none_or(BTreeSet::is_empty)
            && one.crashed.is_empty()
    });
    for one in watched.iter_mut().filter(|one| !one.state.is_failure()) {
        let (state, text) = match seen
            .services
            .iter()
            .find(|service| service.spec.name.eq_ignore_ascii_case(&one.name))
        {
            Some(service) if service.stopped => (State::Failed, "was stopped".into()),
            Some(service) if one.is_superseded(service) => (State::Failed, SUPERSEDED.into()),
            Some(service) => held(service, seen, &failed).unwrap_or_else(|| one.judge(service, seen, excuse)),
            None => (State::Failed, "was removed".into()),
        };
        let lasted = lasted(&mut one.failing_since, state.is_failure(), seen.elapsed);
        match state.is_failure() && lasted < CONFIRMATION {
            true => one.state = State::Crashing,
            false => (one.state, one.text) = (state, text),
        }
    }
}

impl Watched {
    pub fn new(name: &str, written: bool) -> Watched {
        Watched {
            name: name.into(),
            state: State::Starting,
            text: "starting".into(),
            written,
            revision: None,
            failures: None,
            running: Default::default(),
            excused: None,
            crashed: BTreeMap::new(),
            earlier: None,
            pending_since: None,
            failing_since: None,
        }
    }

    /// Fails if the service gets a spec of another deploy.
    pub fn of_deploy(spec: &ServiceSpec, written: bool) -> Watched {
        Watched {
            revision: spec.labels.get(revision::LABEL).cloned(),
            ..Watched::new(&spec.name, written)
        }
    }

    /// For a service that became ready after all: a task that was cut short may have left its data incomplete.
    pub fn failed_attempts(&self) -> Option<String> {
        let reasons: Vec<&String> = self
            .failures
            .iter()
            .flatten()
            .filter_map(|(_, why)| why.as_ref())
            .collect();
        Some(match (reasons.len(), reasons.last()?) {
            (1, why) => format!("1 attempt failed: {why}"),
            (count, why) => format!("{count} attempts failed, the last: {why}"),
        })
    }

    fn is_superseded(&self, service: &Service) -> bool {
        self.revision.is_some()
            && self.revision.as_ref() != service.spec.labels.get(revision::LABEL)
            && !update_state(service).starts_with("rollback")
    }

    fn note_failures(&mut self, service: &Service, replicas: &Replicas<'_>) {
        let is_first = self.failures.is_none();
        let failures = self.failures.get_or_insert_default();
        for task in &replicas.ended {
            if failures.iter().all(|(id, _)| *id != task.id) {
                let is_earlier =
                    is_first && (!self.written || task.meta.created_at < service.meta.updated_at);
                failures.push((task.id.clone(), (!is_earlier).then(|| why_ended(task).into())));
            }
        }
    }

    pub fn needs_explanation(&self, service: &Service) -> bool {
        service.spec.name == self.name && !self.state.is_final() && !dependencies(&service.spec).is_empty()
    }

    fn judge(&mut self, service: &Service, seen: &Observation, excuse: bool) -> (State, String) {
        if let Some(schedule) = service.spec.labels.get(cron::LABEL) {
            return (State::Ready, format!("scheduled: {schedule}"));
        }
        let message = service
            .update_status
            .as_ref()
            .map_or("", |status| &status.message);
        // The update of an interrupted deploy may still fail.
        self.written |= update_state(service) == "updating";
        match update_state(service) {
            _ if is_paused(service) => return (State::Failed, message.into()),
            "rollback_completed" if self.written => {
                return (
                    State::Failed,
                    format!(
                        "the update was rolled back{}",
                        message.trim_start_matches("rollback completed")
                    ),
                );
            }
            "rollback_started" if self.written => return (State::Crashing, "rolling back".into()),
            _ => {}
        }
        let updating = matches!(update_state(service), "updating" | "rollback_started");
        let replicas = Replicas::of(service, &seen.tasks);
        self.note_failures(service, &replicas);
        let crashes = self.count_crashes(&replicas, excuse);
        let overdue = self
            .never_healthy(&replicas)
            .or_else(|| unreachable_port(&replicas));
        let stable = self.is_stable(service, &replicas, seen);
        let unplaced = replicas
            .starting
            .iter()
            .find(|task| task.status.state == "pending" && !task.status.err.is_empty());
        let pending_for = lasted(
            &mut self.pending_since,
            unplaced.is_some()
                && !updating
                && replicas
                    .starting
                    .iter()
                    .all(|task| task.status.state == "pending"),
            seen.elapsed,
        );
        let (done, wanted) = (
            (replicas.running.len() + replicas.completed) as u64,
            wanted(service),
        );
        let goal = if service.spec.mode.is_job() || replicas.completed > 0 {
            "completed"
        } else {
            "running"
        };
        let count = format!("{}/{wanted} {goal}", done.min(wanted));
        let last_end = replicas
            .ended
            .iter()
            .max_by_key(|task| task.status.timestamp)
            .map(|task| why_ended(task));
        match (unplaced, last_end) {
            (_, Some(why)) if replicas.exhausted && !updating => (State::Failed, format!("failed: {why}")),
            _ if done >= wanted && stable && !updating => (State::Ready, count),
            _ if done >= wanted => (State::Starting, format!("{count}, monitoring")),
            _ if !updating && overdue.is_some() => (State::Failed, overdue.unwrap_or_default()),
            (_, Some(why)) if crashes >= CRASHES_MAX && !updating && !may_recover(service, seen.elapsed) => {
                (State::Failed, format!("keeps restarting: {why}"))
            }
            (Some(task), _) if pending_for >= PENDING_TIMEOUT => (State::Failed, why_pending(task)),
            (Some(task), _) => (State::Starting, format!("{count}: {}", why_pending(task))),
            (_, Some(why)) => (State::Crashing, format!("{count}: {why}")),
            _ => match replicas.starting.first() {
                Some(task) => (State::Starting, format!("{count}, {}", activity(service, task))),
                None => (State::Starting, count),
            },
        }
    }

    /// The error of a task that has used up its progress deadline during this deploy. Its successors would each take as long.
    fn never_healthy(&mut self, replicas: &Replicas<'_>) -> Option<String> {
        let mut ended = replicas.ended.iter().copied();
        let earlier = self
            .earlier
            .get_or_insert_with(|| ended.clone().map(|task| task.id.clone()).collect());
        ended
            .find(|task| task.status.err.starts_with(start::NEVER_HEALTHY) && !earlier.contains(&task.id))
            .map(|task| task.status.err.clone())
    }

    /// Returns the most crashes of one replica. They are remembered, because the cluster keeps few ended tasks.
    fn count_crashes(&mut self, replicas: &Replicas<'_>, excuse: bool) -> usize {
        let excuse = excuse || self.excused.is_none();
        let excused = self.excused.get_or_insert_default();
        for task in &replicas.ended {
            if excuse {
                excused.insert(task.id.clone());
            } else if !excused.contains(&task.id) {
                self.crashed
                    .entry(replica_of(task))
                    .or_default()
                    .insert(task.id.clone());
            }
        }
        self.crashed.values().map(BTreeSet::len).max().unwrap_or(0)
    }

    /// Whether the running tasks have outlived the monitor time. The client's clock is trusted only for tasks of earlier deploys.
    fn is_stable(&mut self, service: &Service, replicas: &Replicas<'_>, seen: &Observation) -> bool {
        let nanos = service
            .spec
            .update_config
            .as_ref()
            .map(|config| config.monitor)
            .filter(|nanos| *nanos > 0);
        let monitor = nanos.map_or(MONITOR, |nanos| Duration::from_nanos(nanos.unsigned_abs()));
        let ids = replicas.running.iter().map(|task| task.id.clone()).collect();
        if self.running.0 != ids {
            self.running = (ids, seen.elapsed);
        }
        let is_old = |task: &&Task| {
            (!self.written || task.meta.created_at < service.meta.updated_at)
                && seen.now.unix_nanos() - task.status.timestamp.unix_nanos() >= monitor.as_nanos() as i128
        };
        // A new global service wants no task until the leader has looked at it.
        let undecided = self.written && service.spec.mode.global.is_some() && wanted(service) == 0;
        seen.elapsed.saturating_sub(self.running.1) >= monitor
            || (!undecided && replicas.running.iter().all(is_old))
    }
}

fn unreachable_port(replicas: &Replicas<'_>) -> Option<String> {
    let mut errors = replicas.starting.iter().map(|task| &task.status.err);
    errors
        .find(|error| error.starts_with(routed_port::UNREACHABLE))
        .cloned()
}

/// Whether to keep waiting for a service that crashes: its restart policy will end that, or a dependency may not be listening yet.
fn may_recover(service: &Service, elapsed: Duration) -> bool {
    let policy = service.spec.task_template.restart_policy.as_ref();
    let will_end = has_attempt_limit(service) && policy.is_none_or(|policy| policy.window.is_none());
    let unchecked = depends::of(&service.spec)
        .iter()
        .flatten()
        .any(|dependency| dependency.condition == Condition::Started);
    will_end || (unchecked && elapsed < WARM_UP)
}

fn held(service: &Service, seen: &Observation, failed: &[String]) -> Option<(State, String)> {
    let owner = shared_network::owner(&service.spec.task_template);
    if let Some(owner) = failed.iter().find(|name| Some(name.as_str()) == owner) {
        return Some((
            State::Held,
            format!("uses the network of {owner}, which has failed"),
        ));
    }
    let explanation = seen
        .explanations
        .iter()
        .find(|one| one.name == service.spec.name)?;
    if explanation.held.is_empty() || cron::is_scheduled(&service.spec) {
        return None;
    }
    let mut unmet = explanation
        .dependencies
        .iter()
        .filter(|dependency| dependency.state != DependencyState::Met);
    let names: Vec<&str> = unmet
        .clone()
        .map(|dependency| dependency.service.as_str())
        .collect();
    let old = if explanation.running > 0 {
        "; the old version keeps running"
    } else {
        ""
    };
    Some(
        match unmet.find(|dependency| {
            dependency.state == DependencyState::Failed || failed.contains(&dependency.service)
        }) {
            Some(cause) => (State::Held, format!("held back by {}{old}", cause.service)),
            None if names.is_empty() => (State::Waiting, explanation.held.clone()),
            None => (State::Waiting, format!("waiting for {}", names.join(", "))),
        },
    )
}

/// For how long `condition` has been true.
fn lasted(since: &mut Option<Duration>, condition: bool, now: Duration) -> Duration {
    *since = condition.then(|| since.unwrap_or(now));
    now.saturating_sub(since.unwrap_or(now))
}

/// The error is Docker's summary. The message names the nodes, and what is missing there.
fn why_pending(task: &Task) -> String {
    let details = task.status.message.strip_prefix("pending task scheduling (");
    match details.and_then(|details| details.strip_suffix(')')) {
        Some(details) if !task.status.err.contains(details) => format!("{}: {details}", task.status.err),
        _ => task.status.err.clone(),
    }
}

fn activity<'a>(service: &Service, task: &'a Task) -> &'a str {
    let check = task
        .spec
        .container_spec
        .as_ref()
        .and_then(|container| container.healthcheck.as_ref());
    match task.status.state.as_str() {
        _ if !task.status.err.is_empty() => &task.status.err,
        "ready" if task.desired_state == "ready" => "waiting for its predecessor to stop",
        "starting" if check.is_some() => "starting, not healthy yet",
        "starting" if service.spec.labels.contains_key(HTTP_HOST) => {
            "starting, not ready on its HTTP port (shoal.http.port) yet"
        }
        "preparing" => "preparing",
        "running" => "running",
        _ => "starting",
    }
}

fn why_ended(task: &Task) -> &str {
    match task.status.state.as_str() {
        "complete" => "exited with status 0 (set restart: \"no\" to run it once)",
        state if task.status.err.is_empty() => state,
        _ => &task.status.err,
    }
}
