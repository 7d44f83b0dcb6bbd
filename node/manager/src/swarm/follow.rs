//! What a member of a cluster looks after while it runs: its role, its manager, and the address that others reach it by.

use super::Inner;
use super::membership::Membership;
use super::own_address::OwnAddress;
use super::retry::Retry;
use crate::manager::Manager;
use shoal_raft_objects::Role;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A manager without a leader that counts it in for so long asks the others who it is: it may have been demoted, or
/// removed, while it was away.
const LEADERLESS: Duration = Duration::from_secs(5);

impl Membership {
    /// Looks after this member until it stops, leaves or is removed.
    pub fn follow(self: &Arc<Self>) {
        tokio::spawn(super::discovery::run(self.clone()));
        let membership = self.clone();
        tokio::spawn(async move {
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
                    () = tokio::time::sleep(LOOK_EVERY) => {}
                }
                let Some(parts) = membership.parts.upgrade() else {
                    return;
                };
                watch.look(&membership, &parts).await;
            }
        });
    }
}

/// What is remembered between two looks.
struct Watch {
    /// For a manager that failed.
    retry: Retry,
    /// When a leader counted this manager in last, and whether it was said that none does.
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

    async fn look(&mut self, membership: &Arc<Membership>, parts: &Arc<Inner>) {
        self.address.look(membership, parts).await;
        // A certificate of the other role makes or ends a manager here.
        let is_manager = membership.credentials.identity().role == Role::Manager;
        match membership.manager() {
            Some(manager) if is_manager => self.manager(membership, parts, manager).await,
            None if is_manager => {
                let resolved = membership.waits_for_room() && parts.home.has_room();
                if self.retry.is_due(Instant::now(), resolved) {
                    membership.try_to_manage(parts).await;
                }
                self.led = Instant::now();
            }
            manager
                if manager.is_some()
                    || membership.saved().raft_id.is_some()
                    || membership.failure().is_some() =>
            {
                drop(manager);
                if let Err(error) = membership.step_down(parts).await {
                    tracing::error!(%error, "could not demote this node to a worker");
                }
            }
            _ => membership.offer_images_again(parts).await,
        }
    }

    async fn manager(&mut self, membership: &Arc<Membership>, parts: &Arc<Inner>, manager: Arc<Manager>) {
        if let Some(failure) = manager.ledger.consensus().failed() {
            let resolved = failure.disk_full && parts.home.has_room();
            if self.retry.is_due(Instant::now(), resolved) {
                tracing::warn!(why = failure.why, "this manager's Raft log failed; reopening it");
                // Whoever holds the manager holds the log.
                drop(manager);
                membership.reopen(parts).await;
            }
        } else if manager.heartbeats.is_led() {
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

/// Returns why the node was removed, once the agent has been told that it was.
async fn removal(removed: Option<watch::Receiver<Option<String>>>) -> String {
    if let Some(mut removed) = removed
        && let Ok(why) = removed.wait_for(Option::is_some).await
        && let Some(why) = why.clone()
    {
        return why;
    }
    std::future::pending().await
}
