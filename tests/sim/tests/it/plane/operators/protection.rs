//! Backups, standby copies and promotions, as operators use them.

use super::ALL;
use super::commands::Outcome;
use super::file::{File, Tool};
use super::model::{Model, node};
use shoal_api_types::backup::Subject;
use shoal_api_types::swarm::PromoteRequest;
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_node_core_cluster::{moves, standby};
use shoal_raft_objects::{MovePhase, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

impl Model {
    /// `shoal service promote -y`.
    pub fn promote(&mut self, name: &str) -> Outcome {
        let service = self.world.service(name).ok_or("no such service")?;
        let promotion = standby::promote(
            &self.world.state,
            &service,
            &PromoteRequest::default(),
            self.world.now.into(),
        )?;
        self.store(promotion.writes);
        match promotion.response.lossless {
            true => self.move_replica(name, &promotion.target).map(drop),
            false => Ok(()),
        }
    }

    pub fn reset_standby(&mut self, name: &str) -> Outcome {
        standby::reset(&self.world.state, name, None).map(|writes| self.store(writes))
    }

    /// A promotion may lose records, but their volume must be kept.
    pub fn tick_standbys(&mut self) {
        self.standbys.tick(&mut self.world);
        for (at, volumes) in std::mem::take(&mut self.standbys.activated) {
            self.seen.insert("promoted");
            self.check_kept();
            volumes.iter().for_each(|name| self.continue_from(name, &at));
        }
    }

    pub fn continue_from(&mut self, name: &str, at: &NodeId) {
        let records = self.disk(at)[name].records.clone();
        self.supersede(name, records);
        self.compose = None;
        self.abandoned
            .extend(self.users(name).into_iter().map(|task| task.id));
    }

    pub fn subject(&self) -> Result<Subject, String> {
        let service = self.world.service(self.file.db()).ok_or("no such service")?;
        let set = shoal_node_core_cluster::data::sets_of(&self.world.state, &service).remove(0);
        Ok(Subject {
            owner: service.spec.name,
            slot: set.slot,
            members: set.members.into_iter().map(|(name, _)| name).collect(),
            node_id: set.node.ok_or("no data")?.to_string(),
            volumes: set.volumes,
            folders: set.folders,
            stack: set.stack,
            ..Subject::default()
        })
    }

    /// `shoal backup run` for `db`. It must read the current copies.
    pub fn run_backup(&mut self) -> Outcome {
        let (subject, mut saved) = (self.subject()?, BTreeMap::new());
        let at = NodeId::new(&subject.node_id);
        if !self.is_reachable(&at) || self.is_promoting() || self.restoring.is_some() {
            return Err("unreachable".into());
        }
        for name in subject.volumes.into_iter().chain(subject.folders) {
            let records = self
                .disk(&at)
                .get(&name)
                .ok_or("a volume is missing")?
                .records
                .clone();
            assert!(
                self.acknowledged.get(&name).is_none_or(|all| *all == records),
                "the backup of {name} on {at} is outdated"
            );
            saved.insert(name, records);
        }
        self.backup = saved;
        Ok(())
    }

    /// `shoal backup restore --force`, with the members scaled to 0 meanwhile.
    pub fn restore_backup(&mut self, at: &NodeId) -> Outcome {
        let subject = self.subject()?;
        let names = subject.folders.iter().chain(&subject.volumes);
        if self.restoring.is_some() || self.backup.is_empty() || !self.backup.keys().eq(names) {
            return Err("there is no backup of these volumes".into());
        }
        subject.members.iter().for_each(|name| self.scale(name, 0));
        self.run(Duration::from_secs(5));
        let outcome = self.replace_volumes(&subject, at);
        subject.members.iter().for_each(|name| self.scale(name, 1));
        outcome
    }

    fn replace_volumes(&mut self, subject: &Subject, at: &NodeId) -> Outcome {
        let state = self.world.state.clone();
        let names = Vec::from_iter(self.backup.keys().cloned());
        let restore = Restore::new(&state, subject, &names);
        restore.nodes(Some(at))?;
        if !self.can_write(at) || names.iter().any(|name| self.is_in_use(name, at)) {
            return Err("in use".into());
        }
        self.store(restore.writes(at)?);
        for (name, records) in self.backup.clone() {
            self.replace(&name, at, records);
            self.continue_from(&name, at);
        }
        self.seen.insert("backup restored");
        Ok(())
    }

    pub fn is_promoting(&self) -> bool {
        let mut records = self.world.state.standbys().iter();
        records.any(|record| {
            matches!(
                record.phase,
                shoal_raft_objects::standby::Phase::Activating { .. }
            )
        })
    }

    fn standby_node(&self) -> NodeId {
        let record = self.world.state.standbys().iter().next().unwrap();
        record.copy.as_ref().unwrap().node.clone()
    }

    #[track_caller]
    fn await_group_on(&mut self, at: &NodeId) {
        let is_there = |model: &Self| {
            model.places().values().filter(|own| *own == at.as_str()).count() == 4 && !model.is_moving()
        };
        assert!(
            self.run_until(Duration::from_secs(60), is_there),
            "{}",
            self.describe()
        );
    }
}

/// One group of all services on n1, with a whole copy on n3.
fn protected(failover: &'static str) -> Model {
    let mut model = Model::new(
        1,
        File {
            reads_data: true,
            has_vpn: true,
            failover: Some(failover),
            ..File::default()
        },
    );
    model.compose_up(1).unwrap();
    model.compose = None;
    model.set_availability(&node(2), shoal_raft_objects::Availability::Pause);
    model.deploy(Tool::Shoal, false, ALL).unwrap();
    model.run(Duration::from_secs(8));
    model.heal();
    assert_eq!(
        (model.world.state.standbys().len(), model.standby_node()),
        (1, node(3))
    );
    model
}

#[test]
fn a_drain_prefers_the_standby_and_a_move_there_reverses_the_direction() {
    let mut model = protected("manual");
    model.promote("app_web").unwrap();
    model.await_group_on(&node(3));
    assert_eq!(model.standby_node(), node(1));
    let mut model = protected("manual");
    model.evacuate(&node(1), false).unwrap();
    model.await_group_on(&node(3));
}

#[test]
fn a_group_fails_over_in_any_phase_of_a_move() {
    use MovePhase::*;
    for (phase, target) in [Preparing, Copying, Stopping, Syncing]
        .into_iter()
        .flat_map(|phase| [(phase, 2), (phase, 3)])
    {
        let mut model = protected("auto");
        model.move_replica("app_web", &node(target)).unwrap();
        assert!(model.run_until(
            Duration::from_secs(30),
            |model| moves::all(&model.world.state)[0].phase == phase
        ));
        model.lose(&node(1), true);
        model.await_group_on(&node(3));
        model.recover().unwrap();
        model.check();
    }
}
