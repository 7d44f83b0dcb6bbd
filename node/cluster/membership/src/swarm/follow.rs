//! Periodic checks of a running member: its role, its manager and its advertised address.

use super::Inner;
use super::membership::Membership;
use super::own_address::OwnAddress;
use super::retry::Retry;
use shoal_node_manager::Manager;
use shoal_raft_objects::Role;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A manager that is out of contact with the leader for this long renews its certificate: it may have been demoted or
/// removed meanwhile.
const LEADERLESS: Duration = Duration::from_secs(5);

impl Membership {
    /// Monitors this member until it stops, leaves or is removed.
    pub fn follow(self: &Arc<Self>) {
        shoal_node_spawn::spawn(super::discovery::run(self.clone()));
        let membership = self.clone();
        shoal_node_spawn::spawn(async move {
            let mut renewed = membership.credentials.renewed();
            let removed = membership.agent().map(|agent| agent.removed());
            let mut watch = Watch::new();
            loop {
                tokio::select! {
                    () = membership.stop.cancelled() => return,
                    changed = renewed.changed() => if changed.is_err() { return },
                    why = removal(removed.clone()) => {
                        if let Some(parts) = membership.parts.upgrade() {
                            parts.remove(&membership, why).await;
                        }
                        return;
                    }
                    () = tokio::time::sleep(CHECK_INTERVAL) => {}
                }
                let Some(parts) = membership.parts.upgrade() else {
                    return;
                };
                watch.check(&membership, &parts).await;
            }
        });
    }
}

/// State kept between two checks.
struct Watch {
    /// For a manager that failed.
    retry: Retry,
    /// The last contact with the leader, and whether its loss was logged.
    led: Instant,
    lost: bool,
    address: OwnAddress,
}

impl Watch {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            retry: Retry::new(),
            led: now,
            lost: false,
            address: OwnAddress::default(),
        }
    }

    async fn check(&mut self, membership: &Arc<Membership>, parts: &Arc<Inner>) {
        self.address.check(membership, parts).await;
        // A certificate of the other role makes or ends a manager here.
        let is_manager = membership.credentials.identity().role == Role::Manager;
        match membership.manager() {
            Some(manager) if is_manager => self.manager(membership, parts, manager).await,
            None if is_manager && membership.waits_for_quorum() => membership.serve_images_again(parts).await,
            // A manager that opened its log in a few free megabytes would fail again, perhaps halfway through replacing a task.
            None if is_manager && membership.waits_for_space() && parts.home.is_full() => {
                membership.serve_images_again(parts).await;
            }
            None if is_manager => {
                let resolved = membership.waits_for_space() && parts.home.has_space();
                if self.retry.is_due(Instant::now(), resolved) {
                    membership.try_promote(parts).await;
                }
                self.led = Instant::now();
            }
            manager
                if manager.is_some()
                    || membership.saved().raft_id.is_some()
                    || membership.failure().is_some() =>
            {
                drop(manager);
                if let Err(error) = membership.demote(parts).await {
                    tracing::error!(%error, "could not demote this node to a worker");
                }
            }
            _ => membership.serve_images_again(parts).await,
        }
    }

    async fn manager(&mut self, membership: &Arc<Membership>, parts: &Arc<Inner>, manager: Arc<Manager>) {
        if let Some(failure) = manager.ledger.consensus().failed() {
            let resolved = failure.disk_full && parts.home.has_space();
            if self.retry.is_due(Instant::now(), resolved) {
                tracing::warn!(why = failure.why, "this manager's Raft log failed; reopening it");
                // The manager keeps the log open.
                drop(manager);
                membership.reopen(parts).await;
            }
        } else if manager.has_leader() {
            self.led = Instant::now();
            self.retry.succeeded();
            if std::mem::take(&mut self.lost) {
                tracing::info!("this manager is in contact with the leader again");
            }
        } else if self.led.elapsed() > LEADERLESS {
            self.led = Instant::now();
            if !std::mem::replace(&mut self.lost, true) {
                tracing::warn!("this manager has lost contact with the leader");
            }
            if let Some(agent) = membership.agent() {
                agent.renew();
            }
        }
    }
}

/// Returns why the node was removed, once the agent has learned it.
async fn removal(removed: Option<watch::Receiver<Option<String>>>) -> String {
    if let Some(mut removed) = removed
        && let Ok(why) = removed.wait_for(Option::is_some).await
        && let Some(why) = why.clone()
    {
        return why;
    }
    std::future::pending().await
}
