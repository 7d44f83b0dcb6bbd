//! The world with disks, the leader's work on them, and the checks of what the containers find there.

use super::file::{File, ROLE};
use super::restores::{Stage, Version};
use shoal_api_types::labels::VOLUME_GROUP;
use shoal_node_core_cluster::volumes::survey::{self, Reports};
use shoal_node_core_cluster::{explain, moves};
use shoal_raft_objects::service::ModeKind;
use shoal_raft_objects::{
    FoundVolume, MoveOutcome, MovePhase, MovedVolume, NodeId, ReplicaMove, Task, TaskId, Time, VolumeQuery,
    VolumeStorage, Write, held_volume,
};
use shoal_tests_sim::plane::disk::{Mark, Volume, mounts};
use shoal_tests_sim::plane::standby::{Standbys, TICK};
use shoal_tests_sim::plane::world::World;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The work of one phase of a move takes so long.
const WORK: Duration = Duration::from_millis(150);
const SURVEY_INTERVAL: Duration = Duration::from_secs(3);
/// In intervals of the survey.
const REPORT_INTERVAL: u64 = 7;

pub struct Model {
    pub world: World,
    pub file: File,
    /// By volume, all records that were acknowledged. The first container that uses a volume without an entry defines it.
    pub acknowledged: BTreeMap<String, Vec<u64>>,
    /// Tasks whose copy a user has given up while their node was cut off.
    pub abandoned: BTreeSet<TaskId>,
    /// The node on which `docker compose up` runs `db`.
    pub compose: Option<NodeId>,
    /// What has happened, so that a test can tell that it did.
    pub seen: BTreeSet<&'static str>,
    pub standbys: Standbys,
    /// The last backup of `db`, by volume.
    pub backup: Version,
    pub restoring: Option<Stage>,
    /// An interrupted restore rests until then.
    pub retry_at: Time,
    /// Acknowledged records that a restore or a promotion has replaced, by their volume, oldest first.
    pub replaced: Vec<(String, Vec<u64>)>,
    /// The volumes whose live copy is destroyed, and not replaced yet.
    pub destroyed: BTreeSet<String>,
    /// The node that has no room for a move or a restore.
    pub full: Option<NodeId>,
    /// A user has turned on the backups of `db`, and has neither ended them nor removed its data.
    pub is_backed_up: bool,
    /// The volumes whose removal a node reports.
    pub removed: BTreeSet<(NodeId, String)>,
    next_tick: Time,
    written: u64,
    surveys: u64,
    next_survey: Time,
}

pub fn node(number: usize) -> NodeId {
    format!("n{number}").into()
}

fn containers(world: &World) -> impl Iterator<Item = &Task> {
    world.hosts.values().flat_map(|host| host.agent.containers())
}

fn ids(world: &World) -> Vec<TaskId> {
    containers(world).map(|task| task.id.clone()).collect()
}

fn has_work(world: &World) -> bool {
    moves::all(&world.state)
        .iter()
        .any(|moving| moves::has_work(&world.state, moving))
}

impl Model {
    pub fn new(seed: u64, file: File) -> Self {
        let mut world = World::new(seed, 3);
        world.add_disks();
        world.audit_every = 64;
        Self {
            next_survey: world.now,
            world,
            file,
            acknowledged: BTreeMap::new(),
            abandoned: BTreeSet::new(),
            compose: None,
            seen: BTreeSet::new(),
            standbys: Standbys::default(),
            backup: BTreeMap::new(),
            restoring: None,
            retry_at: Time::ZERO,
            replaced: Vec::new(),
            destroyed: BTreeSet::new(),
            full: None,
            is_backed_up: false,
            removed: BTreeSet::new(),
            next_tick: Time::ZERO,
            written: 0,
            surveys: 0,
        }
    }

    pub fn disk(&mut self, node: &NodeId) -> &mut BTreeMap<String, Volume> {
        &mut self
            .world
            .hosts
            .get_mut(node)
            .unwrap()
            .agent
            .disk
            .as_mut()
            .unwrap()
            .0
    }

    pub fn is_reachable(&self, node: &NodeId) -> bool {
        self.world
            .hosts
            .get(node)
            .is_some_and(|host| host.alive && host.connected)
    }

    pub fn can_write(&self, node: &NodeId) -> bool {
        self.is_reachable(node) && self.full.as_ref() != Some(node)
    }

    pub fn users(&self, name: &str) -> Vec<Task> {
        let users = containers(&self.world).filter(|task| mounts(task).iter().any(|(own, _)| own == name));
        users.cloned().collect()
    }

    pub fn is_in_use(&self, name: &str, node: &NodeId) -> bool {
        (name == "app_data" && self.compose.as_ref() == Some(node))
            || self.users(name).iter().any(|task| task.node_id == *node)
    }

    /// The node of each service's container, by the service's name.
    pub fn places(&self) -> BTreeMap<String, String> {
        let replicas = containers(&self.world).filter(|task| task.job_iteration.is_none());
        replicas
            .map(|task| (task.service.name.clone(), task.node_id.to_string()))
            .collect()
    }

    pub fn is_moving(&self) -> bool {
        moves::all(&self.world.state)
            .iter()
            .any(|moving| !moving.phase.is_over())
    }

    pub fn store(&mut self, writes: Vec<Write>) {
        if !writes.is_empty() {
            self.world.must(writes);
        }
    }

    pub fn survey(&mut self, query: &VolumeQuery, only: Option<&NodeId>) -> Reports {
        let reports = self.gather(query, only);
        let mut all = reports.clone();
        for (node, name) in self.removed.iter().filter(|(_, name)| query.names.contains(name)) {
            if let Some(found) = all
                .get_mut(node)
                .filter(|found| found.iter().all(|own| own.name != *name))
            {
                found.push(FoundVolume {
                    name: name.clone(),
                    removed: true,
                    ..FoundVolume::default()
                });
            }
        }
        self.store(survey::apply(&self.world.state, query, &all));
        reports
    }

    pub fn gather(&self, query: &VolumeQuery, only: Option<&NodeId>) -> Reports {
        let mut reports = Reports::new();
        for (id, host) in &self.world.hosts {
            if self.is_reachable(id) && only.is_none_or(|only| only == id) {
                let mut found = host.agent.disk.as_ref().unwrap().survey(query);
                for volume in found.iter_mut().filter(|volume| volume.name == "app_data") {
                    volume
                        .writers
                        .extend((self.compose.as_ref() == Some(id)).then(|| "app-db-1".to_owned()));
                }
                reports.insert(id.clone(), found);
            }
        }
        reports
    }

    /// The node's regular report of its volumes.
    pub fn report(&mut self, node: &NodeId) {
        let names = self.disk(node).keys().filter(|name| !name.starts_with('/'));
        let mut held: Vec<_> = names
            .map(|name| held_volume(name, VolumeStorage::Local))
            .collect();
        held.sort();
        if self.is_reachable(node) && self.world.state.node(node).unwrap().description.images != held {
            self.world
                .redescribe(node.as_str(), |node| node.description.images = held);
        }
    }

    pub fn run(&mut self, duration: Duration) {
        self.run_until(duration, |_| false);
    }

    /// Whether `done` came true within `max`. Every container is checked as soon as it starts.
    pub fn run_until(&mut self, max: Duration, done: impl Fn(&Self) -> bool) -> bool {
        let end = self.world.now.after(max);
        let mut work_at = None;
        while !done(self) {
            if self.world.now >= end {
                return false;
            }
            let had_work = self.restoring.is_some() || has_work(&self.world);
            work_at = had_work.then(|| work_at.unwrap_or(self.world.now.after(WORK)));
            let has_standbys = !self.world.state.standbys().is_empty();
            if has_standbys && self.next_tick <= self.world.now {
                self.next_tick = self.world.now.after(TICK);
                self.tick_standbys();
            }
            let until = if has_standbys {
                end.min(self.next_tick)
            } else {
                end
            };
            let until = until.min(self.next_survey).min(work_at.unwrap_or(end));
            let before = (ids(&self.world), moves::all(&self.world.state).to_vec());
            let is_changed = |world: &World| ids(world) != before.0 || moves::all(&world.state) != before.1;
            if self
                .world
                .run_until(until.since(self.world.now), is_changed)
                .is_none()
            {
                self.world.run(until.since(self.world.now));
            }
            self.append();
            if work_at.take_if(|at| *at <= self.world.now).is_some() {
                self.do_moves();
                self.advance_restore();
            }
            if self.next_survey <= self.world.now {
                self.look_around();
            }
        }
        true
    }

    /// The leader's surveys that no request asks for, and the nodes' reports.
    fn look_around(&mut self) {
        (self.next_survey, self.surveys) = (self.world.now.after(SURVEY_INTERVAL), self.surveys + 1);
        if let Some(query) = survey::of_waiting(&self.world.state) {
            self.survey(&query, None);
        }
        if self.surveys.is_multiple_of(REPORT_INTERVAL) {
            let nodes: Vec<_> = self.world.hosts.keys().cloned().collect();
            nodes.iter().for_each(|node| self.report(node));
        }
        if self.surveys.is_multiple_of(3 * REPORT_INTERVAL - 1) {
            for (node, query) in survey::of_unconfirmed(&self.world.state) {
                self.survey(&query, Some(&node));
            }
        }
    }

    /// Every container reads its volumes, and appends a record to those that it writes.
    pub fn append(&mut self) {
        let tasks = containers(&self.world).filter(|task| {
            !self.abandoned.contains(&task.id) && !self.world.hosts[&task.node_id].agent.is_frozen(&task.id)
        });
        let mut uses = Vec::new();
        for task in tasks {
            let role = task
                .service
                .labels
                .get(ROLE)
                .cloned()
                .unwrap_or_else(|| task.id.to_string());
            let all = mounts(task).into_iter();
            uses.extend(
                all.map(|(name, writes)| (task.name(), role.clone(), task.node_id.clone(), name, writes)),
            );
        }
        let compose = self.compose.clone();
        uses.extend(compose.map(|node| ("app-db-1".into(), "db".into(), node, "app_data".into(), true)));
        // The file lets different services share a volume, but never two servers of one.
        let mut writers = BTreeMap::new();
        for (user, role, node, name, writes) in uses {
            self.removed.remove(&(node.clone(), name.clone()));
            let found = self.disk(&node).get(&name).cloned();
            let found = found.unwrap_or_else(|| panic!("{name} was deleted under {user} on {node}"));
            assert!(
                !found.is_locked(),
                "{user} runs on {node}, where {name} is locked"
            );
            if !writes && !self.acknowledged.contains_key(&name) {
                continue;
            }
            // Outside of a group, a host path does not keep its service from following a volume that was restored elsewhere.
            let service = user
                .split('.')
                .next()
                .and_then(|name| self.world.state.service_named(name));
            let is_untied = name.starts_with('/')
                && service.is_some_and(|service| !service.spec.labels.contains_key(VOLUME_GROUP));
            if is_untied && self.seen.contains("restored") {
                self.acknowledged.remove(&name);
            }
            let acknowledged = self
                .acknowledged
                .entry(name.clone())
                .or_insert_with(|| found.records.clone());
            assert!(
                found.records == *acknowledged,
                "{user} runs on {node}, where {name} has {} of {} records",
                found.records.len(),
                acknowledged.len()
            );
            if writes {
                let other = writers.insert((name.clone(), role), user.clone());
                assert_eq!(other, None, "{user} is a second writer of {name}");
                self.written += 1;
                let record = self.written;
                acknowledged.push(record);
                self.disk(&node).get_mut(&name).unwrap().records.push(record);
            }
        }
    }

    /// All records are on some disk, and each service runs or says why it does not.
    pub fn check(&mut self) {
        self.world.settle();
        self.append();
        self.check_kept();
        self.check_protected();
        for service in self.world.state.services().iter() {
            if service.restoring.is_none()
                && service.spec.mode.kind() == (ModeKind::Replicated { replicas: 1 })
            {
                let found = explain(&self.world.state, service);
                let mut waiting = found.waiting.iter().chain(&found.failed);
                let has_reason = waiting.any(|replica| !replica.reason.is_empty());
                let is_moving = found.moves.iter().any(|moving| !moving.phase.is_over());
                assert!(
                    found.running > 0 || has_reason || is_moving,
                    "no task and no reason: {found:?}"
                );
                self.seen.extend(
                    found
                        .waiting
                        .iter()
                        .any(|replica| replica.reason.contains("volume "))
                        .then_some("waits for data"),
                );
            }
        }
    }

    pub fn check_kept(&self) {
        let live = self
            .acknowledged
            .iter()
            .filter(|(name, _)| !self.destroyed.contains(*name));
        for (name, records) in live {
            assert!(self.is_kept(name, records), "no node has all records of {name}");
        }
        for (name, records) in &self.replaced {
            assert!(
                self.is_kept(name, records),
                "replaced records of {name} are not kept"
            );
        }
    }

    fn do_moves(&mut self) {
        let state = self.world.state.clone();
        for moving in moves::all(&state)
            .iter()
            .filter(|moving| moves::has_work(&state, moving))
        {
            let outcome = match self.work(moving) {
                Some(Ok(())) => MoveOutcome::Succeeded,
                Some(Err(why)) => MoveOutcome::Failed(why.into()),
                None if moving.phase == MovePhase::Syncing => MoveOutcome::Interrupted("unreachable".into()),
                None => continue,
            };
            self.seen.extend(match moving.phase {
                MovePhase::Cleaning if moving.slot == 0 => Some("move without a replica"),
                MovePhase::Cleaning if !moving.companions.is_empty() => Some("move of a group"),
                MovePhase::Resuming => Some("move undone"),
                _ => None,
            });
            self.store(
                moves::report(&self.world.state, moving, outcome)
                    .into_iter()
                    .collect(),
            );
        }
    }

    /// None while a node is unreachable.
    fn work(&mut self, moving: &ReplicaMove) -> Option<Result<(), &'static str>> {
        use MovePhase::*;
        let needs_source = !matches!(moving.phase, Activating | Starting | Discarding);
        let needs_target = moving.phase != Resuming && self.world.hosts.contains_key(&moving.target);
        if (needs_source && !self.is_reachable(&moving.source))
            || (needs_target && !self.is_reachable(&moving.target))
        {
            return None;
        }
        Some(
            moving
                .volumes
                .iter()
                .try_for_each(|volume| self.transfer(moving, volume)),
        )
    }

    /// As the nodes do it: a move changes only volumes that carry its mark.
    fn transfer(&mut self, moving: &ReplicaMove, volume: &MovedVolume) -> Result<(), &'static str> {
        use MovePhase::*;
        let (name, source, target) = (&volume.source, &moving.source, &moving.target);
        let [incoming, arrived, outgoing] =
            [Mark::Incoming, Mark::Arrived, Mark::Outgoing].map(|mark| Some(mark(moving.id.clone())));
        let original = self.disk(source).get(name).cloned();
        let is_ours = original
            .as_ref()
            .is_some_and(|original| original.mark == outgoing);
        if moving.phase == Resuming {
            self.disk(source)
                .get_mut(name)
                .filter(|_| is_ours)
                .into_iter()
                .for_each(|original| original.mark = None);
            return Ok(());
        }
        let copy = self.disk(target).get(name).map(|copy| copy.mark.clone());
        let (is_incoming, has_arrived) = (copy.as_ref() == Some(&incoming), copy.as_ref() == Some(&arrived));
        match moving.phase {
            Copying | Syncing if !self.can_write(target) => return Err("no space left"),
            Preparing | Copying | Syncing => {
                let original = original.ok_or("no such volume")?;
                if (original.is_locked() && !is_ours)
                    || (name == "app_data" && self.compose.as_ref() == Some(source))
                {
                    return Err("locked, or used by a container");
                }
                if !is_incoming && (copy.is_some() || moving.phase != Preparing) {
                    return Err("the volume on the target is not this move's");
                }
                if moving.phase == Syncing {
                    self.disk(source).get_mut(name).unwrap().mark = outgoing;
                    if self.is_in_use(name, source) {
                        return Err("in use");
                    }
                }
                let records = if moving.phase == Preparing {
                    Vec::new()
                } else {
                    original.records
                };
                self.disk(target).insert(
                    name.clone(),
                    Volume {
                        mark: incoming,
                        origins: original.origins.into_iter().chain(original.identity).collect(),
                        ..Volume::filled(records)
                    },
                );
            }
            Activating | Starting | Cleaning if !is_incoming && !has_arrived => {
                return Err("the copy was removed or replaced");
            }
            Activating => self.disk(target).get_mut(name).unwrap().mark = arrived,
            Cleaning if is_ours => drop(self.disk(source).remove(name)),
            Discarding if is_incoming || has_arrived => drop(self.disk(target).remove(name)),
            _ => {}
        }
        Ok(())
    }
}
