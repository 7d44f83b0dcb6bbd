//! The nodes' side of standby copies: stored orders, rounds, renewals and reports, as messages that are delayed or lost.
//!
//! Every decision is made by `core/cluster/standby`, unless a test sets a [`Flaw`].

mod owner;

use crate::plane::disk::Volume;
use crate::plane::world::World;
use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind};
use shoal_node_core_cluster::standby::rules::{self, Peer};
use shoal_node_core_cluster::standby::{orders, report};
use shoal_raft_objects::standby::Point;
use shoal_raft_objects::{Duty, NodeId, StandbyId, StandbyOrder, StandbyReport, Time};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Between two calls of [`Standbys::tick`].
pub const TICK: Duration = Duration::from_millis(400);

/// A safety rule that the nodes break, to show that the checks notice.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flaw {
    LeaseNeverEnds,
    FenceStillRenews,
    LeaseCountsFromGrant,
    AgeIsZero,
    PartialCopyCounts,
    RoundIsNotAtomic,
    OldDataIsDeleted,
}

#[derive(Default)]
pub struct Standbys {
    pub nodes: BTreeMap<NodeId, Node>,
    /// Messages from the first node to the second are lost.
    pub cuts: BTreeSet<(NodeId, NodeId)>,
    /// In milliseconds.
    pub delay_max: u64,
    pub flaw: Option<Flaw>,
    /// The activations that the managers have recorded, each with its volumes.
    pub activated: Vec<(NodeId, Vec<String>)>,
    in_flight: Vec<(Time, NodeId, Message)>,
    identities: u64,
}

#[derive(Default)]
pub struct Node {
    pub copies: BTreeMap<StandbyId, Snapshot>,
    /// The volumes that were set aside, by their former names.
    pub kept: Vec<(String, Vec<u64>)>,
    /// The daemon does not run, while containers may.
    pub is_stopped: bool,
    /// Leases are renewed meanwhile.
    pub has_renewer: bool,
    /// No round succeeds. Containers still acknowledge writes, so only their leases stop them.
    pub is_disk_dead: bool,
    /// The standby copies that were set aside.
    pub spared: Vec<Snapshot>,
    /// Until then the owner's tasks are known to run without its daemon.
    without_daemon: Time,
    orders: Vec<StandbyOrder>,
    booted: Time,
    /// The last grant, or the daemon's start.
    granted: Time,
    /// The time and the outcome of the last round.
    rounds: BTreeMap<StandbyId, (Time, Option<StandbyProblem>)>,
    session: Session,
}

/// It delivers in order, and ends with the connection.
#[derive(Default)]
struct Session {
    /// The log index of the last orders that were sent.
    index: u64,
    orders: Option<(Time, Vec<StandbyOrder>)>,
    is_live: bool,
    reports: Option<(Time, Vec<StandbyReport>)>,
    reported: Vec<StandbyReport>,
}

#[derive(Clone, Default)]
pub struct Snapshot {
    pub point: Point,
    pub volumes: BTreeMap<String, Vec<u64>>,
}

struct Message {
    id: StandbyId,
    from: Peer,
    body: Body,
}

enum Body {
    Round(Snapshot),
    /// With the time at which the request was sent, and the lease if no daemon runs.
    Renew(Time, Duration),
    Grant(Time),
}

fn named(kind: StandbyProblemKind) -> StandbyProblem {
    StandbyProblem {
        kind,
        message: kind.name().into(),
    }
}

fn disk<'a>(world: &'a mut World, id: &NodeId) -> &'a mut BTreeMap<String, Volume> {
    let host = world.hosts.get_mut(id).expect("a host");
    &mut host.agent.disk.get_or_insert_default().0
}

impl Standbys {
    pub fn tick(&mut self, world: &mut World) {
        for id in world.hosts.keys().cloned().collect::<Vec<_>>() {
            let (mut node, host) = (self.nodes.remove(&id).unwrap_or_default(), &world.hosts[&id]);
            let (runs, is_connected) = (host.alive && !node.is_stopped, host.connected);
            if !host.alive {
                (node.booted, node.has_renewer) = (world.now, false);
            }
            let renews = runs || (node.has_renewer && !node.is_disk_dead);
            let arrived = self
                .in_flight
                .extract_if(.., |(at, to, _)| *to == id && *at <= world.now);
            for (_, _, message) in arrived.collect::<Vec<_>>() {
                let listens = runs || (renews && matches!(message.body, Body::Grant(_)));
                let is_lost = !listens || self.cuts.contains(&(message.from.node.clone(), id.clone()));
                self.receive(world, (&id, &mut node), message, is_lost);
            }
            if renews {
                self.send_renewals(world, &id, &node);
            }
            match runs {
                true => self.send_rounds(world, &id, &mut node, None),
                false => node.granted = world.now,
            }
            match runs && is_connected {
                true => self.converse(world, &id, &mut node),
                false => node.session = Session::default(),
            }
            self.nodes.insert(id, node);
        }
    }

    /// Most messages are quick.
    fn arrival(&self, world: &mut World) -> Time {
        let max = if world.dice.chance(25) { self.delay_max } else { 0 };
        world.now.after(world.dice.millis(0, max))
    }

    fn send(&mut self, world: &mut World, from: &NodeId, order: &StandbyOrder, body: Body) {
        let from = Peer {
            node: from.clone(),
            epoch: order.epoch,
            generation: order.generation,
        };
        self.in_flight.push((
            self.arrival(world),
            order.peer.clone(),
            Message {
                id: order.id.clone(),
                from,
                body,
            },
        ));
    }

    fn receive(
        &mut self,
        world: &mut World,
        (id, node): (&NodeId, &mut Node),
        message: Message,
        is_lost: bool,
    ) {
        let (from, flaw) = (&message.from, self.flaw);
        for order in node.orders.iter().filter(|order| order.id == message.id) {
            match &message.body {
                Body::Round(new) if rules::accepts_round(order, from) => {
                    let old = node.copies.get(&order.id);
                    // A node has one round at a time, so none overtakes another.
                    if old.is_some_and(|old| {
                        (old.point.taken_at, old.point.stopped_tasks.len())
                            >= (new.point.taken_at, new.point.stopped_tasks.len())
                    }) || rules::check_source(order, old.map(|old| &old.point), &new.point.identities)
                        .is_err()
                    {
                        continue;
                    }
                    let mut new = new.clone();
                    match (is_lost, flaw, old) {
                        (false, ..) => {}
                        (_, Some(Flaw::PartialCopyCounts), None) => {
                            new.volumes.values_mut().for_each(Vec::clear)
                        }
                        (_, Some(Flaw::RoundIsNotAtomic), Some(_)) => {
                            new.volumes.values_mut().for_each(|records| records.push(0))
                        }
                        _ => continue,
                    }
                    node.spared.extend(
                        old.filter(|old| !rules::succeeds(&new.point, &old.point, order.replaced))
                            .cloned(),
                    );
                    node.copies.insert(order.id.clone(), new);
                }
                Body::Renew(sent, lease) if !is_lost => {
                    if from.is_named_by(order) {
                        node.without_daemon = world.now.after(*lease);
                    }
                    let is_flawed =
                        flaw == Some(Flaw::FenceStillRenews) && matches!(order.duty, Duty::Fence(_));
                    if rules::grants_renewal(order, from) || is_flawed {
                        node.granted = world.now;
                        self.send(world, id, order, Body::Grant(*sent));
                    }
                }
                Body::Grant(sent) if !is_lost => {
                    let since = match flaw {
                        Some(Flaw::LeaseCountsFromGrant) => world.now,
                        Some(Flaw::LeaseNeverEnds) => world.now.after(Duration::from_secs(3600)),
                        _ => *sent,
                    };
                    let agent = &mut world.hosts.get_mut(id).expect("a host").agent;
                    rules::renewed_tasks(order, from)
                        .iter()
                        .for_each(|task| agent.extend_lease(task, since));
                }
                _ => {}
            }
        }
    }

    fn converse(&mut self, world: &mut World, id: &NodeId, node: &mut Node) {
        let now = world.now;
        if node.session.orders.is_none() && node.session.index != world.state.applied() {
            node.session.index = world.state.applied();
            node.session.orders = Some((self.arrival(world), orders(&world.state, id)));
        }
        if let Some((_, new)) = node.session.orders.take_if(|(at, _)| *at <= now) {
            // New versions alone start no round.
            for old in &mut node.orders {
                if let Some(same) = new.iter().find(|new| (&new.id, new.duty) == (&old.id, old.duty)) {
                    old.versions.clone_from(&same.versions);
                }
            }
            for order in new
                .iter()
                .filter(|order| !node.orders.contains(order))
                .collect::<Vec<_>>()
            {
                node.rounds.remove(&order.id);
                node.session.reported.clear();
                self.carry_out(world, id, node, order);
            }
            (node.orders, node.session.is_live) = (new, true);
        }
        if node.session.is_live && node.session.reports.is_none() {
            let reports: Vec<_> = node
                .orders
                .iter()
                .map(|order| self.observe(world, id, node, order))
                .collect();
            let timeless = |report: &StandbyReport| StandbyReport {
                age: None,
                quiet: Duration::ZERO,
                ..report.clone()
            };
            let content: Vec<_> = reports.iter().map(timeless).collect();
            if content != node.session.reported {
                (node.session.reported, node.session.reports) =
                    (content, Some((self.arrival(world), reports)));
            }
        }
        for one in node
            .session
            .reports
            .take_if(|(at, _)| *at <= now)
            .unwrap_or_default()
            .1
        {
            // These managers forget no epoch, so the time since the owner's first report decides nothing.
            let writes = report(&world.state, id, &one, now.into(), std::time::Duration::ZERO);
            if let Some(record) = world.state.standby(&one.id).filter(|_| !writes.is_empty()) {
                self.activated
                    .extend((one.duty == Duty::Activate).then(|| (id.clone(), record.volumes.clone())));
                world.must(writes);
            }
        }
    }

    fn carry_out(&self, world: &mut World, id: &NodeId, node: &mut Node, order: &StandbyOrder) {
        let mut copy = match order.duty {
            Duty::Discard => {
                return node
                    .spared
                    .extend(node.copies.remove(&order.id).filter(|_| order.spares));
            }
            Duty::Activate if node.copies.contains_key(&order.id) => node.copies.remove(&order.id),
            Duty::Retire => None,
            _ => return,
        };
        for name in &order.volumes {
            world
                .hosts
                .get_mut(id)
                .expect("a host")
                .agent
                .kill_users(name, world.now);
            let old = disk(world, id)
                .remove(name)
                .filter(|_| self.flaw != Some(Flaw::OldDataIsDeleted));
            node.kept.extend(old.map(|old| (name.clone(), old.records)));
            if let Some(copy) = &mut copy {
                let records = copy
                    .volumes
                    .remove(name)
                    .expect("a promoted copy has all volumes");
                disk(world, id).insert(name.clone(), Volume::filled(records));
            }
        }
    }

    fn observe(&self, world: &World, id: &NodeId, node: &Node, order: &StandbyOrder) -> StandbyReport {
        let since = |time| world.now.since(time).mul_f64(world.hosts[id].agent.clock_rate);
        let point = node.copies.get(&order.id).map(|copy| copy.point.clone());
        let taken = point
            .as_ref()
            .map(|point| point.taken_at)
            .filter(|at| *at > node.booted);
        StandbyReport {
            age: if self.flaw == Some(Flaw::AgeIsZero) {
                Some(Duration::ZERO)
            } else {
                taken.map(since)
            },
            point,
            quiet: since(node.granted),
            done: true,
            restored: owner::restored(world, id, order),
            problem: match order.duty {
                Duty::Send => owner::problem(world, id, node, order),
                Duty::Receive { .. } | Duty::Fence(_) if node.without_daemon > world.now => {
                    Some(named(StandbyProblemKind::DaemonStopped))
                }
                _ => None,
            },
            ..order.report()
        }
    }
}
