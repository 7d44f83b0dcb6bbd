//! The owner's side: renewals, rounds, and the health of its data.

use super::{Body, Node, Snapshot, Standbys, disk, named};
use crate::plane::world::World;
use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind};
use shoal_api_types::transfer::VolumeIdentity;
use shoal_node_core_cluster::standby::rules;
use shoal_raft_objects::standby::{Point, Versions, VolumeVersion};
use shoal_raft_objects::{Duty, NodeId, StandbyOrder, TaskId};

fn sends(order: &&StandbyOrder) -> bool {
    order.duty == Duty::Send && !order.peer.is_empty()
}

fn check_versions(
    world: &World,
    id: &NodeId,
    order: &StandbyOrder,
    required: &Versions,
) -> Option<StandbyProblem> {
    let volumes = world.hosts[id].agent.disk.as_ref()?.0.iter();
    let found = volumes.filter_map(|(name, volume)| Some((name.clone(), volume.version()?)));
    rules::check_versions(&order.name, required, &found.collect()).err()
}

pub(super) fn problem(
    world: &World,
    id: &NodeId,
    node: &Node,
    order: &StandbyOrder,
) -> Option<StandbyProblem> {
    match node.is_disk_dead {
        true => Some(named(StandbyProblemKind::SourceFailed)),
        false => check_versions(world, id, order, &order.versions)
            .or_else(|| node.rounds.get(&order.id)?.1.clone()),
    }
}

/// Volumes get their identities only in a round, so a new one has a placeholder here.
pub(super) fn restored(world: &World, id: &NodeId, order: &StandbyOrder) -> Option<Point> {
    let mut found = Point::default();
    for (name, volume) in &world.hosts[id].agent.disk.as_ref()?.0 {
        let version = volume.version().unwrap_or_else(|| VolumeVersion {
            id: "new".into(),
            origins: volume.origins.iter().map(u64::to_string).collect(),
            ..VolumeVersion::default()
        });
        let identity = VolumeIdentity {
            id: version.id.clone(),
            filled: volume.is_filled,
        };
        found.identities.insert(name.clone(), identity);
        found.versions.insert(name.clone(), version);
    }
    rules::is_restored(&order.versions, &found).then_some(found)
}

impl Standbys {
    /// An orderly shutdown, with its last rounds.
    pub fn shut_down(&mut self, world: &mut World, id: &NodeId) {
        if let Some(host) = world.hosts.get(id).filter(|host| host.alive) {
            let stopped = host.agent.containers().map(|task| task.id.clone()).collect();
            let mut node = self.nodes.remove(id).unwrap_or_default();
            if !node.is_stopped {
                self.send_rounds(world, id, &mut node, Some(stopped));
            }
            self.nodes.insert(id.clone(), node);
        }
        world.shut_down(id.as_str());
    }

    pub(super) fn send_renewals(&mut self, world: &mut World, id: &NodeId, node: &Node) {
        for order in node
            .orders
            .iter()
            .filter(sends)
            .filter(|order| !order.tasks.is_empty())
        {
            let leases = world.hosts[id].agent.containers().filter_map(|task| task.lease);
            let lease = leases.min().filter(|_| node.is_stopped);
            if lease.is_some() || !node.is_stopped {
                let body = Body::Renew(world.now, lease.unwrap_or_default());
                self.send(world, id, order, body);
            }
        }
    }

    pub(super) fn send_rounds(
        &mut self,
        world: &mut World,
        id: &NodeId,
        node: &mut Node,
        stopped: Option<Vec<TaskId>>,
    ) {
        let now = world.now;
        for order in node.orders.iter().filter(sends).filter(|_| !node.is_disk_dead) {
            let round = node.rounds.entry(order.id.clone()).or_default();
            if (stopped.is_none() && now.since(round.0) < order.settings.interval)
                || self.is_behind(world, id, order)
            {
                continue;
            }
            let mut snapshot = Snapshot::default();
            let point = &mut snapshot.point;
            (point.epoch, point.generation, point.taken_at) = (order.epoch, order.generation, now);
            point.stopped_tasks = stopped.clone().unwrap_or_default();
            for (name, volume) in disk(world, id)
                .iter_mut()
                .filter(|(name, _)| order.volumes.contains(name))
            {
                self.identities += 1;
                volume.sequence += 1;
                let id = volume.identity.get_or_insert(self.identities).to_string();
                point.identities.insert(
                    name.clone(),
                    VolumeIdentity {
                        id,
                        filled: volume.is_filled,
                    },
                );
                point
                    .versions
                    .extend(volume.version().map(|version| (name.clone(), version)));
                snapshot.volumes.insert(name.clone(), volume.records.clone());
            }
            *round = (now, rules::check_source(order, None, &point.identities).err());
            if round.1.is_none() {
                self.send(world, id, order, Body::Round(snapshot));
            }
        }
    }

    /// The checks of both nodes at the start of a round, whose messages are not modelled.
    fn is_behind(&self, world: &World, id: &NodeId, order: &StandbyOrder) -> bool {
        let copy = self
            .nodes
            .get(&order.peer)
            .and_then(|peer| peer.copies.get(&order.id));
        let of_standby = rules::required_versions(copy.map(|copy| &copy.point), order.epoch, order.epoch);
        [&order.versions, &of_standby]
            .iter()
            .any(|required| check_versions(world, id, order, required).is_some())
    }
}
