//! Faults with a start and a length, on any set of hosts.

use crate::cluster::world::{self, World};
use crate::cluster::{runtime, session};
use rand::RngExt;
use shoal_raft_objects::NodeId;
use std::ops::Range;
use std::time::Duration;

/// Milliseconds that a daemon has for each of the two steps of an orderly stop: the hand-over, and the announcement.
const STOP_STEP: u64 = 300;

/// Hosts by their place before the first fault: the leader is 0, then come the followers, then the workers.
pub type Hosts = Vec<usize>;

#[derive(Clone, PartialEq, Debug)]
pub enum Kind {
    /// SIGSTOP of the daemon.
    Stall,
    /// Packets to and from these hosts are dropped.
    Cut(Hosts),
    /// Only packets to these hosts are dropped.
    CutTo(Hosts),
    /// This share of all packets is dropped.
    Loss(f64),
    /// Each sync of a manager's log takes this long.
    SlowSync(Duration),
    KillDaemon,
    /// SIGTERM.
    StopDaemon,
    PowerOff,
}

#[derive(Clone, Debug)]
pub struct Fault {
    pub kind: Kind,
    pub hosts: Hosts,
    /// In milliseconds.
    pub during: Range<u64>,
}

impl Fault {
    pub fn new(kind: Kind, hosts: &[usize], during: Range<u64>) -> Self {
        Self {
            kind,
            hosts: hosts.to_vec(),
            during,
        }
    }

    /// The same fault `count` times, with `pause` milliseconds in between.
    pub fn flapping(self, pause: u64, count: u64) -> Vec<Self> {
        let Range { start, end } = self.during;
        let shifts = (0..count).map(|n| n * (end - start + pause));
        shifts
            .map(|shift| Self {
                during: start + shift..end + shift,
                ..self.clone()
            })
            .collect()
    }

    /// One random kind of trouble that lasts about `length` milliseconds.
    pub fn draw(rng: &mut impl RngExt, hosts: usize, length: u64) -> Vec<Self> {
        let mut some = || -> Hosts {
            let (one, share) = (
                rng.random_range(0..hosts),
                [0.0, 0.2, 0.6][rng.random_range(0..3)],
            );
            (0..hosts)
                .filter(|n| *n == one || rng.random_bool(share))
                .collect()
        };
        let (targets, peers) = (some(), some());
        let start = rng.random_range(0..40) * 100;
        let kind = match rng.random_range(0..11) {
            0 | 1 => Kind::Stall,
            2 => Kind::Cut(peers),
            3 => Kind::Cut((0..hosts).filter(|n| !targets.contains(n)).collect()),
            4 => Kind::CutTo(peers),
            5 => Kind::Loss(rng.random_range(0.05..0.5)),
            6 => Kind::SlowSync(Duration::from_millis(rng.random_range(100..=length.min(4000)))),
            7 => Kind::KillDaemon,
            8 => Kind::StopDaemon,
            9 => Kind::PowerOff,
            _ => {
                let cold_start = |host| {
                    Self::new(
                        Kind::PowerOff,
                        &[host],
                        start..start + rng.random_range(500..=length),
                    )
                };
                return (0..hosts).map(cold_start).collect();
            }
        };
        match rng.random_bool(0.25) {
            true => Self::new(kind, &targets, start..start + (length / 3).max(STOP_STEP * 3))
                .flapping(rng.random_range(1..20) * 100, 3),
            false => vec![Self::new(kind, &targets, start..start + length)],
        }
    }
}

/// Puts into effect exactly the faults that are active at `now`. `hosts` has each host's node and number, by its place.
pub fn apply(world: &World, hosts: &[(NodeId, u64)], faults: &[Fault], now: u64) {
    let network = world.borrow().network.clone();
    network.heal();
    for (place, (node, number)) in hosts.iter().enumerate() {
        let active = || {
            faults
                .iter()
                .filter(|f| f.during.contains(&now) && f.hosts.contains(&place))
        };
        let powered = !active().any(|fault| fault.kind == Kind::PowerOff);
        let is_stopped = |fault: &Fault| match fault.kind {
            Kind::StopDaemon => now >= fault.during.start + 2 * STOP_STEP,
            _ => fault.kind == Kind::KillDaemon,
        };
        world.borrow_mut().set_power(node, powered);
        set_daemon(world, node, *number, powered && !active().any(is_stopped));
        let mut inside = world.borrow_mut();
        let mut sync = Duration::ZERO;
        for fault in active() {
            match &fault.kind {
                Kind::Stall => inside.stall(node, Duration::from_millis(fault.during.end - now)),
                Kind::Cut(peers) | Kind::CutTo(peers) => {
                    for peer in peers.iter().map(|peer| hosts[*peer].1) {
                        network.cut(*number, peer);
                        if matches!(fault.kind, Kind::Cut(_)) {
                            network.cut(peer, *number);
                        }
                    }
                }
                Kind::Loss(share) => network.set_loss(*number, *share),
                Kind::SlowSync(delay) => sync = *delay,
                Kind::StopDaemon if now >= fault.during.start + STOP_STEP => {
                    if let Some(host) = inside.hosts.get_mut(node) {
                        host.announce_restart();
                    }
                }
                Kind::StopDaemon if now == fault.during.start => {
                    if let Some(manager) = inside.dispatcher(*number) {
                        runtime::spawn_for(manager.owner, async move {
                            let _ = manager
                                .consensus
                                .transfer_leader(None, Duration::from_millis(STOP_STEP))
                                .await;
                        });
                    }
                }
                Kind::StopDaemon | Kind::KillDaemon | Kind::PowerOff => {}
            }
        }
        if let Some(manager) = inside.managers.get(number) {
            manager.disk.slow_down(sync);
        }
    }
}

fn set_daemon(world: &World, node: &NodeId, number: u64, runs: bool) {
    if runs {
        session::start(world, node);
        return world::restart(world, number);
    }
    let mut inside = world.borrow_mut();
    inside.crash(number);
    if let Some(host) = inside.hosts.get_mut(node) {
        host.kill_agent();
    }
}
