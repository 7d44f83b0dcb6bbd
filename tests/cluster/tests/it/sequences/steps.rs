//! The steps of a sequence, and their choice from a seed. Each step is valid in any state, so that shrinking may drop any other.

use super::project::{Role, Tool};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

#[derive(Debug, Clone, Copy)]
pub struct Step {
    pub action: Action,
    /// The node that the client connects to, or the next one if it is down.
    pub via: usize,
}

/// The node that last had a service's data, or the first or second after it.
#[derive(Debug, Clone, Copy)]
pub struct Place(pub Role, pub usize);

#[derive(Debug, Clone, Copy)]
pub enum Action {
    Deploy(Tool),
    Edit(Role),
    Rename {
        role: Role,
        prune: bool,
    },
    Scale(Role, u32),
    Remove(Tool),
    /// Does not wait for the tasks between the two commands.
    RemoveAndDeploy(Tool),
    NewCheckout,
    Rollback,
    RollbackService(Role),
    Drain {
        node: Place,
        move_volumes: bool,
    },
    Activate,
    Move(Place),
    Backup,
    /// Stops the database and restores its last backup, to a node or to the volume's bare name.
    Restore(Option<Place>),
    Prune(Place, Prune),
    /// Sends Ctrl-C once the command has printed so many lines.
    Interrupt(Interrupted, usize),
    Down(Place, Outage),
    Up,
    Protect(Protection),
}

#[derive(Debug, Clone, Copy)]
pub enum Protection {
    /// Adds or removes the label.
    Standby(bool),
    Promote,
    /// Crashes the database's host, and promotes its copy.
    FailOver,
    RunBackup,
    RestoreBackup(Place),
}

#[derive(Debug, Clone, Copy)]
pub enum Prune {
    AnonymousVolumes,
    AllVolumes,
    System,
}

#[derive(Debug, Clone, Copy)]
pub enum Interrupted {
    Deploy,
    Move(Place),
    Drain(Place),
}

#[derive(Debug, Clone, Copy)]
pub enum Outage {
    Shutdown,
    Crash,
    /// Its containers keep writing.
    DaemonKilled,
}

/// Whether the database has backups and a standby copy in this seed's sequence.
pub fn is_protected(seed: u64) -> bool {
    seed.is_multiple_of(3)
}

/// A longer sequence of the same seed begins with the shorter one.
pub fn generate(seed: u64, count: usize) -> Vec<Step> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    // Each of these undoes an earlier step. Without them, most of a sequence would find no service running.
    let mut repairs: Vec<Action> = Vec::new();
    let step = |_| {
        let action = if rng.random_range(0..repairs.len() + 3) < repairs.len() {
            repairs.remove(rng.random_range(0..repairs.len()))
        } else {
            let is_one_down = repairs.iter().any(|repair| matches!(repair, Action::Up));
            let action = loop {
                let protects = is_protected(seed) && rng.random_bool(0.4);
                let choose = if protects { choose_protection } else { choose };
                match choose(&mut rng) {
                    Action::Down(..) | Action::Protect(Protection::FailOver) if is_one_down => {}
                    action => break action,
                }
            };
            repairs.extend(repair(action));
            action
        };
        Step {
            action,
            via: rng.random_range(0..3),
        }
    };
    (0..count).map(step).collect()
}

fn choose(rng: &mut ChaCha8Rng) -> Action {
    let role = pick(rng, &Role::ALL);
    let tool = pick(rng, &[Tool::Shoal, Tool::Docker]);
    let (home, away) = (Place(role, 0), Place(role, rng.random_range(1..3)));
    let (flag, lines) = (rng.random(), rng.random_range(1..6));
    let outage = pick(rng, &[Outage::Shutdown, Outage::Crash, Outage::DaemonKilled]);
    let prune = pick(rng, &[Prune::AnonymousVolumes, Prune::AllVolumes, Prune::System]);
    let interrupted = pick(
        rng,
        &[
            Interrupted::Deploy,
            Interrupted::Move(away),
            Interrupted::Drain(home),
        ],
    );
    let restored = Place(Role::Db, rng.random_range(0..3));
    #[rustfmt::skip]
    let actions = [
        Action::Deploy(Tool::Shoal), Action::Deploy(Tool::Docker), Action::Edit(role), Action::NewCheckout,
        Action::Rename { role, prune: true }, Action::Rename { role, prune: false },
        Action::Scale(role, 0), Action::Scale(role, 0), Action::Remove(tool), Action::RemoveAndDeploy(tool),
        Action::Rollback, Action::RollbackService(role),
        Action::Drain { node: home, move_volumes: true }, Action::Drain { node: home, move_volumes: false },
        Action::Move(away), Action::Move(away), Action::Backup, Action::Restore(Some(restored).filter(|_| flag)),
        Action::Prune(home, prune), Action::Interrupt(interrupted, lines), Action::Down(home, outage), Action::Down(home, outage),
    ];
    pick(rng, &actions)
}

fn choose_protection(rng: &mut ChaCha8Rng) -> Action {
    use Protection::*;
    let restore = RestoreBackup(Place(Role::Db, rng.random_range(0..3)));
    Action::Protect(pick(
        rng,
        &[
            Standby(false),
            Promote,
            Promote,
            FailOver,
            FailOver,
            RunBackup,
            restore,
        ],
    ))
}

fn repair(action: Action) -> Option<Action> {
    match action {
        Action::Scale(role, 0) => Some(Action::Scale(role, 1)),
        Action::Remove(_) | Action::Deploy(Tool::Docker) => Some(Action::Deploy(Tool::Shoal)),
        Action::Drain { .. } | Action::Interrupt(Interrupted::Drain(_), _) => Some(Action::Activate),
        Action::Down(..) | Action::Protect(Protection::FailOver) => Some(Action::Up),
        Action::Protect(Protection::Standby(false)) => Some(Action::Protect(Protection::Standby(true))),
        _ => None,
    }
}

fn pick<T: Copy>(rng: &mut ChaCha8Rng, all: &[T]) -> T {
    all[rng.random_range(0..all.len())]
}
