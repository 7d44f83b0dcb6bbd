//! Computes the list while there is a webhook, and passes it to one sender for each.
//!
//! The leader sends, and so does a single host. A manager without a leader sends too, since no other node may be left that can.

use crate::ProblemService;
use crate::sender::{self, Round};
use shoal_api_backend::Engines;
use shoal_raft_objects::Webhook;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(3);
/// Limits the requests for reports to 100 a second.
const INTERVAL_PER_NODE: Duration = Duration::from_millis(10);
/// Longer than an election, or than a manager's start.
const LEADERLESS_GRACE: Duration = Duration::from_secs(6);

/// Runs until it is dropped, which ends the senders too.
pub async fn notify(service: Arc<ProblemService>) {
    let (swarm, mut senders, mut webhooks) = (&service.swarm, BTreeMap::new(), Vec::new());
    let mut last_led = Instant::now();
    loop {
        let began = Instant::now();
        // A manager whose disk is full has no replica while it restarts.
        webhooks = swarm.known::<Webhook>().unwrap_or(webhooks);
        senders.retain(|id, _| webhooks.iter().any(|webhook| webhook.id == *id));
        if webhooks.is_empty() {
            swarm.await_any::<Webhook>(INTERVAL).await;
            last_led = Instant::now();
            continue;
        }
        let has_leader = service.has_leader();
        if has_leader {
            last_led = began;
        }
        let raft = swarm.member_status().and_then(|member| member.raft);
        let sends = match has_leader {
            true => raft.map_or(swarm.is_single_host(), |raft| raft.leader),
            false => last_led.elapsed() >= LEADERLESS_GRACE,
        };
        let list = match sends {
            true => Some(Arc::new(service.collect().await)),
            false => None,
        };
        let (own, others) = swarm.known_nodes();
        for webhook in &webhooks {
            let round = Round {
                list: list.clone(),
                webhook: webhook.clone(),
                has_leader,
                own_source: format!("node/{}", own.id),
            };
            let rounds = senders.entry(webhook.id.clone()).or_insert_with(|| {
                let (rounds, received) = watch::channel(round.clone());
                shoal_node_spawn::spawn(sender::run(service.clone(), received));
                rounds
            });
            rounds.send_replace(round);
        }
        tokio::time::sleep_until(began + INTERVAL.max(INTERVAL_PER_NODE * others.len() as u32)).await;
    }
}
