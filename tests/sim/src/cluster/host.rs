//! A host's containers: they follow their assignments little by little, and outlive the daemon.

use crate::cluster::dispatcher::FromAgent;
use crate::cluster::runtime::{self, uptime};
use crate::cluster::world::{World, time};
use rand::RngExt;
use shoal_node_core_cluster::assignments;
use shoal_node_core_session::Orders;
use shoal_raft_objects::{Task, TaskId, TaskState, TaskStatus};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;

/// A status that was not stored is sent again after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub struct Container {
    pub task: Arc<Task>,
    pub state: TaskState,
    /// The shim's deadline, if the task has a lease.
    pub leased_until: Duration,
    expired: bool,
}

#[derive(Default)]
pub struct Host {
    /// Its address on the network. A manager's is its Raft id.
    pub number: u64,
    /// The agent's process, while the daemon runs.
    pub agent: Option<runtime::Owner>,
    /// The manager that holds its session, and the stream to it.
    pub session: Option<(u64, UnboundedSender<FromAgent>)>,
    pub orders: Orders,
    pub tasks: BTreeMap<TaskId, Container>,
    look_at: Duration,
    repeat_at: Duration,
}

impl Host {
    pub fn new(number: u64) -> Self {
        Self {
            number,
            ..Self::default()
        }
    }

    pub fn kill_agent(&mut self) {
        if let Some(owner) = self.agent.take() {
            runtime::kill(owner);
        }
        (self.session, self.orders) = (None, Orders::default());
    }

    pub fn announce_restart(&mut self) {
        self.send(FromAgent::Restarting);
        self.session = None;
    }

    /// The tasks whose containers run now.
    pub fn running(&self) -> impl Iterator<Item = &Task> {
        self.tasks
            .values()
            .filter(|c| c.state == TaskState::Running)
            .map(|c| &*c.task)
    }

    pub fn assign(&mut self, set: &assignments::Set) {
        self.tasks.retain(|id, _| set.tasks.contains_key(id));
        for (id, task) in &set.tasks {
            self.tasks
                .entry(id.clone())
                .or_insert_with(|| Container::new(task))
                .task = task.clone();
        }
        self.orders.set_synced();
        self.send(FromAgent::Applied(set.index));
    }

    fn send(&self, message: FromAgent) {
        if let Some((_, out)) = &self.session {
            let _ = out.send(message);
        }
    }

    fn work(&mut self, rng: &mut impl RngExt, calm: bool) {
        let now = uptime();
        self.look_at = now + Duration::from_millis(rng.random_range(50..150));
        let mut statuses = Vec::new();
        for (id, container) in &mut self.tasks {
            let state = container.next(rng, calm, self.orders.is_fresh(now));
            let changed = std::mem::replace(&mut container.state, state) != state;
            if state > container.task.status.state
                && (now >= self.repeat_at || (changed && state >= TaskState::Running))
            {
                let status = TaskStatus {
                    state,
                    timestamp: time(),
                    message: state.name().into(),
                    node_fault: container.expired,
                    ..Default::default()
                };
                statuses.push((id.clone(), status));
            }
        }
        if !statuses.is_empty() {
            if now >= self.repeat_at {
                self.repeat_at = now + REPEAT_AFTER;
            }
            self.send(FromAgent::Statuses(statuses));
        }
    }
}

impl Container {
    fn new(task: &Arc<Task>) -> Self {
        let state = if task.status.state.is_terminal() {
            task.status.state
        } else if task.desired > TaskState::Complete {
            // Nothing of it is here (any more), so there is nothing to stop.
            TaskState::Shutdown
        } else if task.status.state > TaskState::Accepted {
            // It was here before the host went down.
            TaskState::Failed
        } else {
            TaskState::Accepted
        };
        Self {
            task: task.clone(),
            state,
            leased_until: Duration::ZERO,
            expired: false,
        }
    }

    /// The shim's work, which needs no daemon.
    fn enforce_lease(&mut self) {
        if self.state == TaskState::Running && self.task.lease.is_some() && uptime() >= self.leased_until {
            (self.state, self.expired) = (TaskState::Failed, true);
        }
    }

    /// In a calm nothing fails of itself any more: a task that failed just before the cluster is judged would be counted
    /// as one that nobody replaces.
    fn next(&self, rng: &mut impl RngExt, calm: bool, has_orders: bool) -> TaskState {
        use TaskState::*;
        if self.state.is_terminal() {
            return self.state;
        }
        if self.task.desired > Complete {
            return if rng.random_bool(0.6) {
                Shutdown
            } else {
                self.state
            };
        }
        let has_lease = self.task.lease.is_none() || uptime() < self.leased_until;
        match self.state {
            Ready | Starting if !(has_orders && has_lease) => self.state,
            Accepted => Preparing,
            Preparing if rng.random_bool(0.01) && !calm => Rejected,
            Preparing => Ready,
            Ready if self.task.desired >= Running => Starting,
            Starting if rng.random_bool(0.02) && !calm => Failed,
            Starting => Running,
            Running if self.task.job_iteration.is_some() && rng.random_bool(0.2) => Complete,
            Running if rng.random_bool(0.0005) && !calm => Failed,
            state => state,
        }
    }
}

/// One look at every host.
pub fn step(world: &World) {
    let inside = &mut *world.borrow_mut();
    for host in inside.hosts.values_mut() {
        host.tasks.values_mut().for_each(Container::enforce_lease);
        if host.agent.is_some() && uptime() >= host.look_at && !inside.network.is_stalled(host.number) {
            host.work(&mut inside.rng, inside.calm);
        }
    }
}
