//! What must hold at every instant, judged by the containers on the hosts.

use super::file::{JOB, Version, Versions, WEB, has_data, is_web};
use shoal_raft_objects::{TaskId, TaskState};
use shoal_tests_sim::plane::world::World;
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Watch {
    started: BTreeSet<TaskId>,
    /// The version of each service that has started last.
    pub last: Versions,
    /// What commands have asked for. Each allows one run of the job, or one start on newer data.
    pub asked: Vec<(String, Version)>,
    has_served: bool,
    /// Each good revision has `web`, under one of its names.
    pub keeps_web: bool,
    pub violation: Option<String>,
}

impl Watch {
    pub fn observe(&mut self, world: &World, story: &mut String) {
        let mut serves = false;
        for (id, task, state) in world.hosts.values().flat_map(|host| host.agent.held()) {
            let name = &task.service.name;
            serves |= is_web(name) && state == TaskState::Running && Version::of(&task.spec).works();
            if matches!(state, TaskState::Starting | TaskState::Running) && self.started.insert(id.clone()) {
                let version = Version::of(&task.spec);
                *story += &format!("           * {name} starts {version:?}\n");
                self.start(name, version);
            }
        }
        // A return removes it if no good revision has it.
        self.has_served &= self.keeps_web || world.state.service_named(WEB).is_some();
        if self.has_served && !serves {
            self.violation.get_or_insert("no task of web serves".into());
        }
        self.has_served |= serves;
    }

    fn start(&mut self, name: &str, version: Version) {
        let asked = self
            .asked
            .iter()
            .position(|(own, it)| own == name && *it == version);
        let is_asked = asked.map(|index| self.asked.remove(index)).is_some();
        let last = self.last.insert(name.into(), version.clone());
        let is_older = last.as_ref().is_some_and(|last| last.number() > version.number());
        if !is_asked && (name == JOB || (has_data(name) && is_older)) {
            let violation = format!("{name} has started {version:?} unasked, after {last:?}");
            self.violation.get_or_insert(violation);
        }
    }
}
