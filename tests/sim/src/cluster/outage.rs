//! A short run: a cluster with services of every kind suffers given faults, and has to recover without needless harm.

use crate::cluster::fault::{self, Fault};
use crate::cluster::invariants::{convergence, silence};
use crate::cluster::setup::{self, Shape};
use crate::cluster::world::{Inside, World, time};
use crate::cluster::{host, runtime};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::json;
use shoal_node_core_cluster::allocator::{SubnetRequest, networks};
use shoal_raft_objects::network::{NetworkSpec, OVERLAY};
use shoal_raft_objects::{HoldReason, NodeId, NodeState, Object, Proposal, Service, Write};
use std::collections::BTreeMap;
use std::time::Duration;

/// Times are in milliseconds.
const STEP: u64 = 50;
/// The run continues for at least this long after the last fault, since a wrong verdict may come late.
const AFTERMATH: u64 = 5_000;
const RECOVERY_MAX: u64 = 60_000;

#[derive(Clone, Debug)]
pub struct Outage {
    pub seed: u64,
    pub shape: Shape,
    pub faults: Vec<Fault>,
}

#[derive(Default, Debug)]
pub struct Report {
    /// By a host's place: when it was first marked down, and with which hold.
    pub down: BTreeMap<usize, (u64, Option<HoldReason>)>,
    pub sessions_lost: u64,
}

/// The lengths of faults: 1 to 12 s in steps of 0.1 s.
pub fn lengths() -> impl Iterator<Item = u64> {
    (1_000..=12_000).step_by(100)
}

impl Outage {
    /// With three workers.
    pub fn new(seed: u64, managers: u64, faults: Vec<Fault>) -> Self {
        let shape = Shape {
            managers,
            workers: 3,
            managers_work: true,
            heartbeat: None,
            probes: true,
        };
        Self { seed, shape, faults }
    }

    /// Up to three overlapping kinds of trouble. Consecutive seeds sweep the length of the first.
    pub fn draw(seed: u64) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut outage = Self::new(seed, [1, 3, 3, 3, 3, 5][rng.random_range(0..6)], Vec::new());
        outage.shape.probes = rng.random_bool(0.7);
        let hosts = (outage.shape.managers + outage.shape.workers) as usize;
        let lengths: Vec<u64> = lengths().collect();
        let mut length = lengths[seed as usize % lengths.len()];
        for _ in 0..rng.random_range(1..=3) {
            outage.faults.extend(Fault::draw(&mut rng, hosts, length));
            length = lengths[rng.random_range(0..lengths.len())];
        }
        outage
    }

    pub fn run(&self) -> Result<Report, String> {
        let result = setup::with_cluster(self.seed, self.shape, |world| self.play(world));
        result.map_err(|violation| format!("{violation}\n  {self:?}"))
    }

    fn play(&self, world: &World) -> Result<Report, String> {
        let hosts = deploy(world)?;
        let end = self
            .faults
            .iter()
            .map(|fault| fault.during.end)
            .max()
            .unwrap_or(0);
        let (mut checker, mut report, mut now) = (silence::Checker::default(), Report::default(), 0);
        loop {
            fault::apply(world, &hosts, &self.faults, now);
            checker
                .check(&world.borrow())
                .map_err(|why| format!("at {now} ms: {why}"))?;
            now += STEP;
            let observe = |inside: &Inside| {
                for (place, (id, _)) in hosts.iter().enumerate() {
                    if let Some(node) = inside
                        .oracle
                        .state
                        .node(id)
                        .filter(|n| n.status.state == NodeState::Down)
                    {
                        report
                            .down
                            .entry(place)
                            .or_insert((now, node.hold().map(|hold| hold.reason)));
                    }
                }
                checker.check(inside)
            };
            advance(world, observe).map_err(|why| format!("at {now} ms: {why}"))?;
            if now >= end + AFTERMATH && has_settled(&world.borrow(), now - end)? {
                report.sessions_lost = world.borrow().counts.get("sessions lost").copied().unwrap_or(0);
                return Ok(report);
            }
        }
    }
}

/// `observe` is called after each committed entry.
fn advance(world: &World, observe: impl FnMut(&Inside) -> Result<(), String>) -> Result<(), String> {
    host::step(world);
    runtime::advance(Duration::from_millis(STEP));
    world.borrow_mut().commit(observe)
}

/// Fails once the cluster has `waited` too long.
fn has_settled(inside: &Inside, waited: u64) -> Result<bool, String> {
    let is_ready = |id| {
        inside
            .oracle
            .state
            .node(id)
            .is_some_and(|node| node.status.state == NodeState::Ready)
    };
    let settled = match inside
        .hosts
        .iter()
        .find(|(id, host)| host.session.is_none() || !is_ready(id))
    {
        Some((id, _)) => Err(format!("{id} has not returned")),
        None => convergence::check(inside),
    };
    match settled {
        Err(why) if waited > RECOVERY_MAX => Err(format!("no recovery: {why}")),
        settled => Ok(settled.is_ok()),
    }
}

fn settle(world: &World) -> Result<(), String> {
    let mut waited = 0;
    while !has_settled(&world.borrow(), waited)? {
        advance(world, |_| Ok(()))?;
        waited += STEP;
    }
    Ok(())
}

/// Starts the services. Returns each host's node and number, by its place.
fn deploy(world: &World) -> Result<Vec<(NodeId, u64)>, String> {
    world.borrow_mut().calm = true;
    settle(world)?;
    let leader = world
        .borrow()
        .leader()
        .and_then(|m| Some(m.up.as_ref()?.consensus.clone()));
    let leader = leader.ok_or("nobody leads")?;
    let mut spec = NetworkSpec {
        driver: OVERLAY.into(),
        ..Default::default()
    };
    spec.annotations.name = "mesh".into();
    let subnet = SubnetRequest {
        subnet: "10.0.1.0/24".into(),
        ..Default::default()
    };
    let mesh =
        networks::network(&leader.state(), "mesh".into(), spec, &[subnet]).map_err(|e| e.to_string())?;
    let objects = [Object::from(mesh)]
        .into_iter()
        .chain(services().map(Object::from));
    let proposal = Proposal {
        at: time(),
        clock: time(),
        writes: objects.map(Write::Create).collect(),
    };
    runtime::block_on(leader.propose(&proposal)).map_err(|e| e.to_string())?;
    settle(world)?;
    if leader.state().tasks().iter().all(|task| task.lease.is_none()) {
        return Err("no task has a lease".into());
    }
    // Until only heartbeats are sent.
    runtime::advance(Duration::from_secs(1));
    let mut hosts: Vec<_> = world
        .borrow()
        .hosts
        .iter()
        .map(|(id, host)| (id.clone(), host.number))
        .collect();
    hosts.sort_by_key(|(_, number)| (*number != leader.me().id.0, *number));
    Ok(hosts)
}

fn services() -> [Service; 5] {
    let replicas = |count: u64| json!({"Replicated": {"Replicas": count}});
    let at_most_once = json!({"shoal.node-loss": "at-most-once", "shoal.node-loss.lease": "5s"});
    let services = [
        ("web", replicas(3), json!({}), json!([])),
        ("pinned", replicas(1), json!({}), json!(["node.id==worker-0"])),
        ("global", json!({"Global": {}}), json!({}), json!([])),
        (
            "waits",
            replicas(1),
            json!({"shoal.node-loss": "wait"}),
            json!([]),
        ),
        ("writer", replicas(2), at_most_once, json!([])),
    ];
    services.map(|(name, mode, labels, constraints)| {
        let template = json!({
            "ContainerSpec": {"Image": "busybox"},
            "Networks": [{"Target": "mesh"}],
            "Placement": {"Constraints": constraints},
            "RestartPolicy": {"Delay": 200_000_000},
        });
        let spec = json!({"Name": name, "Mode": mode, "Labels": labels, "TaskTemplate": template});
        Service {
            id: name.into(),
            spec: serde_json::from_value(spec).expect("a valid spec"),
            ..Default::default()
        }
    })
}
