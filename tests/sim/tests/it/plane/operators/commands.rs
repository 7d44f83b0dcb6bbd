//! What operators do, as the CLI and the manager carry it out. An error is a refusal.

use super::file::Tool;
use super::model::{Model, node};
use shoal_api_types::labels::{COMPOSE, STANDBY};
use shoal_api_types::swarm::VolumePlanRequest;
use shoal_node_core_cluster::data::protection;
use shoal_node_core_cluster::moves;
use shoal_node_core_cluster::volumes::{self, records, restore_hold, survey};
use shoal_raft_objects::{Availability, CopyState, MovePhase, NodeId, ReplicaMove, ServiceSpec, VolumeQuery};
use shoal_raft_store::State;
use shoal_tests_sim::plane::dice::Dice;
use shoal_tests_sim::plane::disk::{Mark, Volume};
use std::time::Duration;

pub type Outcome = Result<(), String>;

impl Model {
    pub fn service_names(&self) -> Vec<String> {
        let mut names: Vec<_> = self
            .world
            .state
            .services()
            .iter()
            .map(|service| service.spec.name.clone())
            .collect();
        names.sort();
        names
    }

    /// Ends after `count` services, as with Ctrl-C.
    pub fn deploy(&mut self, tool: Tool, prune: bool, count: usize) -> Outcome {
        let mut specs = self.file.specs(tool);
        let mut pruned = self.service_names();
        pruned.retain(|name| prune && specs.iter().all(|spec| spec.name != *name));
        if tool == Tool::Shoal {
            for spec in &mut specs {
                protection::deploy(self.world.service(&spec.name).as_ref().map(|old| &old.spec), spec)?;
            }
            let query = survey::of_services(&self.world.state, &specs).unwrap();
            let reports = self.survey(&query, None);
            let request = VolumePlanRequest {
                services: specs.clone(),
                pruned: pruned.clone(),
                reserve: true,
                ..VolumePlanRequest::default()
            };
            let (plan, proposals) = volumes::plan(&self.world.state, self.world.now, &request, &reports);
            if let Some(refusal) = plan.refusals.first() {
                self.seen.insert("deploy refused");
                return Err(refusal.message.clone());
            }
            self.guard(&specs, &pruned)?;
            proposals
                .into_iter()
                .for_each(|proposal| self.store(proposal.writes));
        } else {
            // Only a plan finds containers that are no tasks.
            self.compose = None;
        }
        pruned.iter().for_each(|name| self.world.remove(name));
        specs
            .into_iter()
            .take(count)
            .try_for_each(|spec| self.try_write(spec))
    }

    fn guard(&self, specs: &[ServiceSpec], pruned: &[String]) -> Outcome {
        let guard = volumes::Guard::new(&self.world.state, self.world.now, specs, pruned);
        let reports = guard
            .query()
            .map(|query| self.gather(&query, None))
            .unwrap_or_default();
        guard
            .refusals(&reports)
            .into_iter()
            .next()
            .map_or(Ok(()), |refusal| Err(refusal.message))
    }

    /// Creates or updates a service as the manager does.
    pub fn try_write(&mut self, mut spec: ServiceSpec) -> Outcome {
        self.world
            .service(&spec.name)
            .iter()
            .try_for_each(restore_hold::check_free)?;
        self.look_for_data(&spec);
        let old = self.world.service(&spec.name).map(|old| old.spec);
        protection::apply(&self.world.state, old.as_ref(), &mut spec, false)?;
        self.guard(std::slice::from_ref(&spec), &[])?;
        let ends =
            old.is_some_and(|old| old.labels.contains_key(STANDBY)) && !spec.labels.contains_key(STANDBY);
        assert!(
            !ends || spec.labels.contains_key(COMPOSE),
            "another client ended the standby of {}",
            spec.name
        );
        self.write(spec);
        Ok(())
    }

    /// Stores the spec unchecked.
    pub fn write(&mut self, spec: ServiceSpec) {
        self.look_for_data(&spec);
        match self.world.service(&spec.name) {
            Some(old) if old.spec == spec => {}
            Some(_) => self
                .world
                .change(&spec.name.clone(), |service| service.spec = spec),
            None => drop(self.world.create(spec)),
        }
        self.run(Duration::from_millis(10));
    }

    fn look_for_data(&mut self, spec: &ServiceSpec) {
        if let Some(query) = survey::of_services(&self.world.state, [spec]) {
            self.survey(&query, None);
        }
    }

    pub fn scale(&mut self, name: &str, replicas: u64) {
        if let Some(mut spec) = self
            .world
            .service(name)
            .filter(|service| restore_hold::check_free(service).is_ok())
            .map(|service| service.spec)
            && let Some(mode) = &mut spec.mode.replicated
        {
            mode.replicas = Some(replicas);
            self.write(spec);
        }
    }

    pub fn roll_back(&mut self) {
        for name in self.service_names() {
            let service = self
                .world
                .service(&name)
                .filter(|service| !service.spec.mode.is_job() && restore_hold::check_free(service).is_ok());
            if let Some(previous) = service.and_then(|service| service.previous_spec) {
                self.look_for_data(&previous);
                if self.guard(&[previous], &[]).is_ok() {
                    self.world.roll_back(&name);
                }
            }
        }
    }

    /// `docker compose up` in the place of the stack: on the node that has the data, or else on `first`.
    pub fn compose_up(&mut self, first: usize) -> Outcome {
        let at = self.holder("app_data").unwrap_or(node(first));
        let is_locked = self.disk(&at).get("app_data").is_some_and(Volume::is_locked);
        let state = &self.world.state;
        if !state.services().is_empty()
            || !state.tasks().is_empty()
            || self.is_moving()
            || is_locked
            || !self.is_reachable(&at)
        {
            return Err("the stack has not ended".into());
        }
        self.disk(&at).entry("app_data".into()).or_default();
        self.compose = Some(at);
        self.append();
        Ok(())
    }

    /// The node whose copy has all records.
    pub fn holder(&self, name: &str) -> Option<NodeId> {
        let records = self.acknowledged.get(name)?;
        let copies = self
            .world
            .hosts
            .iter()
            .filter_map(|(id, host)| Some((id, host.agent.disk.as_ref()?.0.get(name)?)));
        let complete = copies.filter(|(_, volume)| volume.records == *records);
        complete
            .min_by_key(|(_, volume)| volume.is_locked())
            .map(|(id, _)| id.clone())
    }

    pub fn change_moves<T>(
        &mut self,
        (source, named): (&NodeId, Option<&str>),
        change: impl FnOnce(&State, &mut Vec<ReplicaMove>, &mut Dice) -> Result<T, String>,
    ) -> Result<T, String> {
        self.survey(&moves::survey_query(&self.world.state, source, named), None);
        let state = self.world.state.clone();
        let mut all = moves::all(&state).to_vec();
        let result = change(&state, &mut all, &mut self.world.dice)?;
        self.store(moves::store(&state, all).into_iter().collect());
        Ok(result)
    }

    pub fn move_replica(&mut self, name: &str, target: &NodeId) -> Result<ReplicaMove, String> {
        let service = self.world.service(name).ok_or("no such service")?;
        let source = moves::source_of(&self.world.state, &service.id, 1)?;
        self.change_moves((&source.id, None), |state, all, ids| {
            moves::request(
                state,
                all,
                (&service, 1),
                Some(state.node(target).unwrap()),
                false,
                ids,
            )
        })
    }

    pub fn move_volume(
        &mut self,
        name: &str,
        source: &NodeId,
        target: &NodeId,
    ) -> Result<ReplicaMove, String> {
        self.change_moves((source, Some(name)), |state, all, ids| {
            let nodes = (&**state.node(source).unwrap(), &**state.node(target).unwrap());
            moves::request_volume(state, all, name, nodes, false, ids)
        })
    }

    pub fn cancel(&mut self, name: &str) -> Outcome {
        let service = self.world.service(name).ok_or("no such service")?;
        let cancel =
            |state: &State, all: &mut Vec<_>, _: &mut Dice| moves::cancel(state, all, &service.id, 1, false);
        self.change_moves((&NodeId::default(), None), cancel).map(drop)
    }

    pub fn set_availability(&mut self, node: &NodeId, availability: Availability) {
        self.world
            .change_node(node.as_str(), |node| node.spec.availability = availability);
    }

    /// `shoal node drain --move-volumes`.
    pub fn evacuate(&mut self, id: &NodeId, force: bool) -> Outcome {
        for _ in 0..8 {
            let begun = self.change_moves((id, None), |state, all, ids| {
                moves::evacuate(state, all, state.node(id).unwrap(), force, ids)
            })?;
            if begun.is_empty() {
                self.set_availability(id, Availability::Drain);
                return Ok(());
            }
            self.run_until(Duration::from_secs(40), |model| !model.is_moving());
            let mut ended = moves::all(&self.world.state)
                .iter()
                .filter(|m| begun.iter().any(|own| own.id == m.id));
            if let Some(failed) = ended.find(|moving| moving.phase != MovePhase::Done) {
                return Err(format!("{:?}: {}", failed.phase, failed.error));
            }
        }
        panic!("the drain of {id} never ends");
    }

    /// Restores an old backup on `at`, and runs `shoal volume use` for it.
    pub fn restore(&mut self, name: &str, at: &NodeId) -> Outcome {
        let all = self.acknowledged.get(name).ok_or("there is no backup")?;
        let records = all[..all.len().div_ceil(2)].to_vec();
        if !self.can_write(at)
            || self.restoring.is_some()
            || self.is_in_use(name, at)
            || self.is_moving()
            || self.is_promoting()
        {
            return Err("in use".into());
        }
        // The user stops what is no task.
        self.compose = None;
        self.replace(name, at, records);
        self.use_copy(name, at)?;
        self.seen.insert("restored");
        Ok(())
    }

    pub fn use_copy(&mut self, name: &str, at: &NodeId) -> Outcome {
        let query = VolumeQuery {
            names: vec![name.into()],
            ..VolumeQuery::default()
        };
        self.survey(&query, None);
        let writes = records::choose(&self.world.state, name, at)?;
        self.store(writes);
        let records = self.disk(at)[name].records.clone();
        self.supersede(name, records);
        for task in self.users(name).into_iter().filter(|task| task.node_id != *at) {
            let was_lost = !self.is_reachable(&task.node_id);
            let is_stopping = self
                .world
                .state
                .task(&task.id)
                .is_none_or(|task| !shoal_node_core_cluster::is_wanted(task));
            let is_down = self
                .world
                .state
                .node(&task.node_id)
                .is_some_and(|node| !node.is_schedulable());
            assert!(
                was_lost || is_stopping || is_down,
                "{} still runs with the other copy",
                task.name()
            );
            self.abandoned.insert(task.id);
        }
        Ok(())
    }

    /// `shoal volume prune --all`, which keeps what containers and services need.
    pub fn prune(&mut self, at: &NodeId) -> Outcome {
        if !self.is_reachable(at) {
            return Err("unreachable".into());
        }
        let state = self.world.state.clone();
        for (name, volume) in self.disk(at).clone() {
            let services = state
                .services()
                .iter()
                .map(|service| (&service.spec.name, &service.spec.task_template));
            let mut specs = services.chain(
                state
                    .tasks_of_node(at)
                    .map(|task| (&task.service.name, &*task.spec)),
            );
            let is_needed = specs.any(|(service, spec)| {
                name.starts_with(&format!("{service}.")) || spec.mounts().any(|mount| mount.source == name)
            });
            let is_arriving = matches!(volume.mark, Some(Mark::Arrived(_))) && self.is_moving();
            if is_needed
                || is_arriving
                || records::is_displaced(&state, &name, at)
                || volume.is_locked()
                || name.starts_with('/')
                || self.is_in_use(&name, at)
            {
                continue;
            }
            let is_current =
                records::get(&state, &name, at).is_some_and(|record| record.state == CopyState::Current);
            if is_current || self.holder(&name).as_ref() == Some(at) {
                self.acknowledged.remove(&name);
                self.is_backed_up &= name != "app_data";
            }
            self.delete(&name, at);
            self.removed.insert((at.clone(), name));
        }
        Ok(())
    }

    /// The host dies, or only loses its connection.
    pub fn lose(&mut self, at: &NodeId, dies: bool) {
        // No cluster can know of data that a node has never reported.
        self.report(at);
        self.compose.take_if(|node| node == at);
        match dies {
            true => self.world.kill(at.as_str()),
            false => self.world.disconnect(at.as_str()),
        }
    }

    pub fn heal(&mut self) {
        self.full = None;
        for id in self.world.hosts.keys().cloned().collect::<Vec<_>>() {
            self.world.boot(id.as_str());
            self.world.connect(id.as_str());
            if self.world.state.node(&id).unwrap().spec.availability != Availability::Active {
                self.set_availability(&id, Availability::Active);
            }
        }
    }
}
