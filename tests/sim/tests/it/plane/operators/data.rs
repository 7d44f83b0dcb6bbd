//! Data that goes missing, and protection that a change lacks.

use super::commands::Outcome;
use super::file::{File, ROLE, Tool};
use super::model::{Model, node};
use super::{ALL, Step};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{BACKUP, NODE_LOSS, STANDBY, VOLUME_GROUP};
use shoal_node_core_cluster::volumes::records;
use shoal_node_core_cluster::{data, is_wanted};
use shoal_raft_objects::standby::Phase;
use shoal_raft_objects::{Availability, CopyState, NodeId, Role, ServiceSpec, Task, Volume, Write};
use std::time::Duration;

const SETTLE: Duration = Duration::from_secs(12);

impl Model {
    /// The node on which `db` runs with its recorded data.
    pub fn settled_db(&self) -> Result<NodeId, String> {
        let (state, at) = (&self.world.state, self.holder("app_data").ok_or("no data")?);
        let is_recorded =
            records::get(state, "app_data", &at).is_some_and(|copy| copy.state == CopyState::Current);
        let runs = self.places().get(self.file.db()) == Some(&at.to_string());
        let is_settled = is_recorded
            && runs
            && self.restoring.is_none()
            && self.is_reachable(&at)
            && self.databases().len() == 1;
        is_settled.then_some(at).ok_or("db does not run".into())
    }

    fn databases(&self) -> Vec<ServiceSpec> {
        let all = self
            .world
            .state
            .services()
            .iter()
            .map(|service| service.spec.clone());
        all.filter(|spec| spec.labels.get(ROLE).is_some_and(|role| role == "db"))
            .collect()
    }

    /// `service update --label-add shoal.backup=TARGET`, which the file never has.
    pub fn set_backup(&mut self, target: &str) -> Outcome {
        self.settled_db()?;
        let mut spec = self.databases().remove(0);
        spec.labels.insert(BACKUP.into(), target.into());
        self.try_write(spec)?;
        self.world.settle();
        self.is_backed_up = target != "off";
        Ok(())
    }

    pub fn check_protected(&self) {
        for spec in self.databases().iter().filter(|_| self.is_backed_up) {
            assert!(
                spec.labels.contains_key(BACKUP),
                "the backups of {} ended unasked",
                spec.name
            );
        }
    }

    /// A deploy that gives `db` another volume.
    pub fn rename_volume(&mut self, tool: Tool) -> Outcome {
        self.settled_db()?;
        let mut spec = self.file.specs(tool).remove(0);
        spec.task_template.container_spec.as_mut().unwrap().mounts[0].source = "app_other".into();
        let outcome = self.try_write(spec);
        assert!(outcome.is_err(), "{tool:?} left the data behind");
        outcome
    }

    /// A deploy of the same file under another name. The file names its volumes, so both stacks get the same ones.
    pub fn deploy_second_stack(&mut self, tool: Tool) -> Outcome {
        self.settled_db()?;
        // A strict service without replicas lets another take its volume.
        if self.databases()[0].mode.replicated.as_ref().unwrap().replicas == Some(0) {
            return Err("db is stopping".into());
        }
        let mut spec = self.file.specs(tool).remove(0);
        spec.name = "staging_db".into();
        spec.labels.insert(STACK.into(), "staging".into());
        spec.labels
            .entry(VOLUME_GROUP.into())
            .and_modify(|group| *group = group.replace("app", "staging"));
        spec.task_template.container_spec.as_mut().unwrap().labels.clear();
        let outcome = self.try_write(spec);
        assert!(outcome.is_err(), "{tool:?} gave the data a second server");
        self.seen.insert("second stack refused");
        outcome
    }

    /// The host of `db` boots without its volumes, and gets them back later.
    pub fn boot_without_disk(&mut self) -> Outcome {
        let at = self.settled_db()?;
        let may_fail_over = self
            .world
            .state
            .standbys()
            .iter()
            .any(|record| record.settings.max_loss.is_some() || record.phase != Phase::Copying);
        if self.is_moving() || may_fail_over {
            return Err("the data may change its node".into());
        }
        let volume = self.unmount(&at);
        self.disk(&at).insert("app_data".into(), volume);
        self.run(Duration::from_secs(4));
        self.seen.insert("disk missing");
        Ok(())
    }

    fn unmount(&mut self, at: &NodeId) -> shoal_tests_sim::plane::disk::Volume {
        self.lose(at, true);
        let volume = self.disk(at).remove("app_data").unwrap();
        self.world.boot(at.as_str());
        self.run(SETTLE);
        volume
    }

    fn task_of(&self, name: &str) -> Task {
        let mut tasks = self.world.state.tasks().iter();
        Task::clone(
            tasks
                .find(|task| task.service.name == name && is_wanted(task))
                .unwrap(),
        )
    }

    fn play(&mut self, steps: &[Step]) {
        for step in steps {
            self.perform(*step)
                .unwrap_or_else(|why| panic!("{step:?}: {why}"));
            self.run(SETTLE);
            self.check();
        }
    }
}

fn deployed(failover: Option<&'static str>) -> Model {
    let mut model = Model::new(
        1,
        File {
            failover,
            ..File::default()
        },
    );
    model.play(&[Step::Deploy(Tool::Shoal)]);
    model
}

/// A cluster with one service of the file, as `change` leaves it.
fn single(index: usize, tool: Tool, change: impl FnOnce(&mut ServiceSpec)) -> Model {
    let mut model = Model::new(
        1,
        File {
            has_path: true,
            ..File::default()
        },
    );
    let mut spec = model.file.specs(tool).remove(index);
    change(&mut spec);
    model.write(spec);
    model.run(SETTLE);
    model
}

fn drop_first_mount(spec: &mut ServiceSpec) {
    spec.task_template
        .container_spec
        .as_mut()
        .unwrap()
        .mounts
        .remove(0);
}

#[test]
fn a_missing_volume_waits_also_after_a_new_deploy() {
    let sticky = single(0, Tool::Docker, |spec| {
        spec.labels.retain(|key, _| !key.starts_with("shoal."))
    });
    for mut model in [deployed(None), sticky] {
        let at = model.settled_db().unwrap();
        let volume = model.unmount(&at);
        model.perform(Step::RemoveAndDeploy).unwrap();
        model.run(10 * SETTLE);
        let error = model.task_of("app_db").status.err;
        assert!(
            error.contains(&format!("volume app_data is missing on {at}")),
            "{error}"
        );
        model.disk(&at).insert("app_data".into(), volume);
        model.run(SETTLE);
        assert_eq!(model.settled_db(), Ok(at));
    }
}

#[test]
fn the_standby_of_a_missing_volume_is_offered_and_promoted() {
    let mut model = deployed(Some("manual"));
    let at = model.settled_db().unwrap();
    model.unmount(&at);
    let missing = data::missing(&model.world.state, &model.task_of("app_db"), None).unwrap();
    assert_eq!(missing.command.unwrap(), "shoal service promote app_db.1");
    model.acknowledged.remove("app_data");
    model.play(&[Step::Promote("db")]);
    assert!(model.seen.contains("promoted") && model.settled_db().unwrap() != at);
}

#[test]
fn protection_survives_each_change_that_does_not_end_it() {
    use Step::*;
    let mut model = deployed(Some("manual"));
    let other = (1..=3).find(|at| Ok(node(*at)) != model.settled_db()).unwrap();
    model.play(&[
        SetBackup("store"),
        RollBack,
        Edit,
        Move("db", other),
        RemoveAndDeploy,
        Rename { prune: true },
    ]);
    model.play(&[Label(None)]);
    assert!(!model.databases()[0].labels.contains_key(STANDBY) && model.world.state.standbys().is_empty());
    model.deploy(Tool::Docker, false, 1).unwrap();
    model.check();
    assert!(model.databases()[0].labels.contains_key(VOLUME_GROUP));
    model.play(&[SetBackup("off"), Rename { prune: true }, RemoveAndDeploy]);
    assert!(!model.databases()[0].labels.contains_key(BACKUP));
}

#[test]
fn an_automatic_rollback_keeps_new_protection() {
    let mut model = deployed(None);
    let mut spec = model.databases().remove(0);
    spec.labels.insert(BACKUP.into(), "store".into());
    spec.update_config.as_mut().unwrap().failure_action = "rollback".into();
    spec.task_template.container_spec.as_mut().unwrap().image = "broken".into();
    model.write(spec.clone());
    model.run(5 * SETTLE);
    let now = model.databases().remove(0);
    assert!(now.task_template != spec.task_template && now.labels.contains_key(BACKUP));
}

#[test]
fn records_of_an_earlier_release_are_taken_over() {
    let mut model = deployed(Some("manual"));
    let (task, id) = (
        model.task_of("app_db").id,
        Volume::id_of("app_data", &model.settled_db().unwrap()),
    );
    let record = |model: &Model| Volume::clone(model.world.state.volume(&id).unwrap());
    let mut earlier = record(&model);
    let members = std::mem::take(&mut earlier.members);
    assert_eq!((&*members[0].path, &*members[0].policy[STANDBY]), ("/0", "2s"));
    model.store(vec![Write::Update {
        touched: earlier.meta.touched,
        object: earlier.clone().into(),
    }]);
    model.play(&[Step::NewLeader]);
    assert_eq!(
        (record(&model).members, model.task_of("app_db").id),
        (members, task)
    );
    assert_ne!(
        record(&model).identity,
        earlier.identity,
        "earlier managers must see a change too"
    );
}

#[test]
fn a_replica_with_only_anonymous_volumes_is_offered_a_start_elsewhere() {
    let mut model = single(2, Tool::Shoal, drop_first_mount);
    let (at, name) = (model.task_of("app_web").node_id, "app_web.1.state");
    model.lose(&at, true);
    model.run(5 * SETTLE);
    let advice = format!("`shoal volume release {name}`");
    assert!(model.describe().contains(&advice), "{}", model.describe());
    model.acknowledged.remove(name);
    model.store(records::release(&model.world.state, name, None).unwrap());
    model.run(SETTLE);
    assert_ne!(model.places()["app_web"], at.as_str());
}

#[test]
fn a_wait_replica_returns_to_its_folder_until_the_label_is_removed() {
    let mut model = single(3, Tool::Docker, |spec| {
        drop_first_mount(spec);
        spec.labels = [(NODE_LOSS.into(), "wait".into())].into();
    });
    model.set_availability(&model.task_of("app_worker").node_id, Availability::Pause);
    model.play(&[Step::Scale("worker", 0), Step::Scale("worker", 1)]);
    assert!(model.places().is_empty());
    model.acknowledged.clear();
    model
        .world
        .change("app_worker", |service| service.spec.labels.clear());
    model.run(SETTLE);
    assert_eq!(model.places().len(), 1, "{}", model.describe());
}

#[test]
fn a_rejoined_host_continues_with_its_volume() {
    for delay in [Duration::ZERO, SETTLE] {
        let mut model = deployed(None);
        let (old, new) = (model.settled_db().unwrap(), node(4));
        model.lose(&old, true);
        // The host responds to the probes for its former node.
        model.world.boot(old.as_str());
        model.world.silence(old.as_str());
        model.run(delay);
        model.world.join(new.as_str(), Role::Worker);
        let disk = model
            .world
            .hosts
            .get_mut(&old)
            .unwrap()
            .agent
            .disk
            .replace(Default::default());
        model.world.hosts.get_mut(&new).unwrap().agent.disk = disk;
        let description = model.world.state.node(&old).unwrap().description.clone();
        for id in [&old, &new] {
            model.world.redescribe(id.as_str(), |node| {
                (node.description, node.status.addr) = (description.clone(), "10.0.0.1".into())
            });
        }
        model.deploy(Tool::Shoal, false, ALL).unwrap();
        model.run(2 * SETTLE);
        assert_eq!(model.settled_db(), Ok(new), "{}", model.describe());
        assert!(!model.world.state.node(&old).unwrap().is_in_service());
    }
}
