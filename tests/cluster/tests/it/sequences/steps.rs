//! The steps of a sequence, and their choice from a seed. Each step is valid in any state, so that shrinking may drop any other.

use super::project::{Role, SITE, Tool};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

#[derive(Debug, Clone, Copy)]
pub struct Step {
    pub action: Action,
    /// The node that the client connects to, or the next one if it is down.
    pub via: usize,
}

/// The node that last had a service's data, or the first or second after it.
#[derive(Debug, Clone, Copy, PartialEq)]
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
    RenameVolume(Tool),
    SecondStack(Tool),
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
    BreakSite(SiteFault),
    Data(DataStep),
    /// Of the database. It is rolled back.
    UpdateImpossibly(Impossible),
    /// The database crashes while its node has no quorum.
    LoseManagers,
    Release(Release),
}

/// A deploy that changes all services, and waits.
#[derive(Debug, Clone, Copy)]
pub struct Release {
    pub flaw: Option<(Role, Flaw)>,
    /// Of the database, which then returns only on confirmation.
    pub changes_image: bool,
    /// Once the command has printed so many lines.
    pub kill: Option<(Victim, usize)>,
}

#[derive(Debug, Clone, Copy)]
pub enum Flaw {
    Exits,
    NoProgram,
    Unhealthy,
}

#[derive(Debug, Clone, Copy)]
pub enum Impossible {
    Constraint,
    Reservation,
    BindSource,
}

impl Impossible {
    pub const ALL: [Impossible; 3] = [Self::Constraint, Self::Reservation, Self::BindSource];
}

#[derive(Debug, Clone, Copy)]
pub enum DataStep {
    /// Restores a snapshot, and then the version that it has replaced.
    RestoreAndReturn,
    /// Once the command has printed so many lines.
    KilledRestore(Victim, usize),
    DamagedRepository,
    Disk(DiskFault),
}

#[derive(Debug, Clone, Copy)]
pub enum Victim {
    Client,
    /// Only its daemon.
    Leader,
    /// The whole host of the database.
    Node,
}

#[derive(Debug, Clone, Copy)]
pub enum DiskFault {
    Unmounted,
    Full,
    /// The host returns without the database's volume.
    Dead,
    Reverted,
}

impl DataStep {
    pub fn all(lines: usize) -> [DataStep; 9] {
        use DataStep::*;
        [
            RestoreAndReturn,
            DamagedRepository,
            Disk(DiskFault::Full),
            KilledRestore(Victim::Client, lines),
            KilledRestore(Victim::Leader, lines),
            KilledRestore(Victim::Node, lines),
            Disk(DiskFault::Unmounted),
            Disk(DiskFault::Dead),
            Disk(DiskFault::Reverted),
        ]
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum SiteFault {
    /// The application keeps running.
    StopsListening,
    /// The new version passes its health check.
    DeploysOnLoopback,
    /// The path to a node carries only so many bytes.
    DropsLargePackets(Place, u32),
    LosesNode(Place),
}

/// Too small for the overlay to adapt to.
pub const UNUSABLE_MTU: u32 = 600;

impl SiteFault {
    pub fn all(node: Place, mtu: u32) -> [SiteFault; 4] {
        use SiteFault::*;
        [
            StopsListening,
            DeploysOnLoopback,
            DropsLargePackets(node, mtu),
            LosesNode(node),
        ]
    }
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

/// Whether the database has backups, and each node's volumes have a disk of their own.
pub fn has_backups(seed: u64) -> bool {
    seed % 3 < 2
}

/// A kind of step that only some seeds draw, so that adding one leaves the other seeds' sequences as they are.
struct Family {
    is_in_seed: fn(u64) -> bool,
    share: f64,
    choose: fn(&mut ChaCha8Rng) -> Action,
}

/// The seeds from this one on consist mostly of releases.
pub const RELEASE_SEEDS: u64 = 1000;

const FAMILIES: &[Family] = &[
    Family {
        is_in_seed: |seed| seed >= RELEASE_SEEDS,
        share: 0.85,
        choose: choose_release,
    },
    Family {
        is_in_seed: has_backups,
        share: 0.2,
        choose: choose_data_step,
    },
    Family {
        is_in_seed: is_protected,
        share: 0.4,
        choose: choose_protection,
    },
    // Each of these takes most of a minute.
    Family {
        is_in_seed: |seed| seed % 5 < 2,
        share: 0.15,
        choose: choose_site_fault,
    },
    Family {
        is_in_seed: |seed| seed % 2 == 1,
        share: 0.3,
        choose: choose_mistake,
    },
    Family {
        is_in_seed: |seed| seed % 4 < 2,
        share: 0.2,
        choose: choose_endurance,
    },
];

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
                let is_drawn = |family: &&Family| (family.is_in_seed)(seed) && rng.random_bool(family.share);
                let choose = match FAMILIES.iter().find(is_drawn) {
                    Some(family) => family.choose,
                    None => choose,
                };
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
    let (flag, lines) = (rng.random::<bool>(), rng.random_range(1..6));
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
        Action::Move(away), Action::Move(away), Action::Backup, Action::Restore(flag.then_some(restored)),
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

fn choose_data_step(rng: &mut ChaCha8Rng) -> Action {
    let all = DataStep::all(rng.random_range(1..5));
    Action::Data(pick(rng, &all))
}

fn choose_site_fault(rng: &mut ChaCha8Rng) -> Action {
    let node = Place(SITE, rng.random_range(0..3));
    let mtu = pick(rng, &[UNUSABLE_MTU, 1000, 1280]);
    Action::BreakSite(pick(rng, &SiteFault::all(node, mtu)))
}

fn choose_mistake(rng: &mut ChaCha8Rng) -> Action {
    let tool = pick(rng, &[Tool::Shoal, Tool::Docker]);
    pick(rng, &[Action::RenameVolume(tool), Action::SecondStack(tool)])
}

fn choose_endurance(rng: &mut ChaCha8Rng) -> Action {
    let update = Action::UpdateImpossibly(pick(rng, &Impossible::ALL));
    pick(rng, &[update, update, Action::LoseManagers])
}

fn choose_release(rng: &mut ChaCha8Rng) -> Action {
    let flaw = pick(rng, &[Flaw::Exits, Flaw::NoProgram, Flaw::Unhealthy]);
    let victim = pick(rng, &[Victim::Client, Victim::Leader]);
    let (role, is_flawed) = (pick(rng, &Role::ALL), rng.random_bool(0.7));
    let (changes_image, lines) = (rng.random_bool(0.3), rng.random_range(2..16));
    Action::Release(Release {
        flaw: is_flawed.then_some((role, flaw)),
        changes_image,
        kill: rng.random_bool(0.8).then_some((victim, lines)),
    })
}

fn repair(action: Action) -> Option<Action> {
    match action {
        Action::Scale(role, 0) => Some(Action::Scale(role, 1)),
        Action::Remove(_) | Action::Deploy(Tool::Docker) | Action::RenameVolume(Tool::Docker) => {
            Some(Action::Deploy(Tool::Shoal))
        }
        Action::Drain { .. } | Action::Interrupt(Interrupted::Drain(_), _) => Some(Action::Activate),
        Action::Down(..) | Action::Protect(Protection::FailOver) => Some(Action::Up),
        Action::Protect(Protection::Standby(false)) => Some(Action::Protect(Protection::Standby(true))),
        _ => None,
    }
}

fn pick<T: Copy>(rng: &mut ChaCha8Rng, all: &[T]) -> T {
    all[rng.random_range(0..all.len())]
}
