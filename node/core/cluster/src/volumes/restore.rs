//! Where a replica's backup is restored, and the records that make the restored copies its data.

use super::placement::is_ruled_out;
use super::records::{self, changed};
use super::{Replica, is_system_path, pins, prototype, prototypes};
use crate::replacement::version;
use crate::task::{is_lost, is_on_lost_node, occupies};
use shoal_api_types::backup::Subject;
use shoal_api_types::event::STACK;
use shoal_node_core_host::data::host_path;
use shoal_raft_objects::{CopyState, Node, NodeId, Task, Volume, VolumeUser, Write};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

/// The subject's services and its node may be gone.
pub struct Restore<'a> {
    state: &'a State,
    subject: &'a Subject,
    /// As the snapshot names them.
    volumes: &'a [String],
    /// A task for each member that still exists.
    members: Vec<Task>,
    stops: bool,
}

impl<'a> Restore<'a> {
    pub fn new(state: &'a State, subject: &'a Subject, volumes: &'a [String]) -> Self {
        let task = |name: &String| {
            let service = state.service_named(name)?;
            let mut task = prototypes(state, &service.spec).into_iter().next()?;
            if *name == subject.owner {
                task.slot = subject.slot;
            }
            if let Some(own) = version::after_stop(state, service, &task) {
                task.spec = own.spec.task_template.into();
            }
            if let Some(lost) = pins::lost_node(state, service).filter(|_| has_folder(volumes)) {
                pins::replace(Arc::make_mut(&mut task.spec), &lost, None);
            }
            Some(task)
        };
        Self {
            state,
            subject,
            volumes,
            members: subject.members.iter().filter_map(task).collect(),
            stops: false,
        }
    }

    /// With `stops`, running tasks are no obstacle, because they will be stopped before the switch.
    pub fn stopping(self, stops: bool) -> Self {
        Self { stops, ..self }
    }

    /// The nodes that can take the volumes, best first. If the replica's own node can, it is the only one.
    pub fn nodes(&self, requested: Option<&NodeId>) -> Result<Vec<&'a Arc<Node>>, String> {
        self.check_idle(None)?;
        if self.subject.is_global() {
            return self.node_of_global(requested).map(|node| vec![node]);
        }
        let (mut nodes, mut refusals) = (Vec::new(), Vec::new());
        for node in self
            .state
            .nodes()
            .iter()
            .filter(|node| requested.is_none_or(|id| *id == node.id))
        {
            match self.refusal(node) {
                None if node.id.as_str() == self.subject.node_id => return Ok(vec![node]),
                None => nodes.push(node),
                Some(why) => refusals.push(format!("{} {why}", node.display_name())),
            }
        }
        nodes.sort_by_cached_key(|node| {
            let held = self.state.volumes().iter().filter(|copy| copy.node == node.id);
            (
                !node.is_schedulable(),
                node.display_name() != self.subject.node,
                held.count(),
            )
        });
        refusals.truncate(5);
        match nodes.is_empty() {
            true => Err(format!("no suitable node: {}", refusals.join("; "))),
            false => Ok(nodes),
        }
    }

    /// Every other node has data of its own, so only the user can choose one, and only in the place of a lost one.
    fn node_of_global(&self, requested: Option<&NodeId>) -> Result<&'a Arc<Node>, String> {
        let Subject {
            node_id, node: host, ..
        } = self.subject;
        let up = || self.state.nodes().iter().filter(|node| !is_lost(Some(node)));
        let own = up().find(|node| node.id.as_str() == node_id.as_str());
        match (own, requested) {
            (Some(own), Some(id)) if own.id != *id => Err(format!(
                "a global service has its own data on each node, and this is that of {host}: omit --node, or copy it with --as"
            )),
            (Some(own), _) => Ok(own),
            (None, _) => up()
                .find(|node| requested.map_or(node.display_name() == host.as_str(), |id| *id == node.id))
                .ok_or_else(|| {
                    format!("its node {host} is down or gone: name with --node a running one, whose own data it replaces")
                }),
        }
    }

    /// The volumes and paths that the members would use on `node`, whether they exist or not.
    pub fn mounted(&self, node: &Node) -> Vec<String> {
        let names = self
            .members
            .iter()
            .flat_map(|task| super::names(self.state, task));
        names.map(|name| name.on(node).into_owned()).collect()
    }

    /// From each name in the snapshot to the name on `node`. They differ if a template names the node.
    pub fn names(&self, node: &Node) -> BTreeMap<String, String> {
        let mut former = Node {
            id: self.subject.node_id.as_str().into(),
            ..Node::default()
        };
        former.description.hostname.clone_from(&self.subject.node);
        let mounted: Vec<_> = self
            .members
            .iter()
            .flat_map(|task| super::names(self.state, task))
            .collect();
        let renamed = |old: &String| {
            let name = mounted.iter().find(|name| name.on(&former) == **old);
            (
                old.clone(),
                name.map_or_else(|| old.clone(), |name| name.on(node).into_owned()),
            )
        };
        self.volumes.iter().map(renamed).collect()
    }

    /// Makes the copies on `node` current, and the replica's other copies outdated. Other replicas keep theirs.
    pub fn writes(&self, node: &NodeId) -> Result<Vec<Write>, String> {
        if self.subject.is_global() {
            return Ok(Vec::new());
        }
        let state = self.state;
        // A task on that node has started after the volumes were replaced.
        self.check_idle(Some(node))?;
        let others = self.own_copies().filter(|copy| copy.node != *node);
        let mut all: Vec<_> = others
            .map(|copy| match copy.state {
                CopyState::Current => changed(state, &copy.name, &copy.node, CopyState::Outdated),
                _ => changed(state, &copy.name, &copy.node, CopyState::Released),
            })
            .collect();
        for name in self
            .names(state.node(node).ok_or("the node was removed")?)
            .values()
        {
            let mut record = changed(state, name, node, CopyState::Current);
            let former = self
                .own_copies()
                .filter(|copy| copy.name == *name)
                .find_map(|copy| copy.last_user.clone());
            let user = former.unwrap_or_else(|| VolumeUser {
                service: self.subject.owner.clone(),
                slot: self.subject.slot,
                stack: self.subject.stack.clone(),
                strict: true,
                ..VolumeUser::default()
            });
            record.last_user = Some(VolumeUser {
                index: state.applied(),
                ..user
            });
            record.empty = false;
            if let Some(old) = self
                .own_copies()
                .find(|copy| copy.name == *name && !copy.members.is_empty())
            {
                record.members.clone_from(&old.members);
            }
            all.push(record);
        }
        let mut followers = Vec::new();
        let left = state.volumes().iter().filter(|copy| {
            copy.state == CopyState::Current
                && copy.node.as_str() == self.subject.node_id
                && !self.volumes.contains(&copy.name)
        });
        for copy in left.filter(|copy| copy.node != *node || copy.missing) {
            if self.covers(&copy.name) && copy.node != *node {
                followers.extend(records::hand_over(
                    state,
                    (&copy.name, &copy.node),
                    (&copy.name, node),
                ));
            } else if self.is_dispensable(&copy.name) {
                all.push(changed(state, &copy.name, &copy.node, CopyState::Released));
            }
        }
        Ok(all
            .into_iter()
            .filter_map(|record| records::store(state, record))
            .chain(followers)
            .chain(self.moved_pins(node))
            .chain(crate::standby::follow_restore(state, self.volumes, node))
            .collect())
    }

    /// Those of the members, and of the stack's services that needed no other files of a removed node.
    fn moved_pins(&self, node: &NodeId) -> Vec<Write> {
        let moved = self.state.services().iter().filter_map(|service| {
            let (lost, spec) = (pins::lost_node(self.state, service)?, &service.spec);
            let mut paths = spec.task_template.mounts().filter_map(host_path);
            let follows = match self.subject.members.contains(&spec.name) {
                true => has_folder(self.volumes),
                false => {
                    spec.labels.get(STACK) == Some(&self.subject.stack)
                        && self.state.node(&lost).is_none()
                        && paths.all(|path| is_system_path(path) || self.covers(path))
                }
            };
            follows.then(|| pins::transfer(service, &lost, node))
        });
        moved.collect()
    }

    /// Whether it is restored, also as a part of a folder.
    fn covers(&self, name: &str) -> bool {
        self.volumes.iter().any(|own| Path::new(name).starts_with(own))
    }

    /// Whether a task may create it anew: backups leave it out on purpose, or it only binds a restored folder.
    fn is_dispensable(&self, name: &String) -> bool {
        let mut mounts = self.members.iter().flat_map(|task| task.spec.mounts());
        self.subject.excluded.contains(name)
            || (!name.starts_with('/')
                && mounts.any(|mount| {
                    mount.source == *name && host_path(mount).is_some_and(|path| self.covers(path))
                }))
    }

    /// Fails if a member will wait for data that the snapshot lacks and that is not on `node`.
    pub fn check_whole(&self, node: &NodeId) -> Result<(), String> {
        let mut names = self
            .state
            .node(node)
            .map_or_else(Vec::new, |node| self.mounted(node));
        names.retain(|name| !self.covers(name) && !self.is_dispensable(name));
        let mut copies = names.iter().flat_map(|name| records::named(self.state, name));
        match copies.find(|copy| copy.state == CopyState::Current && copy.node != *node && self.is_own(copy))
        {
            Some(copy) => Err(format!(
                "the snapshot is in place, but a task will wait for {0}, which was on {1}: bring that to the same node, or give it \
                 up with `{2}`",
                copy.name,
                copy.hostname,
                records::release_command(self.state, copy)
            )),
            None => Ok(()),
        }
    }

    fn refusal(&self, node: &Node) -> Option<String> {
        if is_lost(Some(node)) {
            return Some("is down".into());
        }
        if let Some(task) = self.members.iter().find(|task| is_ruled_out(node, task)) {
            return Some(format!(
                "is drained, or does not meet the constraints of {}",
                task.service.name
            ));
        }
        self.names(node).values().find_map(|name| {
            let copy = records::get(self.state, name, &node.id)
                .filter(|copy| is_live(copy) && !self.is_own(copy))?;
            let user = copy.last_user.as_ref()?;
            Some(format!("has the volume {name} of {}.{}", user.service, user.slot))
        })
    }

    fn check_idle(&self, except: Option<&NodeId>) -> Result<(), String> {
        let state = self.state;
        self.volumes
            .iter()
            .try_for_each(|name| crate::standby::check_settled(state, name))?;
        for name in self.volumes.iter() {
            if let Some(remedy) = crate::moves::remedy(state, name) {
                return Err(format!("volume {name} is being moved: {remedy}"));
            }
        }
        let own = self
            .members
            .iter()
            .flat_map(|task| state.tasks_of_service(&task.service_id));
        let running: BTreeSet<_> = own
            .filter(|task| self.includes(&task.service.name, task.slot))
            .chain(self.own_copies().flat_map(|copy| records::users(state, copy)))
            .filter(|task| occupies(task) && !is_on_lost_node(state, task) && except != Some(&task.node_id))
            .map(|task| format!(" {}=0", task.service.name))
            .collect();
        match running.is_empty() || self.stops {
            true => Ok(()),
            false => Err(format!(
                "it is running: stop it first with `shoal service scale{}`, or let `shoal data restore {}` do that",
                String::from_iter(running),
                self.subject.owner
            )),
        }
    }

    fn own_copies(&self) -> impl Iterator<Item = &'a Arc<Volume>> {
        let all = self
            .volumes
            .iter()
            .flat_map(|name| records::named(self.state, name));
        all.filter(|copy| is_live(copy) && self.is_own(copy))
    }

    fn is_own(&self, copy: &Volume) -> bool {
        copy.node.as_str() == self.subject.node_id
            || copy
                .last_user
                .as_ref()
                .is_none_or(|user| self.includes(&user.service, user.slot))
    }

    fn includes(&self, service: &str, slot: u64) -> bool {
        let is_group = |task| Replica::of(self.state, task).options.group.is_some();
        self.subject.members.iter().any(|member| member == service)
            && (slot == self.subject.slot || self.members.iter().any(is_group))
    }
}

fn has_folder(names: &[String]) -> bool {
    names.iter().any(|name| name.starts_with('/'))
}

fn is_live(copy: &Volume) -> bool {
    matches!(copy.state, CopyState::Current | CopyState::Reserved)
}

/// The data of existing services that was on a removed node and is still mounted, each with its last user.
pub fn lost(state: &State) -> impl Iterator<Item = (&Volume, &VolumeUser)> {
    let gone = state
        .volumes()
        .iter()
        .filter(|copy| copy.state == CopyState::Current && state.node(&copy.node).is_none());
    gone.filter_map(|copy| Some((&**copy, copy.last_user.as_ref()?)))
        .filter(|(_, user)| state.service_named(&user.service).is_some())
        .filter(|(copy, user)| is_mounted(state, &copy.name, user.slot))
}

/// Whether a service's replica in `slot` may use the volume or path. A name that depends on the node counts as any name.
fn is_mounted(state: &State, name: &str, slot: u64) -> bool {
    let overlaps = |own: &str| Path::new(own).starts_with(name) || Path::new(name).starts_with(own);
    let mounts = |task: &Task| {
        let names = super::names_and_paths(state, task);
        names.iter().any(|own| own.fixed().is_none_or(overlaps))
    };
    state.services().iter().any(|service| {
        let mut task = prototype(state, &service.spec, slot);
        if mounts(&task) {
            return true;
        }
        let Some(own) = version::after_stop(state, service, &task) else {
            return false;
        };
        task.spec = own.spec.task_template.into();
        mounts(&task)
    })
}
