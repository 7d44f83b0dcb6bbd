//! The work of one phase of one move.

use super::node::NodeVolume;
use crate::ids::Ids;
use crate::manager::Manager;
use crate::move_progress::Figures;
use futures_util::TryStreamExt;
use parking_lot::Mutex;
use shoal_api_backend::{Class, Error, Result};
use shoal_api_types::event::STACK;
use shoal_api_types::transfer::{LivePasses, Pass, TransferAction as Action};
use shoal_node_core_cluster::{keys, moves};
use shoal_raft_objects::{IdSource, MoveOutcome, MovePhase, ReplicaMove};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::timeout;

const RETRY_FIRST: Duration = Duration::from_millis(100);
const RETRY_MAX: Duration = Duration::from_secs(2);
/// Attempts before the replica is stopped: about two minutes for an unreachable node.
const ATTEMPTS_MAX: u32 = 64;
/// For the second of the two nodes that note a commit, while the replica is stopped.
const WITNESS_TIMEOUT: Duration = Duration::from_secs(3);
/// Of an error that is stored in Raft.
const ERROR_CHARS_MAX: usize = 1024;

pub(super) async fn run(manager: Arc<Manager>, mut moving: ReplicaMove, turns: Arc<Semaphore>) {
    let figures = manager.moves.track(&moving);
    let work = Work {
        manager: &manager,
        moving: &moving,
        figures: &figures,
        turns: &turns,
    };
    let outcome = work.until_decided().await;
    let Figures {
        copied_bytes,
        total_bytes,
        ..
    } = figures.lock().clone();
    (moving.copied_bytes, moving.total_bytes) = (copied_bytes, total_bytes);
    while let Some(write) = moves::report(&manager.ledger.state(), &moving, outcome.clone())
        && manager.ledger.write(vec![write]).await.is_err()
    {
        tokio::time::sleep(RETRY_FIRST).await;
    }
}

struct Work<'a> {
    manager: &'a Manager,
    moving: &'a ReplicaMove,
    figures: &'a Arc<Mutex<Figures>>,
    turns: &'a Semaphore,
}

impl Work<'_> {
    async fn until_decided(&self) -> MoveOutcome {
        let (mut attempts, mut pause) = (0u32, RETRY_FIRST);
        loop {
            let error = match self.attempt().await {
                Ok(outcome) => return outcome,
                Err(error) => error,
            };
            attempts = attempts.saturating_add(1);
            let why: String = error.message.chars().take(ERROR_CHARS_MAX).collect();
            if std::mem::replace(&mut self.figures.lock().error, why.clone()) != why {
                let ReplicaMove {
                    service_name,
                    slot,
                    phase,
                    ..
                } = self.moving;
                tracing::warn!(
                    service = service_name,
                    slot,
                    phase = phase.name(),
                    error = why,
                    "could not move a replica's volumes"
                );
            }
            match self.moving.phase {
                // Undoing has no alternative.
                MovePhase::Resuming | MovePhase::Discarding => {}
                _ if error.class != Class::Unavailable => return MoveOutcome::Failed(why),
                MovePhase::Syncing => return MoveOutcome::Interrupted(why),
                MovePhase::Preparing | MovePhase::Copying if attempts >= ATTEMPTS_MAX => {
                    return MoveOutcome::Failed(why);
                }
                _ => {}
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_MAX);
        }
    }

    async fn attempt(&self) -> Result<MoveOutcome> {
        // A deposed leader, or a new one that has not applied the whole log yet, may have seen an earlier phase.
        let state = self.manager.ledger.current().await?;
        let is_current =
            |m: &ReplicaMove| (&m.id, m.epoch) == (&self.moving.id, self.moving.epoch) && m.outcome.is_none();
        if !moves::all(&state).iter().any(is_current) {
            return Err(Error::unavailable("the move has reached another phase"));
        }
        let containers = moves::source_containers(&state, self.moving);
        let standby = moves::seeded_standby(&state, self.moving);
        // The nodes would refuse to repeat these phases, and the replica would be down for all attempts.
        let is_in_doubt = moves::is_undo_in_doubt(&state, self.moving)
            || matches!(self.moving.phase, MovePhase::Preparing | MovePhase::Copying);
        drop(state);
        let was_used = match is_in_doubt {
            true => self.is_committed().await,
            false => Ok(false),
        };
        let done = match self.moving.phase {
            _ if matches!(was_used, Ok(true)) => {
                return Ok(MoveOutcome::Failed("the target may have newer data".into()));
            }
            MovePhase::Preparing => self.prepare(containers).await,
            MovePhase::Copying => self.copy().await,
            MovePhase::Syncing => self.pass(true).await.map(drop),
            MovePhase::Activating => {
                self.on_target(Action::Activate).await?;
                self.commit().await
            }
            // Until the target has responded, nothing is deleted, and a user can go back to the original.
            MovePhase::Starting => self.on_target(Action::Activate).await,
            MovePhase::Cleaning => {
                // Fails unless the target is alive and still has the copy, rather than a new volume of that name.
                self.on_target(Action::Activate).await?;
                self.on_source(standby.map_or(Action::Delete, Action::SeedStandby))
                    .await
            }
            MovePhase::Resuming => {
                was_used?;
                self.on_source(Action::Release).await
            }
            MovePhase::Discarding => {
                // This only frees the source's memory, unless the managers have forgotten that its volumes are locked.
                if was_used.is_ok() {
                    let _ = self.on_source(Action::Release).await;
                }
                match self.on_target(Action::Discard).await {
                    // A node that is closed to others has no copy.
                    Err(error) if error.class == Class::Forbidden => Ok(()),
                    discarded => discarded,
                }
            }
            _ => Ok(()),
        };
        done.map(|()| MoveOutcome::Succeeded)
    }

    /// Leaves the evidence for [`Self::is_committed`]. The move does not need the source any more, and so does not wait for it.
    async fn commit(&self) -> Result<()> {
        if self.moving.volumes.is_empty() {
            return Ok(());
        }
        self.target("").note(Action::Commit).await?;
        let _ = timeout(WITNESS_TIMEOUT, self.source("").note(Action::Commit)).await;
        Ok(())
    }

    /// Whether the source is still locked, and one of the nodes knows that the target may have been used.
    async fn is_committed(&self) -> Result<bool> {
        for volume in &self.moving.volumes {
            let source = self.source(&volume.source).note(Action::Recall).await?;
            if source.is_outgoing {
                // A target that was lost during the last pass must not keep the replica down.
                let target = timeout(WITNESS_TIMEOUT, self.target("").note(Action::Recall));
                return Ok(source.is_committed || matches!(target.await, Ok(Ok(found)) if found.is_committed));
            }
        }
        Ok(false)
    }

    async fn prepare(&self, containers: Vec<String>) -> Result<()> {
        for container in containers.into_iter().filter(|_| !self.moving.force) {
            self.source("").step(Action::CheckContainer(container)).await?;
        }
        let service = self
            .manager
            .ledger
            .state()
            .service_named(&self.moving.service_name)
            .cloned();
        let stack = service
            .as_ref()
            .and_then(|service| service.spec.labels.get(STACK))
            .map(String::as_str);
        let (mut total, mut real_paths) = (0u64, BTreeMap::new());
        for volume in &self.moving.volumes {
            let mut original = self.source(&volume.source).step(Action::Inspect).await?;
            original.labels = keys::volume_labels(&volume.target, original.labels, stack.as_slice());
            let real = original
                .folder
                .as_ref()
                .map(|folder| PathBuf::from(&folder.real_path))
                .unwrap_or_default();
            match moves::enclosing(self.moving, volume) {
                None => total = total.saturating_add(original.bytes),
                Some(outer)
                    if real_paths
                        .get(&outer.source)
                        .is_some_and(|outer: &PathBuf| real.starts_with(outer)) => {}
                Some(outer) => {
                    return Err(Error::conflict(format!(
                        "host path {} is a link that leads out of {}: mount {} instead",
                        volume.source,
                        outer.source,
                        real.display()
                    )));
                }
            }
            real_paths.insert(volume.source.clone(), real);
            // The volumes share one disk, and precede the host paths.
            if original.folder.is_none() {
                original.bytes = total;
            }
            self.target(&volume.target)
                .step(Action::Reserve(original))
                .await?;
        }
        self.figures.lock().total_bytes = total;
        Ok(())
    }

    async fn copy(&self) -> Result<()> {
        let _turn = self.turns.acquire().await;
        self.figures.lock().copied_bytes = 0;
        self.start_from_standbys().await?;
        let mut passes = LivePasses::default();
        while passes.repeats_after(self.pass(false).await?) {}
        Ok(())
    }

    /// Copies the changes of all volumes, and returns their size.
    async fn pass(&self, last: bool) -> Result<u64> {
        let before = self.figures.lock().copied_bytes;
        let all = self.moving.volumes.iter();
        for volume in Vec::from_iter(all.filter(|volume| moves::enclosing(self.moving, volume).is_none())) {
            let (source, target) = (self.source(&volume.source), self.target(&volume.target));
            let pass = Pass {
                id: Ids.next_id(),
                base: common_pass(source, target).await?,
                last,
            };
            if last && pass.base.is_empty() {
                // Everything must be copied again, and the replica should run meanwhile.
                return Err(Error::unavailable("the copy was interrupted"));
            }
            self.relay(source, target, &pass).await?;
        }
        Ok(self.figures.lock().copied_bytes - before)
    }

    async fn relay(&self, from: NodeVolume<'_>, to: NodeVolume<'_>, pass: &Pass) -> Result<()> {
        let figures = self.figures.clone();
        figures.lock().error.clear();
        let tar = from.send(pass).await?;
        let tar = tar.inspect_ok(move |piece| figures.lock().copied_bytes += piece.len() as u64);
        if let Err(error) = to.receive(pass, Box::pin(tar)).await {
            // A disk error that broke the stream is the better reason.
            let cause = common_pass(from, to).await.err();
            return Err(cause
                .filter(|_| error.class == Class::Unavailable)
                .unwrap_or(error));
        }
        Ok(())
    }

    /// Tells the source what the target has in standby copies, so that the first pass sends only the difference.
    async fn start_from_standbys(&self) -> Result<()> {
        for volume in &self.moving.volumes {
            let (source, target) = (self.source(&volume.source), self.target(&volume.target));
            if target.step(Action::Status).await?.has_standby
                && source.step(Action::Status).await?.reads_manifests
                && common_pass(source, target).await?.is_empty()
            {
                let manifest = Pass {
                    id: Ids.next_id(),
                    base: Pass::MANIFEST.into(),
                    last: false,
                };
                self.relay(target, source, &manifest).await?;
            }
        }
        Ok(())
    }

    async fn on_source(&self, action: Action) -> Result<()> {
        for volume in &self.moving.volumes {
            self.source(&volume.source).step(action.clone()).await?;
        }
        Ok(())
    }

    async fn on_target(&self, action: Action) -> Result<()> {
        for volume in &self.moving.volumes {
            self.target(&volume.target).step(action.clone()).await?;
        }
        Ok(())
    }

    fn source<'a>(&'a self, volume: &'a str) -> NodeVolume<'a> {
        NodeVolume {
            manager: self.manager,
            moving: self.moving,
            node: &self.moving.source,
            volume,
        }
    }

    fn target<'a>(&'a self, volume: &'a str) -> NodeVolume<'a> {
        NodeVolume {
            node: &self.moving.target,
            ..self.source(volume)
        }
    }
}

/// The last pass if both nodes have completed it, else empty.
async fn common_pass(source: NodeVolume<'_>, target: NodeVolume<'_>) -> Result<String> {
    let (sent, received) = tokio::try_join!(source.step(Action::Status), target.step(Action::Status))?;
    Ok(if sent.pass == received.pass {
        sent.pass
    } else {
        String::new()
    })
}
