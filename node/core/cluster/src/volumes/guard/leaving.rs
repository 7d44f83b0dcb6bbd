//! The data that a service has and that a new spec would not give it: by other mounts, another directory or another node.

use super::directories::{self, Setting};
use super::generated::{self, gets_generated, mount_for};
use super::mounts::{self, Placed, covering, driver_option, has_mount, has_started, locate, stack};
use super::{Evidence, Risk, node_name, removed};
use crate::constraint;
use crate::task::{is_wanted, occupies};
use crate::volumes::{Affinity, Binding, Replica, VolumeName, is_ruled_out, prototypes, records};
use shoal_api_types::labels::{ServiceOptions, is_disposable};
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_host::data::{Location, absolute, is_guarded, repository, unless_confirmed};
use shoal_node_core_host::task::volumes::generated_for;
use shoal_raft_objects::{CopyState, DataMember, NodeId, Service, ServiceSpec, TaskState, Volume, image_of};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};

struct Change<'a> {
    state: &'a State,
    new: &'a ServiceSpec,
    risks: Vec<Risk>,
}

/// `all` are written together with `new`.
pub(super) fn risks(state: &State, new: &ServiceSpec, all: &[ServiceSpec], pruned: &[String]) -> Vec<Risk> {
    let mut change = Change {
        state,
        new,
        risks: Vec::new(),
    };
    match state.service_named(&new.name) {
        Some(old) if is_guarded(&old.spec.labels) => {
            change.compare_mounts(old);
            change.compare_directories(old);
            change.compare_generated(&old.spec.name, Some(&old.spec));
            change.compare_nodes(Some(old));
        }
        None if stack(new).is_some() => {
            // A deploy that removes one service and adds another of the same image renames it.
            let renamed = pruned.iter().filter_map(|name| state.service_named(name));
            for old in renamed.filter(|old| mounts::is_same_program(&old.spec, new)) {
                change.compare_mounts(old);
                change.compare_directories(old);
                change.compare_generated(&old.spec.name, Some(&old.spec));
            }
            change.forget_mounted(all);
            // The plan of `shoal stack deploy` checks this, because only it knows which services return.
            if !ServiceOptions::of(&new.labels).compose {
                change.risks.extend(of_removed(state, new, all));
            }
            change.compare_with_removed(&new.name);
            change.compare_generated(&new.name, None);
            change.compare_nodes(None);
        }
        _ => {}
    }
    change.risks
}

/// The data of a removed service that `new` continues under another name. `docker stack deploy --prune` also
/// removes a service before it creates its successor.
pub(super) fn of_removed(state: &State, new: &ServiceSpec, all: &[ServiceSpec]) -> Vec<Risk> {
    let members = || crate::data::current(state).flat_map(|copy| &copy.members);
    if new.mode.is_job()
        || state.service_named(&new.name).is_some()
        || members().any(|old| old.service == new.name)
    {
        return Vec::new();
    }
    let program = repository(image_of(&new.task_template));
    let former = members().filter(|old| {
        Some(&old.stack) == stack(new)
            && old.program == program
            && state.service_named(&old.service).is_none()
            && all.iter().all(|spec| spec.name != old.service)
    });
    let mut change = Change {
        state,
        new,
        risks: Vec::new(),
    };
    for service in former.map(|old| &old.service).collect::<BTreeSet<_>>() {
        let known = change.risks.len();
        change.compare_with_removed(service);
        change.compare_generated(service, None);
        for risk in &mut change.risks[known..] {
            risk.message = format!(
                "it may be the removed {service} under a new name: {}",
                risk.message
            );
        }
    }
    change.forget_mounted(all);
    change.risks
}

/// The reason why the leader must not roll a service back by itself: a replica serves data that the previous spec replaces.
pub(crate) fn rollback_obstacle(state: &State, service: &Service) -> Option<String> {
    let previous = service
        .previous_spec
        .as_ref()
        .filter(|_| is_guarded(&service.spec.labels))?;
    let tasks = state.tasks_of_service(&service.id);
    tasks
        .filter(|task| task.status.state == TaskState::Running)
        .find_map(|task| {
            let placed = Placed::of(task);
            for (setting, path) in directories::left(&task.spec, &previous.task_template) {
                if let Some(data) = written_at(state, service, &path).get(&placed) {
                    return Some(format!(
                        "a rollback would point {} away from {data}, which is in use",
                        setting.name
                    ));
                }
            }
            let mut written = service
                .spec
                .task_template
                .mounts()
                .filter(|mount| !mount.read_only && has_mount(&task.spec, mount));
            written.find_map(|mount| {
                let (was, now) =
                    replacement(state, &placed, &service.spec, previous, &absolute(&mount.target))?;
                Some(format!(
                    "a rollback would replace {was}, which is in use, by {}",
                    now?
                ))
            })
        })
}

/// The data that each replica can write to at `path`.
fn written_at(state: &State, service: &Service, path: &str) -> BTreeMap<Placed, Location> {
    let mut all = generated::data_at(state, &service.spec, path);
    if let Some((mount, _)) =
        covering(&service.spec.task_template, path).filter(|(mount, _)| !mount.read_only)
    {
        for placed in mounts::replicas(state, service, mount) {
            if let Some(data) = placed.data_at(state, &service.spec, path) {
                all.entry(placed).or_insert(data);
            }
        }
    }
    all
}

/// The data that `old` has at `path` and what `new` has there, if they differ.
fn replacement(
    state: &State,
    placed: &Placed,
    old: &ServiceSpec,
    new: &ServiceSpec,
    path: &str,
) -> Option<(Location, Option<Location>)> {
    let (was, now) = (
        placed.data_at(state, old, path)?,
        placed.data_at(state, new, path),
    );
    // A volume needs a new name for new mount options.
    let [a, b] = [old, new].map(|spec| driver_option(covering(&spec.task_template, path)?.0, "device"));
    let is_same = |now: &Location| {
        *now == was || (!was.is_path() && a.is_some() && a == b && now.split().1 == was.split().1)
    };
    (!now.as_ref().is_some_and(is_same)).then_some((was, now))
}

impl Change<'_> {
    /// Data that one of `all` mounts is not left behind.
    fn forget_mounted(&mut self, all: &[ServiceSpec]) {
        self.risks.retain(|risk| {
            let mut mounts = all.iter().flat_map(|spec| spec.task_template.mounts());
            !mounts.any(|mount| locate(mount, &mount.source).as_ref() == Some(&risk.data))
        });
    }

    fn add(&mut self, data: Location, node: &NodeId, evidence: Evidence, subject: String, effect: &str) {
        let problem = format!(
            "{effect}, and the files in {data} on {} would be left behind",
            node_name(self.state, node)
        );
        if let Some(message) = unless_confirmed(&self.new.labels, &subject, &problem) {
            self.risks.push(Risk {
                data,
                node: node.clone(),
                evidence,
                alias: None,
                subject,
                message,
            });
        }
    }

    /// The subject names the path too, so that it confirms no later change of data that is still mounted elsewhere.
    fn add_replaced(&mut self, was: Location, now: Option<Location>, node: &NodeId, path: &str) {
        let effect = match now {
            Some(now) => format!("{path} would get {now}"),
            None => format!("{path} would lose its mount"),
        };
        let subject = format!("{}:{path}", was.as_str());
        self.add(was, node, Evidence::Files, subject, &effect);
    }

    fn compare_mounts(&mut self, old: &Service) {
        let (state, new, had) = (self.state, self.new, &old.spec.task_template);
        if old.spec.name == new.name && had.mounts().eq(new.task_template.mounts()) {
            return;
        }
        // A new mount also hides what an outer one has at its path.
        let writable = had
            .mounts()
            .chain(new.task_template.mounts())
            .filter(|mount| !mount.read_only);
        for path in writable
            .map(|mount| absolute(&mount.target))
            .collect::<BTreeSet<_>>()
        {
            for (placed, was) in generated::data_at(state, &old.spec, &path) {
                self.compare_inside_generated(was, &placed, &path);
            }
            let Some((mount, _)) = covering(had, &path).filter(|(mount, _)| !mount.read_only) else {
                continue;
            };
            // An update that never started has written nothing, and may be undone.
            let started = || state.tasks_of_service(&old.id).filter(|task| has_started(task));
            if started().next().is_some() && !started().any(|task| has_mount(&task.spec, mount)) {
                continue;
            }
            for placed in mounts::replicas(state, old, mount) {
                if let Some((was, now)) = replacement(state, &placed, &old.spec, new, &path) {
                    let is_generated = gets_generated(new, was.as_str(), placed.slot);
                    if !is_generated {
                        self.add_replaced(was, now, &placed.node, &path);
                    }
                }
            }
        }
    }

    /// `was` is what an anonymous volume had at `path`. `compare_generated` judges the volume as a whole.
    fn compare_inside_generated(&mut self, was: Location, placed: &Placed, path: &str) {
        let ((volume, subpath), now) = (was.split(), placed.data_at(self.state, self.new, path));
        let mut mounts = self.new.task_template.mounts();
        let is_kept =
            gets_generated(self.new, volume, placed.slot) || mounts.any(|mount| mount.source == volume);
        if is_kept && !subpath.is_empty() && now.as_ref() != Some(&was) {
            self.add_replaced(was, now, &placed.node, path);
        }
    }

    fn compare_directories(&mut self, old: &Service) {
        for (setting, path) in directories::left(&old.spec.task_template, &self.new.task_template) {
            for (placed, was) in written_at(self.state, old, &path) {
                self.add_directory(setting, &was, &placed, &path);
            }
        }
    }

    /// `setting` no longer points to `path`, where the replica had `was`.
    fn add_directory(&mut self, setting: &Setting, was: &Location, placed: &Placed, path: &str) {
        let (state, new) = (self.state, self.new);
        // A change of the mount has its own confirmation.
        if placed.data_at(state, new, path).as_ref() != Some(was)
            && generated::data_at(state, new, path).get(placed) != Some(was)
        {
            return;
        }
        let effect = format!("{} would no longer point to {path}", setting.name);
        for marker in setting.markers {
            let (known, subject) = (self.risks.len(), format!("{}:{path}", was.as_str()));
            self.add(was.clone(), &placed.node, Evidence::Files, subject, &effect);
            // The refusal names the directory, but the node looks for the marker.
            if let Some(risk) = self.risks.get_mut(known) {
                risk.data = was.join(marker);
            }
        }
    }

    /// After `stack rm` only the records tell what the service had.
    fn compare_with_removed(&mut self, service: &str) {
        let (state, new) = (self.state, self.new);
        for copy in crate::data::current(state) {
            let mut members = copy.members.iter();
            let own = members.find(|it| it.service == service && Some(&it.stack) == stack(new) && it.writes);
            // Services commonly share an image, so a rename is assumed only for unused data.
            let is_used = |other: &DataMember| state.service_named(&other.service).is_some();
            if let Some(member) = own
                && (service == new.name || !copy.members.iter().any(is_used))
            {
                self.compare_with_member(copy, member);
            }
        }
    }

    fn compare_with_member(&mut self, copy: &Volume, member: &DataMember) {
        let (state, new) = (self.state, self.new);
        let placed = Placed {
            slot: member.slots.first().copied().unwrap_or(1),
            node: copy.node.clone(),
        };
        let had = |path: &str| removed::data_at(copy, member, placed.slot, path);
        let mut changed = BTreeMap::new();
        if let Some(layout) = &member.layout {
            for (setting, path) in directories::left_by(&member.program, &layout.settings, &new.task_template)
            {
                if let Some(was) = had(&path) {
                    self.add_directory(setting, &was, &placed, &path);
                }
            }
            let writable = new.task_template.mounts().filter(|mount| !mount.read_only);
            let paths = writable.map(|mount| absolute(&mount.target));
            for path in paths.chain(layout.subpaths.keys().cloned()) {
                let was = had(&path).filter(|was| placed.data_at(state, new, &path).as_ref() != Some(was));
                changed.extend(was.map(|was| (path, was)));
            }
        } else if !member.path.is_empty() {
            // Such a record has no subpath.
            let path = absolute(&member.path);
            let now = placed.data_at(state, new, &path);
            let is_kept = |was: &Location| now.as_ref().is_some_and(|now| now.split().0 == was.split().0);
            let was = Location::of(&copy.name).filter(|was| !is_kept(was));
            changed.extend(was.map(|was| (path, was)));
        }
        for (path, was) in changed {
            let now = placed.data_at(state, new, &path);
            // A rename is assumed only if other data takes the place of this.
            let is_replaced = now.is_some() && generated_for(&copy.name).is_none();
            if member.path.is_empty() {
                self.compare_inside_generated(was, &placed, &path);
            } else if member.service == new.name || is_replaced {
                self.add_replaced(was, now, &copy.node, &path);
            }
        }
    }

    /// Compares the anonymous volumes of `service`, whose spec is `old` unless it was removed.
    fn compare_generated(&mut self, service: &str, old: Option<&ServiceSpec>) {
        let (state, new) = (self.state, self.new);
        // That value is the documented way to give them up.
        if ServiceOptions::of(&new.labels).affinity == Affinity::None {
            return;
        }
        for (name, Placed { slot, node }) in generated::copies(state, service) {
            let name = name.as_str();
            let Some(data) = Location::of(name) else { continue };
            let mount = mount_for(new, name, slot);
            let had = match old {
                Some(old) => gets_generated(old, name, slot),
                None => mount.is_none_or(|mount| {
                    records::get(state, &mount.source, &node)
                        .is_none_or(|other| other.state != CopyState::Current)
                }),
            };
            let is_dropped = mount.is_none() && old.is_some_and(|old| mount_for(old, name, slot).is_some());
            let is_kept = mount.is_some_and(|mount| mount.source == name)
                || (gets_generated(new, name, slot) && !is_dropped);
            if had && !is_kept {
                let effect = match ServiceOptions::of(&new.labels).compose {
                    true => {
                        "the service would lose an anonymous volume (to keep it, mount it as an external volume under its present name)"
                    }
                    false => "only `shoal stack deploy` keeps the service's anonymous volumes",
                };
                self.add(data, &node, Evidence::Files, name.into(), effect);
            }
        }
    }

    /// A sticky replica whose data is on a node that cannot take it starts on another one.
    fn compare_nodes(&mut self, old: Option<&Service>) {
        let (state, new) = (self.state, self.new);
        if ServiceOptions::of(&new.labels).affinity != Affinity::Sticky
            || is_disposable(&new.labels)
            || new.task_template.mounts().all(|mount| mount.read_only)
            || !matches!(new.mode.kind(), ModeKind::Replicated { replicas: 1.. })
        {
            return;
        }
        let mut left = unreachable(state, new);
        if let Some(old) = old.filter(|old| state.tasks_of_service(&old.id).any(|task| is_wanted(task))) {
            // This change is not the cause of those.
            left = &left - &unreachable(state, &old.spec);
            for task in state
                .tasks_of_service(&old.id)
                .filter(|task| occupies(task) && has_started(task))
            {
                let allows = |spec: &ServiceSpec| {
                    state
                        .node(&task.node_id)
                        .is_some_and(|node| constraint::satisfies(node, &spec.task_template))
                };
                if allows(&old.spec) && !allows(new) {
                    let replica = Replica::with(state, task, Some(new));
                    let paths = replica.paths(&new.task_template);
                    left.extend(paths.map(|path| (path.shown(None), task.node_id.clone())));
                }
            }
        }
        for (name, node) in left {
            if let Some(data) = Location::of(&name) {
                let subject = format!(
                    "{name}@{}",
                    state
                        .node(&node)
                        .map_or(node.as_str(), |node| node.display_name())
                );
                self.add(
                    data,
                    &node,
                    Evidence::LocalFiles,
                    subject,
                    "the service would start on another node",
                );
            }
        }
    }
}

/// The copies of the service's data that its replicas would leave, or that their own constraints would keep them from.
fn unreachable(state: &State, spec: &ServiceSpec) -> BTreeSet<(String, NodeId)> {
    let mut all = BTreeSet::new();
    for task in prototypes(state, spec) {
        let replica = Replica::with(state, &task, Some(spec));
        let is_excluded = |binding: &Binding| {
            binding.remedy.is_some()
                && binding
                    .nodes
                    .iter()
                    .any(|node| !constraint::satisfies(node, &task.spec))
        };
        if replica.locate().is_some_and(|binding| !is_excluded(&binding)) {
            continue;
        }
        let is_usable = |id: &NodeId| {
            state
                .node(id)
                .is_some_and(|node| node.is_schedulable() && !is_ruled_out(node, &task))
        };
        let is_own = |name: &VolumeName, node: &NodeId| {
            let user =
                records::get(state, &name.at(state, node), node).and_then(|copy| copy.last_user.as_ref());
            user.is_some_and(|user| user.stack == replica.stack())
        };
        for name in replica.names().iter().filter(|name| name.writes) {
            let nodes = replica.place(name).nodes();
            if !nodes.iter().any(is_usable) {
                let own = nodes.into_iter().filter(|node| is_own(name, node));
                all.extend(own.map(|node| (name.at(state, &node), node)));
            }
        }
    }
    all
}
