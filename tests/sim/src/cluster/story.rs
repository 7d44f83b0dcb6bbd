//! A run from one seed: a cluster is made, users and faults have their way, and in between it has to come to rest.

use crate::cluster::setup::{self, Shape};
use crate::cluster::world::World;
use crate::cluster::{host, invariants, nemesis, runtime, user};
use rand::RngExt;
use std::collections::BTreeMap;
use std::time::Duration;

const STEP: Duration = Duration::from_millis(25);
/// A cycle of steps: some with users and faults, then rest until everything is as it should be.
const CYCLE: u64 = 2000;
const WILD: u64 = 1400;
const SHAPE: Shape = Shape {
    managers: 3,
    workers: 5,
    managers_work: false,
    heartbeat: None,
    probes: true,
};

#[derive(Debug)]
pub struct Report {
    pub fingerprint: String,
    pub entries: u64,
    pub decisions: u64,
    pub refused: u64,
    pub terms: usize,
    pub counts: BTreeMap<&'static str, u64>,
}

/// Runs `steps` steps from `seed`. The error says at which step what was violated.
pub fn run(seed: u64, steps: u64) -> Result<Report, String> {
    setup::with_cluster(seed, SHAPE, |world| play(world, seed, steps))
}

fn play(world: &World, seed: u64, steps: u64) -> Result<Report, String> {
    for step in 0..steps {
        if step % CYCLE < WILD {
            nemesis::act(world, STEP * (WILD - step % CYCLE) as u32);
            if world.borrow_mut().rng.random_bool(0.1) {
                user::act(world);
            }
        } else {
            rest(world, step % CYCLE == WILD);
        }
        host::step(world);
        runtime::advance(STEP);
        let at = |what| move |error: String| format!("seed {seed}, step {step}: {what}: {error}");
        world
            .borrow_mut()
            .commit(|_| Ok(()))
            .map_err(at("committed entries"))?;
        check(world, step).map_err(at("invariant"))?;
        if step % CYCLE == CYCLE - 1 {
            let inside = world.borrow();
            invariants::convergence::check(&inside).map_err(at("convergence"))?;
            invariants::acknowledged::all_found(&inside).map_err(at("acknowledged writes"))?;
        }
    }
    Ok(report(world))
}

fn report(world: &World) -> Report {
    let inside = world.borrow();
    let trace = &inside.oracle.trace;
    Report {
        fingerprint: trace.fingerprint(),
        entries: trace.entries,
        decisions: trace.decisions,
        refused: inside.oracle.refused,
        terms: inside.oracle.leaders.len(),
        counts: inside.counts.clone(),
    }
}

/// No more faults. Whatever was drained is opened again, or there would be nowhere to run.
fn rest(world: &World, begins: bool) {
    nemesis::calm(world);
    let leader = {
        let inside = world.borrow();
        inside
            .leader()
            .and_then(|m| m.up.as_ref())
            .map(|up| up.consensus.clone())
    };
    let Some(consensus) = leader else { return };
    let state = consensus.state();
    let proposal = user::activate_all(&state);
    if begins || !proposal.writes.is_empty() {
        runtime::spawn_for(0, async move {
            // Refused when somebody was faster; then it is tried again in the next step.
            let _ = consensus.propose(&proposal).await;
        });
    }
}

fn check(world: &World, step: u64) -> Result<(), String> {
    let mut inside = world.borrow_mut();
    invariants::election_safety::check(&mut inside)?;
    invariants::acknowledged::check(&mut inside)?;
    if step.is_multiple_of(10) {
        invariants::leader_completeness::check(&inside)?;
    }
    if step.is_multiple_of(20) {
        invariants::state_machine::check(&inside)?;
        invariants::log_matching::check(&inside)?;
    }
    Ok(())
}
