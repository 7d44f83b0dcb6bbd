//! Follows a deploy through repeated observations. [`Progress`] judges each one; this adds the limits on time and crashes.

use crate::replicas::update_state;
use crate::revision;
use crate::stack::dependencies;
use shoal_api_types::Timestamp;
use shoal_api_types::labels::has_http_routes;
use shoal_api_types::swarm::{
    DependencyState, ReplicaCode, RolloutState, Service, ServiceExplanation, ServiceSpec, Task,
};
use shoal_node_core_cluster::status::text::{self, Cause};
use shoal_node_core_cluster::status::{Progress, Replica, has_attempt_limit, is_blocked};
use shoal_node_core_host::task::{http_probe, shared_network, start, traefik};
use shoal_node_core_schedule::cron;
use shoal_node_core_schedule::depends::{self, Condition};
use shoal_raft_objects::{self as stored, NodeId, TaskId, TaskState};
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
/// An update that has had no task under way for this long may wait for something that only the managers know.
const IDLE_TIME: Duration = Duration::from_secs(2);
const SUPERSEDED: &str = "another command replaced this deploy's version";
const STOPPED: &str = "was stopped";
const REMOVED: &str = "was removed";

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
    /// Why its visitors may not be served, although it runs.
    pub doubt: Option<String>,
    /// This deploy wrote the spec, so a rollback is a failure.
    written: bool,
    /// The deploy's label on the spec, if another one counts as a failure.
    revision: Option<String>,
    /// The reason for each task that failed during the deploy, oldest first. None for an earlier failure.
    failures: Option<Vec<(TaskId, Option<String>)>>,
    /// The ids of the running tasks, and since when they are the same.
    running: (BTreeSet<TaskId>, Duration),
    /// Tasks that ended before their crashes began to count.
    excused: Option<BTreeSet<TaskId>>,
    crashed: BTreeMap<(u64, Option<NodeId>), BTreeSet<TaskId>>,
    /// Tasks that had ended at the first observation.
    earlier: Option<BTreeSet<TaskId>>,
    pending_since: Option<Duration>,
    failing_since: Option<Duration>,
    idle_since: Option<Duration>,
    waiting_since: Option<Duration>,
    settled_since: Option<Duration>,
    is_stalled: bool,
}

/// The label by which a spec names the deploy that wrote it.
pub fn deploy_label(spec: &ServiceSpec) -> Option<String> {
    spec.labels.get(revision::LABEL).cloned()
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
    let is_busy =
        |one: &Watched| matches!(one.state, State::Starting | State::Crashing) && one.failing_since.is_none();
    let any_is_busy = watched.iter().any(is_busy);
    for one in watched.iter_mut().filter(|one| !one.state.is_failure()) {
        let (state, text) = match seen
            .services
            .iter()
            .find(|service| service.spec.name.eq_ignore_ascii_case(&one.name))
        {
            Some(service) if service.stopped => (State::Failed, STOPPED.into()),
            Some(service) if one.is_superseded(service) => (State::Failed, SUPERSEDED.into()),
            Some(service) => {
                let verdict =
                    held(service, seen, &failed).unwrap_or_else(|| one.judge(service, seen, excuse));
                one.limit_wait(service, verdict, any_is_busy, seen.elapsed)
            }
            None => (State::Failed, REMOVED.into()),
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
            doubt: None,
            written,
            revision: None,
            failures: None,
            running: Default::default(),
            excused: None,
            crashed: BTreeMap::new(),
            earlier: None,
            pending_since: None,
            failing_since: None,
            idle_since: None,
            waiting_since: None,
            settled_since: None,
            is_stalled: false,
        }
    }

    /// Fails if the service gets a spec whose [label](deploy_label) is another deploy's.
    pub fn of_deploy(name: &str, label: Option<String>, written: bool) -> Watched {
        Watched {
            revision: label,
            ..Watched::new(name, written)
        }
    }

    /// Whether another command has removed, stopped or replaced it. A return must not undo that.
    pub fn is_overruled(&self) -> bool {
        self.state == State::Failed && [SUPERSEDED, STOPPED, REMOVED].contains(&self.text.as_str())
    }

    pub fn is_written(&self) -> bool {
        self.written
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

    fn note_failures(&mut self, service: &Service, replicas: &Progress) {
        let is_first = self.failures.is_none();
        let failures = self.failures.get_or_insert_default();
        for task in &replicas.ended {
            if failures.iter().all(|(id, _)| *id != task.id) {
                let is_earlier = is_first && (!self.written || predates(task, service));
                failures.push((task.id.clone(), (!is_earlier).then(|| why_ended(task).into())));
            }
        }
    }

    pub fn needs_explanation(&self, service: &Service) -> bool {
        service.spec.name == self.name
            && !self.state.is_final()
            && (self.is_stalled || !dependencies(&service.spec).is_empty())
    }

    /// A dependency that is not watched may keep crashing, and nothing else would end the wait for it.
    fn limit_wait(
        &mut self,
        service: &Service,
        (state, text): (State, String),
        any_is_busy: bool,
        now: Duration,
    ) -> (State, String) {
        let waited = lasted(
            &mut self.waiting_since,
            state == State::Waiting && !any_is_busy,
            now,
        );
        let limit = start::progress_deadline(&service.spec.labels, &service.spec.task_template);
        match limit.is_ok_and(|limit| !limit.is_zero() && waited >= limit) {
            true => (
                State::Failed,
                format!(
                    "still {text} at its progress deadline; to deploy without that, remove it from depends_on"
                ),
            ),
            false => (state, text),
        }
    }

    fn judge(&mut self, service: &Service, seen: &Observation, excuse: bool) -> (State, String) {
        if let Some(schedule) = service.spec.labels.get(cron::LABEL) {
            return (State::Ready, format!("scheduled: {schedule}"));
        }
        if crate::first_run::is_finished(&service.spec) {
            return (State::Ready, "has run once".into());
        }
        let replicas = Progress::of_listing(service, &seen.tasks);
        let rollout = &replicas.rollout;
        // The update of an interrupted deploy may still fail.
        self.written |= rollout.state == RolloutState::Updating;
        match rollout.state {
            RolloutState::Paused | RolloutState::RollbackPaused => {
                return (State::Failed, rollout.reason.clone());
            }
            RolloutState::RollingBack if self.written => return (State::Crashing, "rolling back".into()),
            _ if rollout.rolled_back && self.written => {
                let status = service.update_status.as_ref();
                let cause = status.map_or("", |status| text::rollback_cause(&status.message));
                return (State::Failed, format!("the update was rolled back{cause}"));
            }
            _ => {}
        }
        let updating = matches!(rollout.state, RolloutState::Updating | RolloutState::RollingBack);
        let is_done = matches!(rollout.state, RolloutState::Converged | RolloutState::Exited);
        let (done, wanted) = (rollout.running + rollout.completed, rollout.wanted);
        self.note_failures(service, &replicas);
        let crashes = self.count_crashes(&replicas, excuse);
        let stable = self.is_stable(service, &replicas, seen);
        let settled_for = lasted(&mut self.settled_since, is_done && stable, seen.elapsed);
        let awaits_traefik = self.written
            && rollout.running > 0
            && traefik::polls(&service.spec.labels)
            && settled_for < traefik::REFRESH_TIME;
        let starting = || replicas.starting.iter();
        let unreachable = starting().find(|replica| replica.code == ReplicaCode::PortUnreachable);
        let overdue = self
            .never_healthy(&replicas)
            .or(unreachable.map(|replica| replica.task.status.err.clone()));
        let mut errors = replicas.running.iter().map(|task| &task.status.err);
        // Visitors may have disproved the probe of an unchanged task long ago.
        let is_doubt = |error: &&String| {
            text::cause(error) == Cause::PortMisdirected || (self.written && http_probe::is_doubt(error))
        };
        self.doubt = errors.clone().find(is_doubt).cloned();
        // A version that this deploy or a return has written gets its verdict while it starts.
        if let Some(error) =
            errors.find(|error| !self.written && text::cause(error) == Cause::PortUnreachable)
        {
            return (State::Failed, error.clone());
        }
        let is_pending = |replica: &Replica| replica.task.status.state == TaskState::Pending;
        let unplaced = starting().find(|replica| is_pending(replica) && replica.code == ReplicaCode::Pending);
        let unplaced = unplaced.map(|replica| text::pending_details(&replica.task));
        let is_stuck = unplaced.is_some() && !updating && starting().all(is_pending);
        let pending_for = lasted(&mut self.pending_since, is_stuck, seen.elapsed);
        let is_idle = updating && done < wanted && replicas.starting.is_empty();
        self.is_stalled = lasted(&mut self.idle_since, is_idle, seen.elapsed) >= IDLE_TIME;
        let goal = if service.spec.mode.is_job() || rollout.completed > 0 {
            "completed"
        } else {
            "running"
        };
        let count = format!("{}/{wanted} {goal}", done.min(wanted));
        let last_end = replicas.ended.iter().max_by_key(|task| task.status.timestamp);
        let mut known = self.failures.iter().flatten();
        let is_earlier = known.any(|(id, why)| why.is_none() && last_end.is_some_and(|task| task.id == *id));
        match (unplaced, last_end.map(|task| why_ended(task))) {
            (_, Some(why)) if rollout.failed > 0 && !updating => (State::Failed, format!("failed: {why}")),
            _ if is_done && stable && awaits_traefik => (
                State::Starting,
                format!("{count}, waiting for Traefik's next poll"),
            ),
            _ if is_done && stable => (State::Ready, count),
            _ if is_done || (updating && done >= wanted) => (State::Starting, format!("{count}, monitoring")),
            _ if !updating && overdue.is_some() => (State::Failed, overdue.unwrap_or_default()),
            (_, Some(why)) if crashes >= CRASHES_MAX && !updating && !may_recover(service, seen.elapsed) => {
                (State::Failed, format!("keeps restarting: {why}"))
            }
            (Some(why), _) if pending_for >= PENDING_TIMEOUT => (State::Failed, why),
            (Some(why), _) => (State::Starting, format!("{count}: {why}")),
            (_, Some(why)) if !is_earlier => (State::Crashing, format!("{count}: {why}")),
            _ => match (replicas.starting.first(), blockage(service, seen)) {
                (Some(replica), _) => (
                    State::Starting,
                    format!("{count}, {}", activity(service, replica)),
                ),
                (None, Some(why)) => (State::Starting, format!("{count}: {why}")),
                (None, None) => (State::Starting, count),
            },
        }
    }

    /// The error of a task that has used up its progress deadline during this deploy. Its successors would each take as long.
    fn never_healthy(&mut self, replicas: &Progress) -> Option<String> {
        let mut ended = replicas.ended.iter();
        let earlier = self
            .earlier
            .get_or_insert_with(|| ended.clone().map(|task| task.id.clone()).collect());
        ended
            .find(|task| text::cause(&task.status.err) == Cause::NeverHealthy && !earlier.contains(&task.id))
            .map(|task| task.status.err.clone())
    }

    /// Returns the most crashes of one replica. They are remembered, because the cluster keeps few ended tasks.
    fn count_crashes(&mut self, replicas: &Progress, excuse: bool) -> usize {
        let excuse = excuse || self.excused.is_none();
        let excused = self.excused.get_or_insert_default();
        for task in &replicas.ended {
            if excuse {
                excused.insert(task.id.clone());
            } else if !excused.contains(&task.id) {
                self.crashed
                    .entry((task.slot, (task.slot == 0).then(|| task.node_id.clone())))
                    .or_default()
                    .insert(task.id.clone());
            }
        }
        self.crashed.values().map(BTreeSet::len).max().unwrap_or(0)
    }

    /// Whether the running tasks have outlived the monitor time. The client's clock is trusted only for tasks of earlier deploys.
    fn is_stable(&mut self, service: &Service, replicas: &Progress, seen: &Observation) -> bool {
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
        let is_old = |task: &stored::Task| {
            (!self.written || predates(task, service))
                && seen.now.unix_nanos() - i128::from(task.status.timestamp.0) >= monitor.as_nanos() as i128
        };
        // A new global service wants no task until the leader has looked at it.
        let undecided = self.written && service.spec.mode.global.is_some() && replicas.rollout.wanted == 0;
        seen.elapsed.saturating_sub(self.running.1) >= monitor
            || (!undecided && replicas.running.iter().all(|task| is_old(task)))
    }
}

/// Whether the task is older than the last write of the service.
fn predates(task: &stored::Task, service: &Service) -> bool {
    i128::from(task.meta.created_at.0) < service.meta.updated_at.unix_nanos()
}

/// What the managers name as the cause of a wait.
fn blockage<'a>(service: &Service, seen: &'a Observation) -> Option<&'a str> {
    let explanation = seen
        .explanations
        .iter()
        .find(|one| one.name == service.spec.name)?;
    let rollout = explanation.rollout.as_ref()?;
    is_blocked(rollout.code?).then_some(rollout.reason.as_str())
}

/// Whether to keep waiting for a service that crashes: its restart policy will end that, or a dependency may not be listening yet.
fn may_recover(service: &Service, elapsed: Duration) -> bool {
    let policy = service.spec.task_template.restart_policy.as_ref();
    let will_end = has_attempt_limit(&service.spec) && policy.is_none_or(|policy| policy.window.is_none());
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

fn activity<'a>(service: &Service, Replica { task, code, .. }: &'a Replica) -> &'a str {
    let container = task.spec.container_spec.as_ref();
    match code {
        _ if !task.status.err.is_empty() => &task.status.err,
        ReplicaCode::Queued => "waiting for its predecessor to stop",
        ReplicaCode::Starting if container.is_some_and(|container| container.healthcheck.is_some()) => {
            "starting, not healthy yet"
        }
        ReplicaCode::Starting if has_http_routes(&service.spec.labels) => {
            "starting, not ready on its HTTP port (shoal.http.port) yet"
        }
        ReplicaCode::Preparing => "preparing",
        ReplicaCode::Running => "running",
        _ => "starting",
    }
}

fn why_ended(task: &stored::Task) -> &str {
    match task.status.state {
        TaskState::Complete => "exited with status 0 (set restart: \"no\" to run it once)",
        state if task.status.err.is_empty() => state.name(),
        _ => &task.status.err,
    }
}
