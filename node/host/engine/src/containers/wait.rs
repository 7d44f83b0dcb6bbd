//! `docker wait`: registered before it answers, so that nothing that happens after is missed.

use super::Containers;
use crate::error::{Result, system};
use crate::state::View;
use shoal_api_backend::{BoxStream, WaitCondition};
use shoal_api_types::container::{WaitExitError, WaitResponse};
use shoal_node_core_host::lifecycle::State;

impl Containers {
    pub async fn wait(
        &self,
        reference: &str,
        condition: WaitCondition,
    ) -> Result<BoxStream<Result<WaitResponse>>> {
        let handle = self.registry.get(reference)?;
        let mut watch = handle.watch();
        let before = watch.borrow_and_update().clone();
        Ok(Box::pin(futures_util::stream::once(async move {
            let mut last = before.clone();
            loop {
                if met(&before.state, &last, condition) {
                    return Ok(answer(&last));
                }
                if watch.changed().await.is_err() {
                    // The actor has ended with its container, or with the daemon.
                    return match last.phase().is_live() {
                        true => Err(system("the daemon stopped before the container did")),
                        false => Ok(answer(&last)),
                    };
                }
                last = watch.borrow_and_update().clone();
            }
        })))
    }
}

/// `before`: when the wait began.
fn met(before: &State, view: &View, condition: WaitCondition) -> bool {
    let ran = before.shown().counts_as_running();
    let ended = view.state.exits > before.exits || (ran && !view.state.shown().counts_as_running());
    view.gone
        || match condition {
            // The end of a run counts, also when a restart policy begins another one at once.
            WaitCondition::NotRunning => !ran || ended,
            // A start that fails is told to who asked for it; whoever waits goes on waiting, as with Docker.
            WaitCondition::NextExit => ended,
            WaitCondition::Removed => false,
        }
}

fn answer(view: &View) -> WaitResponse {
    // A container that is gone was removed as it was asked to be: the reason why it never ran was told to whoever started it.
    // One that runs again has forgotten its last error.
    let error = (!view.gone && !view.state.error.is_empty()).then(|| WaitExitError {
        message: view.state.error.clone(),
    });
    WaitResponse {
        error,
        status_code: i64::from(view.state.ended_with()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_core_host::lifecycle::Phase;

    fn state(phase: Phase, exits: u64) -> State {
        let mut state = State::default();
        (state.phase, state.exits) = (phase, exits);
        state
    }

    fn met(before: (Phase, u64), now: (Phase, u64), condition: WaitCondition) -> bool {
        let view = View {
            record: Default::default(),
            state: state(now.0, now.1),
            endpoints: Default::default(),
            health: None,
            shim: None,
            gone: false,
        };
        super::met(&state(before.0, before.1), &view, condition)
    }

    #[test]
    fn the_end_of_a_run_counts_whatever_follows() {
        use Phase::*;
        use WaitCondition::*;
        for condition in [NotRunning, NextExit] {
            assert!(!met((Running, 4), (Running, 4), condition));
            assert!(!met((Restarting, 4), (Running, 4), condition));
            for after in [Restarting, Running, Exited] {
                assert!(met((Running, 4), (after, 5), condition), "{after:?}");
            }
            // Stopped between two runs.
            assert!(met((Restarting, 4), (Exited, 4), condition));
        }
        assert!(met((Exited, 4), (Exited, 4), NotRunning) && met((Created, 0), (Created, 0), NotRunning));
        assert!(!met((Exited, 4), (Exited, 4), NextExit) && !met((Created, 0), (Created, 0), NextExit));
        assert!(!met((Running, 4), (Exited, 5), Removed));
    }
}
