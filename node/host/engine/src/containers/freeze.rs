//! Bounded freezes of all writers of some volumes, for a consistent point. They bypass the containers' actors, and change
//! no state that a user sees.

use super::Containers;
use super::volume_writes::{Observer, Scope};
use crate::error::{Error, Result, conflict, failed, not_implemented};
use futures_util::future::try_join_all;
use shoal_node_core_host::task::TASK_ID;
use shoal_node_drivers_shim::{self as shim, Hold, Shim};
use std::time::{Duration, Instant};

/// Keeps an absurd bound from overflowing a clock.
const BOUND_MAX: Duration = Duration::from_secs(24 * 3600);

/// Dropping it thaws. So do the shims, at the deadline or when the daemon dies.
pub struct Frozen {
    /// With the containers' names.
    holds: Vec<(String, Hold)>,
    observer: Observer,
    since: Instant,
    deadline: Instant,
}

/// Why whatever was read during a freeze is not a consistent point.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FreezeBroken {
    #[error("the freeze reached its time limit")]
    Expired,
    #[error("{0} during the freeze")]
    Disturbed(String),
}

impl Frozen {
    pub fn deadline(&self) -> Instant {
        self.deadline
    }

    /// Returns the length of the freeze, if nothing can have written to the volumes during it.
    pub fn thaw(self) -> Result<Duration, FreezeBroken> {
        match self.holds.iter().find(|(_, hold)| !hold.is_intact()) {
            Some(_) if Instant::now() >= self.deadline => Err(FreezeBroken::Expired),
            Some((name, _)) => Err(FreezeBroken::Disturbed(format!(
                "container {name} or its watchdog ended"
            ))),
            None => match self.observer.disturbance() {
                Some(write) => Err(FreezeBroken::Disturbed(format!("{write} began"))),
                None if self.holds.is_empty() => Ok(Duration::ZERO),
                None => Ok(self.since.elapsed()),
            },
        }
    }
}

impl Containers {
    /// Counts the writers of these volumes, and fails if one cannot be frozen.
    pub async fn check_freeze(&self, volumes: &[String]) -> Result<usize> {
        self.prepare_writers(&Scope::new(self.actors.volumes(), volumes))
            .await
            .map(|writers| writers.len())
    }

    /// Freezes every container that can write to one of these volumes, for at most `bound`.
    pub async fn freeze(&self, volumes: &[String], bound: Duration) -> Result<Frozen> {
        let scope = Scope::new(self.actors.volumes(), volumes);
        // First, so that a container that starts is either listed or observed.
        let observer = self.actors.volume_writes.observe(&scope).await?;
        let writers = self.prepare_writers(&scope).await?;
        let since = Instant::now();
        let deadline = since + bound.min(BOUND_MAX);
        let holds = writers.into_iter().map(|(name, shim)| async move {
            let hold = shim.hold(deadline).await.map_err(|e| not_frozen(&name, e))?;
            Ok::<_, Error>((name, hold))
        });
        let holds = try_join_all(holds).await?;
        Ok(Frozen {
            holds,
            observer,
            since,
            deadline,
        })
    }

    /// Returns the sorted names of the live containers that can write to these volumes, and whether each is a task.
    pub fn writers(&self, volumes: &[String]) -> Vec<(String, bool)> {
        let scope = Scope::new(self.actors.volumes(), volumes);
        let mut writers = Vec::new();
        for handle in self.registry.all() {
            let view = handle.view();
            if !view.gone && view.phase().is_live() && scope.is_writable_by(&view.record) {
                writers.push((
                    view.record.name.clone(),
                    view.record.config.labels.contains_key(TASK_ID),
                ));
            }
        }
        writers.sort();
        writers
    }

    async fn prepare_writers(&self, scope: &Scope) -> Result<Vec<(String, Shim)>> {
        let mut writers = Vec::new();
        for handle in self.registry.all() {
            let view = handle.view();
            if view.gone || !view.phase().is_live() || !scope.is_writable_by(&view.record) {
                continue;
            }
            let name = view.record.name.clone();
            let shim = view
                .shim
                .clone()
                .ok_or_else(|| not_frozen(&name, shim::Error::Gone))?;
            if !shim.prepare_holds().await.map_err(|e| not_frozen(&name, e))? {
                let command = match view.record.config.labels.get("com.docker.swarm.service.name") {
                    Some(service) => format!("shoal service update --force {service}"),
                    None => format!("shoal restart {name}"),
                };
                return Err(not_implemented(format!(
                    "cannot freeze container {name}: it runs under the shim of an older release; restart the container with `{command}`"
                )));
            }
            writers.push((name, shim));
        }
        Ok(writers)
    }
}

fn not_frozen(name: &str, error: shim::Error) -> Error {
    match error {
        shim::Error::Gone => conflict(format!("could not freeze container {name}: it is stopping")),
        error => failed(format!("could not freeze container {name}"), error),
    }
}
