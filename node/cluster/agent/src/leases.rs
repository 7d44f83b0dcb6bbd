//! Renews the leases of this node's tasks with the managers, all in one request. A lease that freezes also takes
//! grants from its standby.
//!
//! A lease counts from when its request was sent, so no delay can extend it. Times are on `CLOCK_BOOTTIME`.

use crate::managers::Managers;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};
use shoal_api_wire::dispatcher::RenewLeasesRequest;
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::{Task, TaskId};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tonic::Status;
use tonic::transport::Channel;

/// An outage costs up to one interval at each end, so a task survives one of 90% of its lease.
const RENEWALS_PER_LEASE: u32 = 20;
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const INTERVAL_MAX: Duration = Duration::from_secs(5);
/// Requests overlap, so that a stalled manager delays none and a slow response still counts.
const REQUESTS_MAX: usize = 128;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// How often a lease of this length is renewed.
pub fn renewal_interval(lease: Duration) -> Duration {
    (lease / RENEWALS_PER_LEASE).clamp(INTERVAL_MIN, INTERVAL_MAX)
}

/// The clock of leases.
pub fn boot_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).unwrap_or_default()
}

type Apply = Box<dyn Fn(&[(TaskId, Duration)]) + Send + Sync>;

/// The leases to renew.
pub struct Leases {
    held: Mutex<HashMap<TaskId, Entry>>,
    added: Notify,
    /// Passes new deadlines to the containers.
    apply: Apply,
}

struct Entry {
    task: Arc<Task>,
    length: Duration,
    /// By the managers' grants alone: only they confirm that a container may start.
    deadline: watch::Sender<Duration>,
}

impl Entry {
    fn accepts_standby(&self) -> bool {
        self.task.lease_freezes && !self.deadline.is_closed()
    }
}

/// A lease that is renewed until the last clone is dropped.
#[derive(Clone)]
pub(crate) struct HeldLease {
    length: Duration,
    deadline: watch::Receiver<Duration>,
}

impl HeldLease {
    /// Returns the deadline if enough of the lease is left to start a container.
    pub fn fresh_deadline(&self) -> Option<Duration> {
        let deadline = *self.deadline.borrow();
        (deadline.saturating_sub(boot_time()) > self.length / 2).then_some(deadline)
    }

    pub async fn wait_fresh(mut self) {
        while self.fresh_deadline().is_none() && self.deadline.changed().await.is_ok() {}
    }
}

impl Leases {
    pub(crate) fn new(apply: impl Fn(&[(TaskId, Duration)]) + Send + Sync + 'static) -> Self {
        Self {
            held: Mutex::default(),
            added: Notify::new(),
            apply: Box::new(apply),
        }
    }

    /// Includes the tasks that a restarted daemon has saved, before it has a session.
    pub fn renewable_by_standby(&self) -> Vec<Arc<Task>> {
        let held = self.held.lock();
        held.values()
            .filter(|entry| entry.accepts_standby())
            .map(|entry| entry.task.clone())
            .collect()
    }

    /// Applies the standby's grant of a request that was sent at the [`boot_time`] `sent`.
    pub fn grant_by_standby(&self, tasks: &[TaskId], sent: Duration) {
        let extend = |task: &TaskId| {
            let length = self
                .held
                .lock()
                .get(task)
                .filter(|entry| entry.accepts_standby())?
                .length;
            Some((task.clone(), sent.saturating_add(length)))
        };
        (self.apply)(&tasks.iter().filter_map(extend).collect::<Vec<_>>());
    }

    pub(crate) fn hold(&self, task: &Arc<Task>, length: Duration) -> HeldLease {
        let (sender, deadline) = watch::channel(Duration::ZERO);
        let entry = Entry {
            task: task.clone(),
            length,
            deadline: sender,
        };
        self.held.lock().insert(task.id.clone(), entry);
        self.added.notify_one();
        HeldLease { length, deadline }
    }

    /// Returns the next request and the interval after it, unless no lease is held.
    fn next_request(&self, boot: &str) -> Option<(RenewLeasesRequest, Duration)> {
        let mut held = self.held.lock();
        held.retain(|_, entry| !entry.deadline.is_closed());
        let shortest = held.values().map(|entry| entry.length).min()?;
        let task_ids = held.keys().map(ToString::to_string).collect();
        let interval = renewal_interval(shortest);
        Some((
            RenewLeasesRequest {
                task_ids,
                boot: boot.to_owned(),
            },
            interval,
        ))
    }

    /// Records a grant and returns the new deadlines. Responses may arrive out of order.
    fn extend(&self, task_ids: Vec<String>, sent: Duration) -> Vec<(TaskId, Duration)> {
        let held = self.held.lock();
        let extend = |task: TaskId| {
            let Entry { length, deadline, .. } = held.get(&task)?;
            deadline.send_modify(|deadline| *deadline = sent.saturating_add(*length).max(*deadline));
            Some((task, *deadline.borrow()))
        };
        task_ids
            .into_iter()
            .map(TaskId::from)
            .filter_map(extend)
            .collect()
    }
}

pub(crate) struct LeaseRenewal {
    pub leases: Arc<Leases>,
    pub credentials: Credentials,
    pub managers: Arc<Managers>,
    pub own: watch::Receiver<Option<String>>,
    pub session: watch::Receiver<Option<Channel>>,
}

impl LeaseRenewal {
    /// Uses the session's manager, and tries others while it does not respond: a lease may be shorter than the session's
    /// timeout.
    pub async fn run(mut self) {
        let mut requests = FuturesUnordered::new();
        let mut preferred: Option<Channel> = None;
        let mut untried = Vec::new();
        let mut due: Option<Instant> = None;
        let mut waiting_since: Option<Instant> = None;
        let mut warned = false;
        loop {
            tokio::select! {
                () = self.leases.added.notified() => {}
                () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {}
                Ok(()) = self.session.changed(), if due.is_some() => preferred = None,
                Some(response) = requests.next() => {
                    match response {
                        Ok(Grant { channel, task_ids, sent }) => {
                            (self.leases.apply)(&self.leases.extend(task_ids, sent));
                            (preferred, waiting_since, warned) = (Some(channel), None, false);
                        }
                        Err(error) if waiting_since.is_some() && !warned => {
                            warned = true;
                            log_failure(&error);
                        }
                        Err(_) => {}
                    }
                    continue;
                }
            }
            let Some((request, interval)) = self.leases.next_request(&self.managers.boot) else {
                requests.clear();
                (preferred, due, waiting_since) = (None, None, None);
                continue;
            };
            due = Some(Instant::now() + interval);
            let usual = preferred.clone().or_else(|| self.session.borrow().clone());
            let is_late = waiting_since.get_or_insert_with(Instant::now).elapsed() >= interval;
            let other = (is_late || usual.is_none()).then(|| self.connect_next(&mut untried));
            for channel in other.flatten().into_iter().chain(usual) {
                if requests.len() < REQUESTS_MAX {
                    requests.push(renew(channel, request.clone()));
                }
            }
        }
    }

    /// Takes the managers in turn. A new connection also avoids TCP's backoff after a partition.
    fn connect_next(&self, untried: &mut Vec<String>) -> Option<Channel> {
        if untried.is_empty() {
            *untried = self.managers.candidates(self.own.borrow().clone());
            untried.reverse();
        }
        crate::session::channel(&self.credentials, &untried.pop()?).ok()
    }
}

struct Grant {
    channel: Channel,
    task_ids: Vec<String>,
    sent: Duration,
}

async fn renew(channel: Channel, request: RenewLeasesRequest) -> Result<Grant, Status> {
    let mut client = DispatcherClient::new(channel.clone());
    let sent = boot_time();
    let response = tokio::time::timeout(REQUEST_TIMEOUT, client.renew_leases(request)).await;
    let response = response.map_err(|_| Status::deadline_exceeded("the manager did not respond"))??;
    Ok(Grant {
        channel,
        task_ids: response.into_inner().task_ids,
        sent,
    })
}

fn log_failure(status: &Status) {
    tracing::warn!(
        error = status.message(),
        "could not renew the leases of tasks with a manager; retrying"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(10);

    fn task(id: &str, lease_freezes: bool) -> Arc<Task> {
        Arc::new(Task {
            id: id.into(),
            lease_freezes,
            ..Task::default()
        })
    }

    #[test]
    fn a_standby_extends_only_leases_that_freeze_and_permits_no_start() {
        let (sender, applied) = std::sync::mpsc::channel();
        let leases = Leases::new(move |deadlines| sender.send(deadlines.to_vec()).unwrap());
        let held = [task("a", true), task("b", false)].map(|task| leases.hold(&task, LENGTH));
        let now = boot_time();
        leases.grant_by_standby(&["a".into(), "b".into()], now);
        assert_eq!(applied.recv().unwrap(), [("a".into(), now + LENGTH)]);
        assert_eq!(held[0].fresh_deadline(), None);
    }

    #[test]
    fn a_lease_counts_from_the_latest_granted_request() {
        let leases = Leases::new(|_| ());
        let [granted, refused] = ["a", "b"].map(|id| leases.hold(&task(id, false), LENGTH));
        let now = boot_time();
        let early = now - LENGTH * 3 / 4;
        leases.extend(vec!["a".into()], early);
        assert_eq!(granted.fresh_deadline(), None, "the response came too late");
        leases.extend(vec!["a".into()], now);
        leases.extend(vec!["a".into()], early);
        assert_eq!(granted.fresh_deadline(), Some(now + LENGTH));
        assert_eq!(refused.fresh_deadline(), None);
    }

    #[test]
    fn nothing_is_requested_after_the_last_lease_is_dropped() {
        let leases = Leases::new(|_| ());
        let held = leases.hold(&task("a", false), LENGTH);
        assert_eq!(leases.next_request("").unwrap().0.task_ids, ["a"]);
        drop(held);
        assert!(leases.next_request("").is_none());
    }
}
