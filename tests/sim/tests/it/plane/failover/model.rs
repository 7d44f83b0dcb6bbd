//! Containers that acknowledge numbered writes, and the invariants of what they find on their disks.

use shoal_api_types::swarm::{PromoteRequest, StandbyStatus};
use shoal_node_core_cluster::standby;
use shoal_raft_objects::standby::Phase;
use shoal_raft_objects::{NodeId, Standby, Time};
use shoal_tests_sim::plane::disk::{Volume, mounts};
use shoal_tests_sim::plane::standby::{Standbys, TICK};
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeMap;
use std::time::Duration;

pub const TWO_WRITERS: &str = "two copies acknowledge";
pub const EMPTY: &str = "an empty start";
pub const NO_PREFIX: &str = "not a prefix";
pub const TOO_OLD: &str = "older than the bound";
pub const NOT_KEPT: &str = "the old data is gone";

pub struct Model {
    pub world: World,
    pub standbys: Standbys,
    /// By volume: the node and the epoch of the last write, and all writes. Each is numbered by its time.
    pub acknowledged: BTreeMap<String, (NodeId, u64, Vec<u64>)>,
    /// The volumes as they were when a promotion replaced them.
    pub replaced: Vec<(NodeId, String, Vec<u64>)>,
    /// The node of each volume's writers in the last tick.
    pub writers: BTreeMap<String, NodeId>,
    /// The writes of each volume whose disk was reverted. No node can keep the last of them.
    pub destroyed: Vec<Vec<u64>>,
    /// The epoch of the last promotion by a user, which has no bound.
    accepted_loss: u64,
}

impl Model {
    pub fn new(seed: u64, nodes: usize) -> Self {
        let mut world = World::new(seed, nodes);
        world.add_disks();
        world.audit_every = 64;
        Self {
            world,
            standbys: Standbys::default(),
            acknowledged: BTreeMap::new(),
            replaced: Vec::new(),
            writers: BTreeMap::new(),
            destroyed: Vec::new(),
            accepted_loss: 0,
        }
    }

    /// Carries out one line of a story.
    pub fn perform(&mut self, line: &str) {
        super::super::perform(&mut self.world, line);
    }

    pub fn record(&self) -> &Standby {
        self.world.state.standbys().iter().next().expect("a record")
    }

    pub fn statuses(&self) -> Vec<StandbyStatus> {
        standby::statuses(&self.world.state, None, self.world.now.into())
    }

    /// The owner and the standby.
    pub fn pair(&self) -> (String, String) {
        let copy = self.record().copy.as_ref();
        (
            self.record().owner.to_string(),
            copy.map(|copy| copy.node.to_string()).unwrap_or_default(),
        )
    }

    pub fn is_protected(&self) -> bool {
        let all = self.statuses();
        !all.is_empty()
            && all
                .iter()
                .all(|status| status.point.is_some() && status.problem.is_none())
    }

    pub fn writes_on(&self, node: &str) -> bool {
        self.writers.get("data").is_some_and(|own| own.as_str() == node)
    }

    pub fn disk(&mut self, node: &str) -> &mut BTreeMap<String, Volume> {
        &mut self
            .world
            .hosts
            .get_mut(&node.into())
            .unwrap()
            .agent
            .disk
            .as_mut()
            .unwrap()
            .0
    }

    pub fn cut_from_peers(&mut self, node: &str) {
        for other in self.world.hosts.keys() {
            self.standbys
                .cuts
                .extend([(node.into(), other.clone()), (other.clone(), node.into())]);
        }
    }

    /// Boots the owner from an image that is older than the standby's point. Its data is marked, so that serving it fails.
    pub fn revert_owner(&mut self) {
        let record = self.record().clone();
        let point = record.copy.and_then(|copy| copy.point);
        let point = point.filter(|point| point.epoch == record.epoch && record.phase == Phase::Copying);
        let owner = record.owner.as_str();
        let Some(point) = point.filter(|_| self.writes_on(owner) && self.is_protected()) else {
            return;
        };
        self.world.kill(owner);
        for (name, version) in point.versions {
            let volume = self.disk(owner).get_mut(&name).unwrap();
            volume.sequence = version.sequence - 1;
            let records = std::mem::replace(&mut volume.records, vec![0]);
            self.destroyed.push(records);
        }
        self.run(1);
        self.world.boot(owner);
    }

    pub fn spared(&self) -> Vec<&Vec<u64>> {
        let copies = self.standbys.nodes.values().flat_map(|node| &node.spared);
        copies.flat_map(|copy| copy.volumes.values()).collect()
    }

    pub fn promote(&mut self, service: &str) -> Result<(), String> {
        let service = self.world.service(service).ok_or("no such service")?;
        let promotion = standby::promote(
            &self.world.state,
            &service,
            &PromoteRequest::default(),
            self.world.now.into(),
        )?;
        self.world.must(promotion.writes);
        Ok(())
    }

    pub fn run(&mut self, seconds: u64) {
        self.run_until(seconds, |_| false);
    }

    pub fn run_until(&mut self, seconds: u64, done: impl Fn(&Self) -> bool) -> bool {
        let end = self.world.now.after(Duration::from_secs(seconds));
        loop {
            self.world.run(TICK);
            self.write();
            self.standbys.tick(&mut self.world);
            if done(self) || self.world.now >= end {
                self.check_kept();
                return done(self);
            }
        }
    }

    fn write(&mut self) {
        self.writers.clear();
        for (id, host) in &self.world.hosts {
            let running = host
                .agent
                .containers()
                .filter(|task| !host.agent.is_frozen(&task.id));
            for (name, _) in running.flat_map(mounts) {
                let other = self.writers.insert(name, id.clone());
                assert!(
                    other.as_ref().is_none_or(|other| other == id),
                    "{TWO_WRITERS}: {id} and {other:?}"
                );
            }
        }
        let record = self
            .world
            .state
            .standbys()
            .iter()
            .next()
            .cloned()
            .unwrap_or_default();
        if record.last_promotion.as_ref().is_some_and(|last| !last.automatic) {
            self.accepted_loss = record.epoch;
        }
        for (name, node) in self.writers.clone() {
            let now = self.world.now.0 as u64;
            let (last, epoch, all) = self.acknowledged.remove(&name).unwrap_or_default();
            let found = self.disk(node.as_str())[&name].records.clone();
            if found != all {
                assert!(!found.is_empty(), "{EMPTY}: {name} on {node}");
                assert!(all.starts_with(&found), "{NO_PREFIX}: {name} on {node}");
                assert!(record.epoch > epoch, "{TWO_WRITERS}: {node} after {last}");
                let loss = Time(all[all.len() - 1] as i64).since(Time(all[found.len()] as i64));
                assert!(
                    self.accepted_loss > epoch || Some(loss) <= record.settings.max_loss,
                    "{TOO_OLD}: {loss:?} of {name}"
                );
                if !self.destroyed.contains(&all) {
                    self.replaced.push((last, name.clone(), all));
                }
            }
            let records = [found, vec![now]].concat();
            self.disk(node.as_str()).get_mut(&name).unwrap().records.push(now);
            self.acknowledged.insert(name, (node, record.epoch, records));
        }
    }

    fn check_kept(&self) {
        for (node, name, records) in &self.replaced {
            let Some(disk) = self
                .world
                .hosts
                .get(node)
                .and_then(|host| host.agent.disk.as_ref())
            else {
                continue;
            };
            let kept = self.standbys.nodes[node].kept.iter().map(|(_, records)| records);
            let mut all = kept.chain(disk.0.get(name).map(|volume| &volume.records));
            assert!(all.any(|own| own == records), "{NOT_KEPT}: {name} on {node}");
        }
    }

    pub fn describe(&self) -> String {
        let state = &self.world.state;
        let tasks = state.tasks().iter().map(|task| {
            let status = &task.status;
            format!(
                "{} on {}: {:?}, {:?} {}\n",
                task.name(),
                task.node_id,
                task.desired,
                status.state,
                status.err
            )
        });
        let copies = state
            .volumes()
            .iter()
            .map(|copy| format!("{} {:?}\n", copy.id, copy.state));
        let records = state.standbys().iter().map(|record| format!("{record:?}\n"));
        let statuses = self
            .statuses()
            .into_iter()
            .map(|status| format!("{} {:?}\n", status.message, status.problem));
        tasks.chain(copies).chain(records).chain(statuses).collect()
    }
}
