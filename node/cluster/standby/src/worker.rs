//! The state of one order on this node, and its reports.

use crate::node::Node;
use crate::problem;
use crate::send::Mirrors;
use crate::stored_point::StoredPoint;
use shoal_api_types::swarm::StandbyProblem;
use shoal_api_wire::dispatcher::StandbyReports;
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_api_wire::standby::CopyId;
use shoal_node_agent::{StandbyLink, boot_time};
use shoal_raft_objects::standby::Point;
use shoal_raft_objects::{Duty, StandbyOrder, StandbyReport, codec};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

const REPORT_TIMEOUT: Duration = Duration::from_secs(15);
const DAEMON_POLL: Duration = Duration::from_secs(1);
pub const RETRY_MIN: Duration = Duration::from_millis(250);
pub const RETRY_MAX: Duration = Duration::from_secs(5);

pub struct Worker {
    pub node: Arc<Node>,
    pub link: Arc<StandbyLink>,
    /// Its epoch, generation, peer, volumes and kind of duty never change: a new worker replaces this one then.
    pub order: watch::Sender<StandbyOrder>,
    /// Changes to the disk run to their end regardless, and the next worker waits for them.
    pub stop: CancellationToken,
    /// They outlive the work, for the last round of a shutdown.
    pub mirrors: Mutex<Mirrors>,
    /// Nothing is reported until it is known.
    progress: watch::Sender<Option<Progress>>,
}

#[derive(Clone, Default, PartialEq)]
pub struct Progress {
    pub point: Option<StoredPoint>,
    pub done: bool,
    pub kept: Vec<String>,
    pub plain_writers: Vec<String>,
    pub restored: Option<Point>,
    pub problem: Option<StandbyProblem>,
    pub source_problem: Option<StandbyProblem>,
    pub image_problem: Option<StandbyProblem>,
}

pub fn copy_id(order: &StandbyOrder) -> CopyId {
    CopyId {
        id: order.id.to_string(),
        epoch: order.epoch,
        generation: order.generation,
        without_daemon_ms: 0,
    }
}

impl Worker {
    pub fn new(node: Arc<Node>, link: Arc<StandbyLink>, order: StandbyOrder) -> Self {
        Self {
            node,
            stop: link.stop.child_token(),
            link,
            order: watch::Sender::new(order),
            mirrors: Mutex::default(),
            progress: watch::Sender::new(None),
        }
    }

    pub fn order(&self) -> StandbyOrder {
        self.order.borrow().clone()
    }

    pub fn can_send(&self) -> bool {
        let order = self.order.borrow();
        self.node.config.cluster_access && order.duty == Duty::Send && !order.peer.is_empty()
    }

    pub fn has_progress(&self) -> bool {
        self.progress.borrow().is_some()
    }

    /// Returns whether anything has changed.
    pub fn update(&self, change: impl FnOnce(&mut Progress)) -> bool {
        self.progress.send_if_modified(|progress| {
            let before = progress.clone();
            change(progress.get_or_insert_default());
            *progress != before
        })
    }

    pub fn set_problem(&self, problem: Option<StandbyProblem>) {
        self.store_problem(|progress| &mut progress.problem, problem);
    }

    pub fn set_source_problem(&self, problem: Option<StandbyProblem>) {
        self.store_problem(|progress| &mut progress.source_problem, problem);
    }

    fn store_problem(
        &self,
        field: fn(&mut Progress) -> &mut Option<StandbyProblem>,
        problem: Option<StandbyProblem>,
    ) {
        if self.update(|progress| field(progress).clone_from(&problem))
            && let Some(StandbyProblem { kind, message }) = problem
        {
            let replica = self.order.borrow().name.clone();
            tracing::warn!(
                replica,
                problem = kind.name(),
                error = message,
                "could not maintain a standby copy"
            );
        }
    }

    /// Reports after each change of the order or the progress, and in each new session.
    pub async fn keep_reporting(&self) {
        let (mut order, mut progress) = (self.order.subscribe(), self.progress.subscribe());
        let mut session = self.link.session.clone();
        let mut pause = RETRY_MIN;
        loop {
            let channel = session.borrow_and_update().clone();
            let current = progress.borrow_and_update().clone();
            let mut empty = order.borrow_and_update().report();
            let lacks_daemon = self.owner_lacks_daemon();
            empty.problem = (lacks_daemon == Some(true)).then(problem::daemon_stopped);
            let daemon_changed = async {
                while self.owner_lacks_daemon() == lacks_daemon {
                    tokio::time::sleep(DAEMON_POLL).await;
                }
            };
            let sent = match channel.zip(current) {
                Some((channel, current)) => tokio::select! {
                    sent = send_report(channel, self.fill_report(empty, current)) => sent,
                    Ok(()) = session.changed() => continue,
                },
                None => Ok(()),
            };
            pause = match &sent {
                Ok(()) => RETRY_MIN,
                Err(error) => {
                    tracing::debug!(%error, "could not report on a standby copy; retrying");
                    (pause * 2).min(RETRY_MAX)
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause), if sent.is_err() => {}
                Ok(()) = session.changed() => {}
                () = daemon_changed, if lacks_daemon.is_some() => {}
                _ = order.changed() => {}
                _ = progress.changed() => {}
            }
        }
    }

    /// `None` unless this node is the standby of a replica with automatic failover.
    fn owner_lacks_daemon(&self) -> Option<bool> {
        let order = self.order.borrow();
        let is_standby = matches!(order.duty, Duty::Receive { .. } | Duty::Fence(_));
        order.settings.max_loss.filter(|_| is_standby)?;
        let until = self.node.orders.lock().without_daemon.get(&order.id).copied();
        Some(until > Some(boot_time()))
    }

    fn fill_report(&self, empty: StandbyReport, progress: Progress) -> StandbyReport {
        let now = boot_time();
        StandbyReport {
            age: progress.point.as_ref().and_then(|stored| stored.age(now)),
            point: progress.point.map(|stored| stored.point),
            quiet: now.saturating_sub(self.node.last_renewal(&empty.id)),
            done: progress.done,
            kept: progress.kept,
            plain_writers: progress.plain_writers,
            restored: progress.restored,
            problem: empty
                .problem
                .or(progress.source_problem)
                .or(progress.problem)
                .or(progress.image_problem),
            ..empty
        }
    }
}

pub async fn send_report(channel: Channel, report: StandbyReport) -> Result<(), Status> {
    let reports = codec::encode(&vec![report]).map_err(|error| Status::internal(error.to_string()))?;
    let mut manager = DispatcherClient::new(channel);
    let call = manager.report_standbys(StandbyReports {
        reports: reports.into(),
    });
    let response = tokio::time::timeout(REPORT_TIMEOUT, call).await;
    response
        .map_err(|_| Status::deadline_exceeded("the manager did not respond"))?
        .map(drop)
}
