//! Delivers to one webhook, so that a slow one delays no other. A message is sent before it is recorded: it may be repeated
//! after a crash, but is not lost.

use crate::{ProblemService, wall_time};
use shoal_api_backend::Result;
use shoal_api_types::problems::ProblemList;
use shoal_node_core_problems::tracker::Tracker;
use shoal_node_core_problems::unsaved::Unsaved;
use shoal_node_os::file;
use shoal_node_spawn::spawn_blocking;
use shoal_raft_objects::{Webhook, WebhookId};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

const FILE_BYTES_MAX: u64 = 8 << 20;

#[derive(Clone)]
pub(crate) struct Round {
    /// `None` while it is not this node's turn to send.
    pub list: Option<Arc<ProblemList>>,
    pub webhook: Arc<Webhook>,
    pub has_leader: bool,
    pub own_source: String,
}

pub(crate) async fn run(service: Arc<ProblemService>, mut rounds: watch::Receiver<Round>) {
    let id = rounds.borrow().webhook.id.clone();
    let path = service.swarm_dir.join(format!("webhook-{id}.json"));
    let mut unsaved = load(path.clone()).await.unwrap_or_default();
    let (mut on_disk, mut tracker, began) = (unsaved.clone(), Tracker::default(), Instant::now());
    while rounds.changed().await.is_ok() {
        let round = rounds.borrow_and_update().clone();
        if let Some(list) = &round.list {
            // The round's copy may be older than this sender's last write.
            let known = service
                .swarm
                .known::<Webhook>()
                .unwrap_or_else(|| vec![round.webhook]);
            let Some(webhook) = known.iter().find(|webhook| webhook.id == id) else {
                continue;
            };
            let mut webhook = Webhook::clone(webhook);
            unsaved.apply(&mut webhook);
            if let Some(changes) = tracker.observe(list, &round.own_source, &webhook, began.elapsed()) {
                match service.post(&webhook, &changes).await {
                    Ok(()) => {
                        tracker.record_success(&changes, began.elapsed());
                        unsaved.record_success(changes, wall_time());
                    }
                    Err(failure) => {
                        tracing::warn!(
                            webhook = webhook.name,
                            error = failure.reason,
                            "could not send a notification; retrying"
                        );
                        tracker.record_failure(failure.retry_after, began.elapsed());
                        unsaved.record_failure(&webhook.delivery, failure.reason);
                    }
                }
            }
        } else if round.has_leader {
            tracker = Tracker::default();
            unsaved.discard_failures();
        }
        if round.has_leader && !unsaved.is_empty() {
            match service.save(&id, &unsaved).await {
                Ok(()) => unsaved = Unsaved::default(),
                Err(error) => tracing::debug!(%error, "could not save a webhook's record; retrying"),
            }
        }
        if unsaved != on_disk && !service.swarm.is_single_host() {
            match store(path.clone(), unsaved.clone()).await {
                Ok(()) => on_disk = unsaved.clone(),
                Err(error) => tracing::debug!(%error, "could not save sent notifications; retrying"),
            }
        }
    }
}

impl ProblemService {
    pub(crate) async fn save(&self, id: &WebhookId, unsaved: &Unsaved) -> Result<()> {
        let apply = |all: &mut Vec<Webhook>| {
            if let Some(webhook) = all.iter_mut().find(|webhook| webhook.id == *id) {
                unsaved.apply(webhook);
            }
            Ok(())
        };
        self.swarm.change(&apply).await
    }
}

async fn load(path: PathBuf) -> Option<Unsaved> {
    let bytes = spawn_blocking(move || file::read(&path, FILE_BYTES_MAX))
        .await
        .ok()?
        .ok()??;
    serde_json::from_slice(&bytes).ok()
}

async fn store(path: PathBuf, unsaved: Unsaved) -> io::Result<()> {
    spawn_blocking(move || match unsaved.is_empty() {
        true => file::remove(&path),
        false => file::replace(&path, &serde_json::to_vec(&unsaved)?, 0o600),
    })
    .await?
}
