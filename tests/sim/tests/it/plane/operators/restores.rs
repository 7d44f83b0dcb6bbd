//! `shoal data restore`, which proceeds in the background while other steps and faults happen, and the records that it replaces.

use super::commands::Outcome;
use super::model::Model;
use shoal_api_types::backup::{Fill, Origin, Replace, RestorePlan, RestoreStep};
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_node_core_cluster::volumes::restore_hold;
use shoal_raft_objects::NodeId;
use shoal_tests_sim::plane::disk::Volume;
use std::collections::BTreeMap;
use std::time::Duration;

const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// The records of each volume and host folder.
pub type Version = BTreeMap<String, Vec<u64>>;

/// What an unfinished restore does next. Its plan is in the services that it holds.
pub enum Stage {
    Switch(Version),
    Record(Version),
    Release,
}

impl Model {
    /// The step that restores all data of `db`.
    pub fn plan_restore(&self, version: &Version, requested: Option<&NodeId>) -> Result<RestoreStep, String> {
        let (subject, names) = (self.subject()?, Vec::from_iter(version.keys().cloned()));
        if names.is_empty()
            || subject
                .volumes
                .iter()
                .chain(&subject.folders)
                .any(|name| !names.contains(name))
        {
            return Err("there is no version of this data".into());
        }
        let restore = Restore::new(&self.world.state, &subject, &names).stopping(true);
        let node = restore.nodes(requested)?[0];
        if self.restoring.is_some() || !self.can_write(&node.id) {
            return Err("busy, unreachable or full".into());
        }
        let fill = Fill {
            origin: Origin::Snapshot(String::new()),
            bytes: 0,
            names: restore.names(node),
            path: String::new(),
            replace: Replace::Keep,
            own_folders: subject.folders.clone(),
            outdated: Vec::new(),
            stack: None,
            is_beside: false,
            stops: true,
        };
        Ok(RestoreStep {
            name: subject.owner.clone(),
            target: String::new(),
            latest: None,
            subject: subject.clone(),
            node_id: node.id.to_string(),
            fill,
            deferred: false,
        })
    }

    /// Returns the node that gets the data.
    pub fn begin_restore(&mut self, version: Version, requested: Option<&NodeId>) -> Result<NodeId, String> {
        let step = self.plan_restore(&version, requested)?;
        let (services, at) = (
            restore_hold::users(&self.world.state, &step),
            NodeId::new(&step.node_id),
        );
        let plan = RestorePlan {
            id: self.world.now.0,
            steps: vec![step],
            ..RestorePlan::default()
        };
        self.store(restore_hold::hold(
            &self.world.state,
            &plan,
            &services,
            self.world.now.into(),
        )?);
        self.restoring = Some(Stage::Switch(version));
        Ok(at)
    }

    /// Restores a new snapshot, and kills the node, or else changes the leader, after so many stages.
    pub fn interrupt_restore(&mut self, requested: Option<&NodeId>, stages: usize, kills: bool) -> Outcome {
        self.run_backup()?;
        let at = self.begin_restore(self.backup.clone(), requested)?;
        self.run_until(Duration::from_secs(10), |model| match model.restoring {
            Some(Stage::Switch(_)) => stages == 0,
            Some(Stage::Record(_)) => stages == 1,
            _ => true,
        });
        self.retry_at = self.world.now.after(RETRY_INTERVAL);
        match kills {
            true => self.lose(&at, true),
            false => self.world.change_leader(),
        }
        Ok(())
    }

    /// Restores what was last replaced.
    pub fn go_back(&mut self) -> Outcome {
        let subject = self.subject()?;
        let mut version = Version::from_iter(self.replaced.iter().cloned());
        version.retain(|name, _| subject.volumes.contains(name) || subject.folders.contains(name));
        self.begin_restore(version, None).map(drop)
    }

    /// The leader's next attempt.
    pub fn advance_restore(&mut self) {
        let state = self.world.state.clone();
        let (Some(stage), Some((_, hold))) = (self.restoring.take(), restore_hold::held(&state).next())
        else {
            return;
        };
        let (id, step) = (hold.plan.id, &hold.plan.steps[0]);
        let (at, names) = (
            NodeId::new(&step.node_id),
            Vec::from_iter(step.fill.names.keys().cloned()),
        );
        if !self.can_write(&at) {
            self.retry_at = self.world.now.after(RETRY_INTERVAL);
        }
        let is_ready = restore_hold::still_running(&state, id).is_none() && self.retry_at <= self.world.now;
        self.restoring = match stage {
            Stage::Switch(version) if is_ready && self.is_idle(&names, &at) => {
                for (name, records) in &version {
                    self.replace(name, &at, records.clone());
                }
                Some(Stage::Record(version))
            }
            Stage::Record(version) if is_ready => {
                match Restore::new(&state, &step.subject, &names).writes(&at) {
                    Ok(writes) => {
                        self.store(writes);
                        for (name, records) in &version {
                            let found = self.disk(&at).get(name);
                            assert!(
                                found.is_some_and(|volume| volume.records.starts_with(records)),
                                "{name} on {at} becomes current without the restored records"
                            );
                            self.continue_from(name, &at);
                        }
                        let former = NodeId::new(&step.subject.node_id);
                        if former != at && self.can_write(&former) && self.is_idle(&names, &former) {
                            names.iter().for_each(|name| self.keep(name, &former));
                        }
                        Some(Stage::Release)
                    }
                    Err(_) => Some(Stage::Record(version)),
                }
            }
            Stage::Release => {
                self.store(restore_hold::release(&state, id, true));
                self.seen.insert("data restored");
                None
            }
            stage => Some(stage),
        };
    }

    fn is_idle(&mut self, names: &[String], at: &NodeId) -> bool {
        names
            .iter()
            .all(|name| !self.is_in_use(name, at) && !self.disk(at).get(name).is_some_and(Volume::is_locked))
    }

    fn keep(&mut self, name: &str, at: &NodeId) {
        let old = self
            .disk(at)
            .remove(name)
            .map(|old| (name.to_owned(), old.records));
        self.standbys
            .nodes
            .entry(at.clone())
            .or_default()
            .kept
            .extend(old);
    }

    /// A node's switch to a filled copy.
    pub fn replace(&mut self, name: &str, at: &NodeId, records: Vec<u64>) {
        if self.holder(name).as_ref() == Some(at) {
            self.supersede(name, records.clone());
        }
        self.keep(name, at);
        self.disk(at).insert(name.into(), Volume::filled(records));
    }

    /// Containers continue from `records`. What they have acknowledged so far must stay in some version.
    pub fn supersede(&mut self, name: &str, records: Vec<u64>) {
        let is_destroyed = self.destroyed.remove(name);
        let old = self.acknowledged.insert(name.into(), records.clone());
        let old = old.filter(|old| !is_destroyed && !records.starts_with(old));
        self.replaced.extend(old.map(|old| (name.to_owned(), old)));
    }

    /// Whether a volume, or a version that was set aside, has these records.
    pub fn is_kept(&self, name: &str, records: &[u64]) -> bool {
        let disks = self
            .world
            .hosts
            .values()
            .filter_map(|host| host.agent.disk.as_ref());
        let live = disks.filter_map(|disk| Some(&disk.0.get(name)?.records));
        let aside = self.standbys.nodes.values().flat_map(|node| &node.kept);
        live.chain(aside.map(|(_, own)| own))
            .any(|own| own.starts_with(records))
    }

    /// Deletes a volume, as the user or a dead disk does, with the replaced records that only it has.
    pub fn delete(&mut self, name: &str, at: &NodeId) {
        let (deleted, mut all) = (
            self.disk(at).remove(name).unwrap(),
            std::mem::take(&mut self.replaced),
        );
        all.retain(|(own, records)| !deleted.records.starts_with(records) || self.is_kept(own, records));
        self.replaced = all;
    }

    /// The host of `db` boots without its volume, or with an older state of it. The newest copy must take its place.
    pub fn lose_volume(&mut self, is_reverted: bool) -> Outcome {
        const NAME: &str = "app_data";
        self.heal();
        self.run(Duration::from_secs(5));
        let at = self.settled_db()?;
        self.run_backup()?;
        self.plan_restore(&self.backup, Some(&at))?;
        let state = self.world.state.clone();
        let copied = state
            .standbys()
            .iter()
            .filter(|record| record.owner == at)
            .find_map(|record| {
                let copy = record.copy.as_ref()?;
                let version = copy
                    .point
                    .as_ref()
                    .filter(|point| point.epoch == record.epoch)?
                    .versions
                    .get(NAME)?;
                let snapshot = self.standbys.nodes.get(&copy.node)?.copies.get(&record.id)?;
                Some((version.clone(), snapshot.volumes.get(NAME)?.clone()))
            });
        let volume = self.disk(&at)[NAME].clone();
        let copied = copied.filter(|(version, _)| volume.version().is_some_and(|own| own.id == version.id));
        if is_reverted && copied.is_none() {
            return Err("there is no standby copy".into());
        }
        self.lose(&at, true);
        self.delete(NAME, &at);
        self.destroyed.insert(NAME.into());
        if let Some((version, _)) = copied.as_ref().filter(|_| is_reverted) {
            let old = Volume {
                records: vec![0],
                sequence: version.sequence - 1,
                ..volume
            };
            self.disk(&at).insert(NAME.into(), old);
        }
        self.world.boot(at.as_str());
        let is_replaced = |model: &Self| model.destroyed.is_empty();
        if !self.run_until(Duration::from_secs(8), is_replaced) && !self.is_promoting() {
            self.check();
            let is_promoted = copied.is_some() && self.promote(self.file.db()).is_ok();
            if !is_promoted {
                self.begin_restore(self.backup.clone(), None).unwrap();
            }
        }
        assert!(
            self.run_until(Duration::from_secs(60), is_replaced),
            "no copy becomes live"
        );
        let least = copied.map_or_else(|| self.backup[NAME].clone(), |(_, records)| records);
        assert!(
            self.acknowledged[NAME].starts_with(&least),
            "{NAME} lacks records of its copy"
        );
        self.seen
            .insert(if is_reverted { "disk reverted" } else { "disk dead" });
        Ok(())
    }
}

#[test]
fn an_unfinished_restore_survives_other_changes_of_its_data() {
    use super::Step::*;
    use super::file::{File, Tool};
    let mut stories = Vec::new();
    for (failover, kills, other) in [
        (Some("auto"), true, NewLeader),
        (Some("manual"), true, Promote("db")),
        (None, false, MoveVolume("app_data", 3)),
        (None, false, RemoveAndDeploy),
    ] {
        for (node, stages) in [(1, 0), (1, 1), (2, 1)] {
            let steps = [
                (ComposeUp(1), 0),
                (ComposeDown, 0),
                (Deploy(Tool::Shoal), 6_000),
                (
                    InterruptedRestore {
                        node: Some(node),
                        stages,
                        kills,
                    },
                    if kills { 8_000 } else { 0 },
                ),
                (other, 20_000),
            ];
            stories.extend(
                super::play(
                    1,
                    &File {
                        failover,
                        ..File::default()
                    },
                    &steps,
                )
                .err(),
            );
        }
    }
    assert!(stories.is_empty(), "{}", stories.join("\n"));
}
