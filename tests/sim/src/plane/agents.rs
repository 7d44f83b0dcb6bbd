//! A node that runs no containers but behaves as if it did.
//!
//! What a task does is said by its image: `web` runs until it is stopped, `broken` cannot be prepared, `crash` fails
//! as soon as it runs, `crash:SECONDS` fails after so long, `once` (and `once:SECONDS`) ends well after so long,
//! `flaky` fails by chance, `slow` takes ten seconds to prepare, `unhealthy` starts and never runs, `lingering` takes
//! three seconds to stop, `unstartable` is prepared but cannot be started, `only-n1` crashes on other nodes.
//! Each node takes ten seconds to download `large`, and none can download `missing`. `unready:SECONDS` is `unhealthy` until its node
//! gives up after so long. A suffix, as in `once:2-v7`, only makes another image.

use crate::plane::dice::Dice;
use crate::plane::disk::{Disk, mounts};
use shoal_node_core_cluster::assignments::Change;
use shoal_node_core_cluster::lease;
use shoal_node_core_host::task::start::NEVER_HEALTHY;
use shoal_raft_objects::task::{ContainerStatus, Fetched};
use shoal_raft_objects::{NodeId, Task, TaskId, TaskState, TaskStatus, Time, image_of};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

#[derive(Clone, Debug)]
pub struct Agent {
    pub id: NodeId,
    /// Without one, volumes are not modelled.
    pub disk: Option<Disk>,
    /// The speed of its boot clock.
    pub clock_rate: f64,
    /// When each download that has begun is complete.
    pub downloads: BTreeMap<String, Time>,
    held: BTreeMap<TaskId, Held>,
    /// Reports that no manager has taken yet: the newest of each task.
    unsent: BTreeMap<TaskId, TaskStatus>,
}

#[derive(Clone, Debug)]
struct Held {
    task: Arc<Task>,
    state: TaskState,
    next_at: Time,
    /// Still in the set that the managers sent.
    listed: bool,
    /// Its container is gone.
    lost: bool,
    /// Was told to stop and takes its time.
    stopping: bool,
    container: Option<ContainerStatus>,
    /// It was rejected because a volume is missing.
    lacks_volume: bool,
    /// When its lease ends.
    expiry: Option<Time>,
    is_expired: bool,
    is_frozen: bool,
    /// The order to fetch ahead, until it is answered.
    order: Option<Arc<Task>>,
    fetched: Option<Box<Fetched>>,
}

impl Held {
    fn must_stop(&self) -> bool {
        self.task.desired > TaskState::Complete || !self.listed
    }

    /// What it is to do has changed: a stop comes at once, a start to what has waited for it.
    fn wake(&mut self, now: Time) {
        if self.next_at == Time(i64::MAX) || (self.must_stop() && !self.stopping) {
            self.next_at = now;
        }
    }
}

impl Agent {
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            disk: None,
            clock_rate: 1.0,
            downloads: BTreeMap::new(),
            held: BTreeMap::new(),
            unsent: BTreeMap::new(),
        }
    }

    /// Carries out assignments. In a complete set, what is not listed is to be stopped.
    pub fn take(&mut self, complete: bool, changes: &[Change], now: Time) {
        if complete {
            for held in self.held.values_mut() {
                held.listed = false;
            }
        }
        for change in changes {
            match change {
                Change::Task(task) => {
                    // The managers know of a container that is not here: the host died with it.
                    let state = task.status.state;
                    let fresh = Held {
                        task: task.clone(),
                        state,
                        lost: has_container(state),
                        next_at: now,
                        listed: true,
                        stopping: false,
                        container: task.status.container.clone().filter(|_| self.disk.is_some()),
                        lacks_volume: false,
                        expiry: None,
                        is_expired: false,
                        is_frozen: false,
                        order: None,
                        fetched: None,
                    };
                    let held = self.held.entry(task.id.clone()).or_insert(fresh);
                    held.listed = true;
                    held.order.clone_from(&task.next);
                    if task.desired > held.task.desired {
                        held.task = task.clone();
                        held.wake(now);
                    }
                }
                Change::RemoveTask(id) => {
                    if let Some(held) = self.held.get_mut(id) {
                        held.listed = false;
                    }
                }
                _ => {}
            }
        }
        for held in self.held.values_mut().filter(|held| !held.listed) {
            held.wake(now);
        }
        self.held
            .retain(|_, held| held.listed || has_container(held.state));
    }

    pub fn renew_leases(&mut self, state: &State, now: Time) {
        for (id, held) in &mut self.held {
            if let Some(length) = held.task.lease.filter(|_| lease::may_renew(state, &self.id, id)) {
                held.expiry = held.expiry.max(Some(now.after(length.div_f64(self.clock_rate))));
            }
        }
    }

    /// A standby has granted the renewal that was sent at `sent`.
    pub fn extend_lease(&mut self, task: &TaskId, sent: Time) {
        if let Some(held) = self.held.get_mut(task) {
            let end = held
                .task
                .lease
                .map(|length| sent.after(length.div_f64(self.clock_rate)));
            held.expiry = held.expiry.max(end);
        }
    }

    pub fn is_frozen(&self, task: &TaskId) -> bool {
        self.held.get(task).is_some_and(|held| held.is_frozen)
    }

    pub fn kill_users(&mut self, volume: &str, now: Time) {
        for held in self.held.values_mut().filter(|held| has_container(held.state)) {
            if mounts(&held.task).iter().any(|(name, _)| name == volume) {
                (held.lost, held.next_at) = (true, now);
            }
        }
    }

    /// Takes every task that is due one step further.
    pub fn step(&mut self, now: Time, dice: &mut Dice) {
        for (id, held) in &mut self.held {
            let has_ended = held.task.lease.is_some() && held.expiry.is_none_or(|at| at <= now);
            held.is_frozen = has_ended && held.task.lease_freezes;
            if has_ended && !held.is_frozen && has_container(held.state) {
                (held.is_expired, held.lost, held.next_at) = (true, true, now);
            }
            let mut arrival = |task: &Task| match image_of(&task.spec) {
                image if image.starts_with("large") => *self
                    .downloads
                    .entry(image.into())
                    .or_insert(now.after(Duration::from_secs(10))),
                _ => now,
            };
            if let Some(order) = held.order.take_if(|order| arrival(order) <= now) {
                held.fetched = Some(Box::new(Fetched {
                    version: order.meta.version,
                    error: (behaviour(&order).0 == "missing").then(|| "No such image".into()),
                }));
                self.unsent.insert(id.clone(), status(held, now));
            }
            while held.next_at <= now {
                let Some((mut state, after)) = next(held, dice) else {
                    held.next_at = Time(i64::MAX);
                    break;
                };
                held.next_at = now.after(after);
                if state == TaskState::Preparing && !held.stopping {
                    held.next_at = held.next_at.max(arrival(&held.task));
                }
                if state != held.state {
                    match (&mut self.disk, state) {
                        (Some(disk), TaskState::Ready) => {
                            held.lacks_volume = !disk.create(&held.task);
                            if held.lacks_volume {
                                state = TaskState::Rejected;
                            }
                        }
                        (Some(disk), TaskState::Starting) => match disk.start(&held.task) {
                            Some(container) => held.container = Some(container),
                            None => state = TaskState::Failed,
                        },
                        (None, TaskState::Running) => held.container = Some(ContainerStatus::default()),
                        _ => {}
                    }
                    held.state = state;
                    self.unsent.insert(id.clone(), status(held, now));
                }
            }
        }
        self.held
            .retain(|_, held| held.listed || has_container(held.state));
    }

    pub fn next_at(&self) -> Option<Time> {
        self.held
            .values()
            .flat_map(|held| {
                [
                    Some(held.next_at),
                    held.order
                        .as_ref()
                        .and_then(|order| self.downloads.get(image_of(&order.spec)).copied()),
                    held.expiry
                        .filter(|_| has_container(held.state) && !held.is_frozen),
                ]
            })
            .flatten()
            .filter(|at| *at < Time(i64::MAX))
            .min()
    }

    /// Reports for a manager, which takes responsibility for them.
    pub fn reports(&mut self) -> BTreeMap<TaskId, TaskStatus> {
        std::mem::take(&mut self.unsent)
    }

    /// A new session: everything is said again, since nobody knows what of it arrived.
    pub fn say_everything(&mut self, now: Time) {
        for (id, held) in &self.held {
            self.unsent.insert(id.clone(), status(held, now));
        }
    }

    pub fn crash(&mut self, service: &str, now: Time) {
        let running = self
            .held
            .values_mut()
            .filter(|held| held.state == TaskState::Running);
        for held in running.filter(|held| held.task.service.name == service) {
            held.lost = true;
            held.next_at = now;
        }
    }

    /// The host dies with everything on it.
    pub fn lose_everything(&mut self) {
        self.held.clear();
        self.unsent.clear();
    }

    /// Tasks whose container is starting or running here. After a reboot, the managers may know of others.
    pub fn started(&self) -> impl Iterator<Item = &Task> {
        let all = self.held.values();
        all.filter(|held| has_container(held.state) && !held.lost)
            .map(|held| &*held.task)
    }

    /// Tasks that have a running container here.
    pub fn running(&self) -> impl Iterator<Item = &TaskId> {
        self.held
            .iter()
            .filter(|(_, held)| held.state == TaskState::Running && !held.lost)
            .map(|(id, _)| id)
    }

    /// Tasks whose program may be writing.
    pub fn containers(&self) -> impl Iterator<Item = &Task> {
        let started = self
            .held
            .values()
            .filter(|held| has_container(held.state) && !held.lost);
        started.map(|held| &*held.task)
    }

    pub fn held(&self) -> impl Iterator<Item = (&TaskId, &Task, TaskState)> {
        self.held.iter().map(|(id, held)| (id, &*held.task, held.state))
    }
}

fn has_container(state: TaskState) -> bool {
    (TaskState::Starting..=TaskState::Running).contains(&state)
}

fn behaviour(task: &Task) -> (&str, Duration) {
    let image = image_of(&task.spec);
    let (kind, tag) = image.split_once(':').unwrap_or((image, "0"));
    let seconds = tag.split_once('-').map_or(tag, |(seconds, _)| seconds);
    (kind, Duration::from_secs(seconds.parse().unwrap_or(0)))
}

/// The next state and how long the one after it lies ahead; `None` while nothing happens by itself.
fn next(held: &mut Held, dice: &mut Dice) -> Option<(TaskState, Duration)> {
    let task = held.task.clone();
    let (kind, seconds) = behaviour(&task);
    let kind = match kind {
        "first-run" if task.job_iteration.is_some_and(|run| run > 0) => "crash",
        "first-run" => "once",
        "only-n1" if task.node_id.as_str() != "n1" => "crash",
        kind => kind,
    };
    if held.must_stop() && !held.state.is_terminal() && !held.stopping {
        held.stopping = true;
        let extra = if kind == "lingering" { 3 } else { 0 };
        return Some((held.state, Duration::from_secs(extra) + dice.millis(1, 40)));
    }
    let soon = |dice: &mut Dice| dice.millis(1, 40);
    Some(match held.state {
        state if state.is_terminal() => return None,
        _ if held.stopping => (TaskState::Shutdown, Duration::ZERO),
        _ if held.lost => (TaskState::Failed, Duration::ZERO),
        TaskState::New | TaskState::Pending | TaskState::Assigned => (TaskState::Accepted, Duration::ZERO),
        TaskState::Accepted => match kind {
            "slow" => (TaskState::Preparing, Duration::from_secs(10)),
            _ => (TaskState::Preparing, soon(dice)),
        },
        TaskState::Preparing if matches!(kind, "broken" | "missing") => (TaskState::Rejected, Duration::ZERO),
        TaskState::Preparing => (TaskState::Ready, Duration::ZERO),
        TaskState::Ready if held.task.desired < TaskState::Running => return None,
        TaskState::Ready if kind == "unstartable" => (TaskState::Failed, Duration::ZERO),
        TaskState::Ready if kind == "unready" => (TaskState::Starting, seconds),
        TaskState::Ready => (TaskState::Starting, soon(dice)),
        TaskState::Starting if kind == "unready" => (TaskState::Failed, Duration::ZERO),
        TaskState::Starting if kind == "unhealthy" => return None,
        TaskState::Starting => {
            let after = match kind {
                "crash" | "once" => seconds,
                "flaky" => dice.millis(10, 20_000),
                _ => Duration::from_secs(365 * 24 * 3600),
            };
            (TaskState::Running, after)
        }
        TaskState::Running => match kind {
            "crash" => (TaskState::Failed, Duration::ZERO),
            "once" => (TaskState::Complete, Duration::ZERO),
            "flaky" if dice.chance(30) => (TaskState::Failed, Duration::ZERO),
            "flaky" => (TaskState::Running, dice.millis(10, 20_000)),
            _ => return None,
        },
        _ => return None,
    })
}

fn status(held: &Held, now: Time) -> TaskStatus {
    let (message, err) = match held.state {
        TaskState::Accepted => ("accepted", ""),
        TaskState::Preparing => ("preparing", ""),
        TaskState::Ready => ("prepared", ""),
        TaskState::Starting => ("starting", ""),
        TaskState::Running => ("started", ""),
        TaskState::Complete => ("finished", ""),
        TaskState::Shutdown => ("shutdown", ""),
        TaskState::Failed if behaviour(&held.task).0 == "unstartable" => {
            ("starting", "starting container failed: invalid argument")
        }
        TaskState::Failed if behaviour(&held.task).0 == "unready" => ("starting", NEVER_HEALTHY),
        TaskState::Failed => ("started", "task: non-zero exit (1)"),
        TaskState::Rejected => ("preparing", "No such image"),
        _ => ("", ""),
    };
    TaskStatus {
        state: held.state,
        timestamp: now,
        message: message.into(),
        err: err.into(),
        node_fault: held.lacks_volume || (held.is_expired && held.state == TaskState::Failed),
        container: held.container.clone(),
        fetched: held.fetched.clone(),
        ..Default::default()
    }
}
