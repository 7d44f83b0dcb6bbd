//! Forms a simulated cluster.

use crate::cluster::host::Host;
use crate::cluster::world::{self, World, time};
use crate::cluster::{nemesis, runtime, session};
use shoal_raft_consensus::{FIRST, Peer};
use shoal_raft_objects::node::ManagerStatus;
use shoal_raft_objects::{
    Cluster, FeatureLevel, Membership, Node, NodeDescription, NodeId, NodeSpec, Object, Proposal, RaftId,
    Role, Write,
};
use std::time::Duration;

/// The first worker's number on the network, apart from all Raft ids.
const WORKER_NUMBERS: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub managers: u64,
    pub workers: u64,
    /// The managers have agents and run tasks.
    pub managers_work: bool,
    /// `--dispatcher-heartbeat`
    pub heartbeat: Option<Duration>,
    /// Hosts can be probed on the data path.
    pub probes: bool,
}

pub fn with_cluster<T>(
    seed: u64,
    shape: Shape,
    run: impl FnOnce(&World) -> Result<T, String>,
) -> Result<T, String> {
    runtime::reset(seed);
    let world = world::new();
    // However this ends, tasks go while the executor is still there: they hold the world and the world holds them.
    let _end = End(world.clone());
    world.borrow_mut().probes = shape.probes;
    runtime::block_on(start_managers(&world, shape))?;
    // Until all managers accept sessions, so that the agents spread over them.
    runtime::advance(Duration::from_millis(700));
    let mut hosts: Vec<(NodeId, u64)> = (0..shape.workers)
        .map(|n| (worker(n).id, WORKER_NUMBERS + n))
        .collect();
    if shape.managers_work {
        hosts.extend(
            world
                .borrow()
                .managers
                .iter()
                .map(|(id, m)| (m.peer.node.clone(), *id)),
        );
    }
    for (node, number) in hosts {
        world.borrow_mut().hosts.insert(node.clone(), Host::new(number));
        session::start(&world, &node);
    }
    run(&world)
}

struct End(World);
impl Drop for End {
    fn drop(&mut self) {
        runtime::reset(0);
        let managers = std::mem::take(&mut self.0.borrow_mut().managers);
        self.0.borrow().network.unplug_all();
        drop(managers);
    }
}

async fn start_managers(world: &World, shape: Shape) -> Result<(), String> {
    world.borrow_mut().add(Peer {
        id: FIRST,
        node: "manager-0".into(),
        addr: "manager-0:2377".into(),
    });
    world::start(world, FIRST.0).await;
    let first = world
        .borrow()
        .dispatcher(FIRST.0)
        .ok_or("the first manager does not start")?;
    first.consensus.bootstrap().await.map_err(|e| e.to_string())?;
    first
        .consensus
        .propose(&first_writes(shape))
        .await
        .map_err(|e| e.to_string())?;
    for n in 1..shape.managers {
        nemesis::join(world.clone(), first.consensus.clone(), format!("manager-{n}")).await?;
    }
    Ok(())
}

fn node(name: &str, role: Role) -> Node {
    let mut description = NodeDescription {
        nano_cpus: 4_000_000_000,
        memory_bytes: 8 << 30,
        os: "linux".into(),
        architecture: "x86_64".into(),
        ..Default::default()
    };
    description.set_feature_level(FeatureLevel::CURRENT);
    Node {
        id: name.into(),
        spec: NodeSpec {
            name: name.into(),
            role,
            ..Default::default()
        },
        role,
        membership: Membership::Accepted,
        description,
        ..Default::default()
    }
}

fn worker(n: u64) -> Node {
    node(&format!("worker-{n}"), Role::Worker)
}

/// Raft id 0 becomes the index of the write that creates the node.
pub fn manager_node(name: &str, raft_id: RaftId) -> Node {
    Node {
        manager: Some(ManagerStatus {
            raft_id,
            addr: format!("{name}:2377"),
        }),
        ..node(name, Role::Manager)
    }
}

fn first_writes(shape: Shape) -> Proposal {
    let mut cluster = Cluster {
        id: "cluster".into(),
        ..Default::default()
    };
    if let Some(period) = shape.heartbeat {
        cluster.spec.heartbeat_period = period.as_nanos() as i64;
        cluster.spec.heartbeat_grace = 3 * cluster.spec.heartbeat_period;
    }
    let nodes = (0..shape.workers)
        .map(worker)
        .chain([manager_node("manager-0", FIRST)]);
    let all = [Object::from(cluster)].into_iter().chain(nodes.map(Object::from));
    Proposal {
        at: time(),
        writes: all.map(Write::Create).collect(),
        ..Default::default()
    }
}
