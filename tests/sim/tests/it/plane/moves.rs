//! Replicas that move under random faults. A model of the nodes' disks does the leader's work, and checks that every container
//! runs on the one copy that has all writes.

mod lost_targets;

use shoal_node_core_cluster::moves;
use shoal_raft_objects::MovePhase::{self, *};
use shoal_raft_objects::{
    Availability, Cluster, FeatureLevel, MoveOutcome, NodeId, ReplicaMove, StopReason, TaskState, Write,
};
use shoal_tests_sim::plane::story;
use shoal_tests_sim::plane::world::World;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const NODES: [&str; 3] = ["n1", "n2", "n3"];
const TICK: Duration = Duration::from_millis(30);

#[derive(Debug, Default)]
struct Volume {
    writes: u64,
    /// By the move with this id.
    lock: Option<String>,
}

struct Model {
    world: World,
    /// By slot and node.
    volumes: BTreeMap<(u64, NodeId), Volume>,
    /// By slot.
    writes: BTreeMap<u64, u64>,
    seen: BTreeSet<MovePhase>,
}

impl Model {
    fn new(seed: u64, options: &str) -> Self {
        let mut world = World::new(seed, NODES.len());
        for node in NODES {
            world.redescribe(node, |node| {
                node.description.set_feature_level(FeatureLevel::CURRENT)
            });
        }
        let mut model = Self {
            world,
            volumes: BTreeMap::new(),
            writes: BTreeMap::new(),
            seen: BTreeSet::new(),
        };
        model.command(&format!(
            "create db volume=data{{{{.Task.Slot}}}} monitor=300ms restart-delay=100ms {options}"
        ));
        model.command("run 2s");
        model.volumes = model
            .containers()
            .into_iter()
            .map(|place| (place, Volume::default()))
            .collect();
        model
    }

    fn command(&mut self, line: &str) {
        story::command(&mut self.world, line, &mut String::new());
    }

    /// Slot and node of every container that may write, whatever the managers know.
    fn containers(&self) -> Vec<(u64, NodeId)> {
        let started = self.world.hosts.values().flat_map(|host| host.agent.started());
        started.map(|task| (task.slot, task.node_id.clone())).collect()
    }

    /// Moves the replica, or cancels its move.
    fn request(&mut self, slot: u64, target: Option<&str>) -> Result<ReplicaMove, String> {
        let (state, service) = (self.world.state.clone(), self.world.service("db").unwrap());
        let mut all = moves::all(&state).to_vec();
        let moving = match target.and_then(|name| state.node(&name.into())) {
            Some(node) => moves::request(
                &state,
                &mut all,
                (&service, slot),
                Some(node),
                false,
                &mut self.world.dice,
            ),
            None => moves::cancel(&state, &mut all, &service.id, slot, false),
        }?;
        // As a manager does. A move that no replica leads needs the volume records, which this level turns on.
        let mut cluster = Cluster::clone(state.cluster().unwrap());
        let level = &mut cluster.required_levels.managers;
        *level = moves::required_level(&all).max(*level);
        cluster.moves = all;
        self.world.must(vec![Write::Update {
            touched: cluster.meta.touched,
            object: cluster.into(),
        }]);
        Ok(moving)
    }

    fn force_cancel(&mut self) -> Result<(), String> {
        let (state, service) = (self.world.state.clone(), self.world.service("db").unwrap());
        let mut all = moves::all(&state).to_vec();
        moves::cancel(&state, &mut all, &service.id, 1, true)?;
        self.world.must(moves::store(&state, all).into_iter().collect());
        Ok(())
    }

    fn tick(&mut self, fault_percent: usize) {
        self.world.run(TICK);
        for place in self.containers() {
            let (writes, volume) = (
                self.writes.entry(place.0).or_default(),
                self.volumes.get_mut(&place),
            );
            match volume {
                Some(volume) if volume.lock.is_none() && volume.writes == *writes => volume.writes += 1,
                _ => panic!(
                    "{place:?} runs on {volume:?} after {writes} writes: {:#?}",
                    moves::all(&self.world.state)
                ),
            }
            *writes += 1;
        }
        let state = self.world.state.clone();
        for moving in moves::all(&state) {
            self.seen.insert(moving.phase);
            if !moves::has_work(&state, moving) || self.world.dice.chance(50) {
                continue;
            }
            let mut outcome = self.work(moving);
            if self.world.dice.chance(fault_percent) {
                // Any outcome may be lost with its leader, and a copy may fail after it has written.
                let faults = [
                    None,
                    Some(MoveOutcome::Interrupted("reset".into())),
                    Some(MoveOutcome::Failed("full".into())),
                ];
                outcome = faults[self.world.dice.below(3)]
                    .clone()
                    .filter(|_| moving.phase <= Syncing);
            }
            if let Some(write) = outcome.and_then(|outcome| moves::report(&self.world.state, moving, outcome))
            {
                self.world.must(vec![write]);
            }
        }
    }

    /// None while a node is unreachable.
    fn work(&mut self, moving: &ReplicaMove) -> Option<MoveOutcome> {
        // A move that no replica leads has no slot.
        let slot: u64 = moving.volumes[0].source["data".len()..].parse().unwrap();
        let reach = |node: &NodeId| {
            self.world
                .hosts
                .get(node)
                .filter(|host| host.alive && host.connected)
                .map(|_| (slot, node.clone()))
        };
        let (source, target, lock) = (
            reach(&moving.source),
            reach(&moving.target),
            Some(moving.id.clone()),
        );
        match moving.phase {
            Preparing => {
                let copy = self.volumes.entry(target?).or_insert(Volume {
                    writes: 0,
                    lock: lock.clone(),
                });
                if copy.lock != lock {
                    return Some(MoveOutcome::Failed("exists".into()));
                }
            }
            Copying | Syncing => {
                let original = self.volumes.get_mut(&source?).unwrap();
                original.lock = lock.clone().filter(|_| moving.phase == Syncing);
                let writes = original.writes;
                self.volumes.insert(target?, Volume { writes, lock });
            }
            Activating => self.volumes.get_mut(&target?).unwrap().lock = None,
            Starting => drop(target?),
            Discarding if moving.stops > 0 => drop(self.volumes.remove(&target?)),
            Resuming => self.volumes.get_mut(&source?).unwrap().lock = None,
            _ => {
                let gone = if moving.phase == Cleaning {
                    source?
                } else {
                    target?
                };
                self.volumes
                    .retain(|place, volume| *place != gone || volume.lock != lock);
            }
        }
        Some(MoveOutcome::Succeeded)
    }

    fn disturb(&mut self) {
        let (node, slot) = (
            NODES[self.world.dice.below(3)],
            1 + self.world.dice.below(2) as u64,
        );
        match self.world.dice.below(24) {
            0 => self.world.kill(node),
            1 => self.world.disconnect(node),
            2 => self.world.crash("db"),
            3 => self
                .world
                .change("db", |service| service.spec.task_template.force_update += 1),
            4 => self
                .world
                .change_node(node, |node| node.spec.availability = Availability::Drain),
            5 => drop(self.request(slot, None)),
            6 => self.command("run 20s"),
            7..=9 => self.world.change_leader(),
            10..=14 => self.heal(),
            _ => drop(self.request(slot, Some(node))),
        }
    }

    fn heal(&mut self) {
        for node in NODES {
            self.world.boot(node);
            self.world.connect(node);
            self.world
                .change_node(node, |node| node.spec.availability = Availability::Active);
        }
    }

    fn run_until(&mut self, reached: impl Fn(MovePhase) -> bool) {
        for _ in 0..2000 {
            self.tick(0);
            if moves::all(&self.world.state)
                .iter()
                .all(|moving| reached(moving.phase))
            {
                return;
            }
        }
        panic!("stuck: {:#?}", moves::all(&self.world.state));
    }

    fn finish(&mut self) {
        self.run_until(MovePhase::is_over);
        self.command("run 10s");
        self.tick(0);
    }
}

#[test]
fn a_replica_only_runs_on_its_newest_copy() {
    let seeds = std::env::var("SHOAL_SEEDS").map_or(6, |count| count.parse().unwrap());
    let mut seen = BTreeSet::new();
    for seed in 0..seeds {
        println!("seed {seed}");
        let order = ["stop-first", "start-first"][seed as usize % 2];
        let mut model = Model::new(
            seed,
            &format!("replicas=2 affinity=strict action=continue order={order}"),
        );
        model.world.jumble = 20;
        for _ in 0..1000 {
            if model.world.dice.chance(15) {
                model.disturb();
            }
            model.tick(20);
        }
        model.heal();
        model.finish();
        assert_eq!(model.containers().len(), 2);
        assert_eq!(
            model
                .volumes
                .values()
                .filter(|volume| volume.lock.is_none())
                .count(),
            2
        );
        seen.append(&mut model.seen);
    }
    assert_eq!(seen.len(), 12, "every phase occurs: {seen:?}");
}

#[test]
fn each_interruption_in_each_phase_leaves_one_usable_copy() {
    let interruptions: [(&str, fn(&mut Model), usize); 5] = [
        ("cancel", |model| drop(model.request(1, None)), 1),
        ("update", |model| model.command("update db force=1"), 1),
        ("new leader", |model| model.world.change_leader(), 1),
        ("scale to 0", |model| model.command("update db replicas=0"), 0),
        ("removal", |model| model.world.remove("db"), 0),
    ];
    for phase in [Preparing, Copying, Syncing, Activating, Starting, Cleaning] {
        for (name, interrupt, containers) in interruptions {
            println!("{name} in {phase:?}");
            let mut model = Model::new(1, "replicas=1 restart=none");
            assert_eq!(model.request(1, Some("n3")).unwrap().phase, Preparing);
            model.run_until(|reached| reached == phase);
            interrupt(&mut model);
            model.finish();
            assert_eq!(model.containers().len(), containers);
            let usable = model.volumes.values().filter(|volume| volume.lock.is_none());
            assert_eq!(
                usable.map(|volume| volume.writes).collect::<Vec<_>>(),
                [model.writes[&1]]
            );
            let keeps_original = containers == 0 && (Syncing..=Starting).contains(&phase);
            assert!(model.volumes.len() == 1 || keeps_original, "{:?}", model.volumes);
        }
    }
}

#[test]
#[should_panic(expected = "(Some(Moved)) before its successor was prepared")]
fn a_move_that_stops_its_replica_too_early_is_noticed() {
    let mut model = Model::new(1, "replicas=1");
    model.request(1, Some("n3")).unwrap();
    model.world.wrong_stop =
        Some(|state, _| (moves::all(state)[0].phase == Fetching).then_some(StopReason::Moved));
    model.finish();
}

#[test]
fn a_target_that_is_drained_meanwhile_stops_nothing() {
    let mut model = Model::new(1, "replicas=1");
    model.request(1, Some("n3")).unwrap();
    model.run_until(|phase| phase == Copying);
    model
        .world
        .change_node("n3", |node| node.spec.availability = Availability::Drain);
    model.finish();
    let ended = &moves::all(&model.world.state)[0];
    assert_eq!((ended.phase, ended.stops, model.volumes.len()), (Failed, 0, 1));
}

#[test]
fn a_volume_that_a_job_has_used_stays() {
    let mut model = Model::new(1, "replicas=1");
    let (_, node) = &model.containers()[0];
    model.command(&format!(
        "create dump job=1 image=once volume=data1 constraint=node.id=={node}"
    ));
    model.command("run 5s");
    assert!(
        model
            .request(1, Some("n3"))
            .unwrap_err()
            .contains("also used by service dump")
    );
}

#[test]
fn an_undo_that_the_nodes_refuse_waits_for_the_target() {
    let mut model = Model::new(1, "replicas=1");
    model.request(1, Some("n3")).unwrap();
    model.run_until(|phase| phase == Activating);
    while moves::all(&model.world.state)[0].outcome.is_none() {
        model.tick(0);
    }
    // As managers see it that have gone back to the last pass, and then lost the target.
    let mut all = moves::all(&model.world.state).to_vec();
    let refusal = MoveOutcome::Failed("used".into());
    (all[0].phase, all[0].outcome, all[0].cancelled) = (Resuming, Some(refusal), true);
    let write = moves::store(&model.world.state, all);
    model.world.must(write.into_iter().collect());
    model.world.kill("n3");
    model.command("run 300s");
    let moving = &moves::all(&model.world.state)[0];
    assert_eq!((moving.phase, moving.cancelled), (Starting, false));
    assert_eq!(model.containers(), []);
    model.heal();
    model.finish();
    assert_eq!(model.containers(), [(1, "n3".into())]);
}

#[test]
fn a_move_and_a_rebalance_exclude_each_other() {
    let uneven = || {
        let mut model = Model::new(1, "replicas=0");
        for line in ["rm db", "create db replicas=6", "run 2s", "join n4", "run 2s"] {
            model.command(line);
        }
        let level =
            |node: &mut shoal_raft_objects::Node| node.description.set_feature_level(FeatureLevel::CURRENT);
        model.world.redescribe("n4", level);
        model
    };
    let mut model = uneven();
    model.request(1, Some("n4")).unwrap();
    assert_eq!(
        model.world.rebalance("db").unwrap_err(),
        "one of its replicas is being moved"
    );
    let mut model = uneven();
    assert_eq!(model.world.rebalance("db"), Ok(1));
    assert_eq!(
        model.request(1, Some("n4")).unwrap_err(),
        "the service is being rebalanced"
    );
}
