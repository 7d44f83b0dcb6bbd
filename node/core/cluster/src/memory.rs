//! What the leader's loop remembers between two steps, so that a step costs what has changed and not what exists.
//!
//! Nothing here is needed for correctness: a new leader starts with [`Memory::new`] and comes to the same decisions.

use crate::allocator::{Acknowledgements, Quarantine, former, is_draining};
use crate::orchestrator::{depends, rebalance};
use crate::replacement::Drains;
use crate::scheduler::{Failures, Fleet};
use crate::task::{is_assigned, is_over};
use crate::{lease, liveness, secret_versions, standby};
use shoal_raft_objects::{CopyState, Event, NodeId, Object, ServiceId, Task, TaskId, TaskState, Time};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

#[derive(Clone, Debug)]
pub struct Memory {
    pub liveness: liveness::Memory,
    pub(crate) refusals: lease::Refusals,
    pub(crate) drains: Drains,
    /// Everything is to be looked at again.
    pub(crate) all: bool,
    /// Services of which something has changed.
    pub(crate) services: BTreeSet<ServiceId>,
    /// Nodes that changed themselves (not only their tasks).
    pub(crate) nodes: BTreeSet<NodeId>,
    /// When a service is to be looked at again though nothing changes.
    pub(crate) timers: BTreeMap<ServiceId, Time>,
    /// When earlier versions of secrets and configs are looked at again; `None` while there are none.
    pub(crate) versions_due: Option<Time>,
    /// What the last step looked at: it is looked at again if a proposal is refused.
    pub(crate) last_step: (BTreeSet<ServiceId>, BTreeSet<NodeId>),
    /// Tasks that came further on their way to running, with nothing else changed.
    pub(crate) starting: BTreeSet<TaskId>,
    /// Tasks that have no addresses yet.
    pub(crate) unaddressed: BTreeSet<TaskId>,
    /// Nodes that may have no address on the ingress network.
    pub(crate) unattached: BTreeSet<NodeId>,
    /// Tasks that wait for a node.
    pub(crate) pending: BTreeSet<(ServiceId, TaskId)>,
    /// A node or its load has changed, so any pending task may fit now.
    pub(crate) room_changed: bool,
    pub(crate) fleet: Fleet,
    pub(crate) failures: Failures,
    /// When a rolling update's task was first seen running.
    pub(crate) running: BTreeMap<TaskId, Time>,
    /// Tasks that are to be stopped and still get new connections somewhere.
    pub(crate) draining: BTreeSet<TaskId>,
    /// Addresses that were given up and must not be given yet.
    pub(crate) quarantine: Quarantine,
    /// Ended tasks whose addresses may not be in the list of [`former`] ones yet.
    pub(crate) ended: BTreeSet<TaskId>,
    /// No node was removed after this log index. `None` until the next step.
    pub(crate) members_since: Option<u64>,
    /// Services that lack an address. They are looked at again when the quarantine frees one.
    pub(crate) unallocated: BTreeSet<ServiceId>,
    /// Services that wait for a host name. They are looked at again when the routes of any service change.
    pub(crate) unrouted: BTreeSet<ServiceId>,
    /// The last service of a step that left others waiting.
    pub(crate) resume_after: Option<ServiceId>,
    pub(crate) acknowledgements: Acknowledgements,
    pub(crate) depends: depends::Memory,
    pub(crate) balanced: rebalance::Memory,
    /// The services with a task whose [stay](crate::enforcer::is_spared) depends on other nodes: on their room, or on the paths to them.
    pub(crate) spared: BTreeSet<ServiceId>,
    pub(crate) standby: standby::Memory,
    writes_max: usize,
}

impl Memory {
    /// Of a leader that begins at `now`: every node gets one full grace before it is judged.
    pub fn new(now: Time) -> Self {
        Self {
            liveness: liveness::Memory::new(now),
            refusals: lease::Refusals::default(),
            drains: Drains::default(),
            all: true,
            services: BTreeSet::new(),
            nodes: BTreeSet::new(),
            timers: BTreeMap::new(),
            versions_due: None,
            last_step: Default::default(),
            starting: BTreeSet::new(),
            unaddressed: BTreeSet::new(),
            unattached: BTreeSet::new(),
            pending: BTreeSet::new(),
            room_changed: false,
            fleet: Fleet::default(),
            failures: Failures::default(),
            running: BTreeMap::new(),
            draining: BTreeSet::new(),
            quarantine: Quarantine::default(),
            ended: BTreeSet::new(),
            members_since: None,
            unallocated: BTreeSet::new(),
            unrouted: BTreeSet::new(),
            resume_after: None,
            acknowledgements: Acknowledgements::default(),
            depends: depends::Memory::default(),
            balanced: rebalance::Memory::new(),
            spared: BTreeSet::new(),
            standby: standby::Memory::default(),
            writes_max: crate::PROPOSAL_WRITES_MAX,
        }
    }

    /// Takes note of a change. Every event up to the view of the next step must be told, in order; if some were
    /// missed, [`Memory::rescan`].
    pub fn observe(&mut self, event: &Event, now: Time) {
        self.depends.wake(event, &mut self.services);
        self.standby.observe(event, &mut self.nodes);
        match event.object() {
            Object::Task(task) => self.observe_task(task, event, now),
            Object::Service(service) => {
                self.services.insert(service.id.clone());
                // Another service's task may wait for this one to share a volume, or to give it up.
                if let Some(Object::Service(old)) = event.old() {
                    let (old, new) = (&old.spec, &service.spec);
                    self.room_changed |=
                        old.labels != new.labels || old.task_template.mounts().ne(new.task_template.mounts());
                }
                self.unallocated.remove(&service.id);
                if !matches!(event.old(), Some(Object::Service(old)) if old.http == service.http) {
                    self.services.append(&mut self.unrouted);
                }
                self.balanced.remove(&service.id);
            }
            Object::Node(node) => {
                self.nodes.insert(node.id.clone());
            }
            // The history limit, the grace: settings of the cluster concern everything.
            Object::Cluster(new) => {
                self.all |= !matches!(event.old(), Some(Object::Cluster(old)) if old.spec == new.spec && old.required_levels == new.required_levels);
                for moving in &new.moves {
                    let companions = moving.companions.iter().map(|companion| &companion.service);
                    self.services.extend(companions.chain([&moving.service]).cloned());
                }
                // A move may have held tasks of any service.
                self.room_changed |= crate::moves::is_progress(event);
            }
            // A service may need a spare task, or no longer.
            Object::Proxy(new) => {
                self.services.extend(new.report.failing.values().cloned());
                if let Some(Object::Proxy(old)) = event.old() {
                    self.services.extend(old.report.failing.values().cloned());
                }
            }
            Object::Standby(_)
            | Object::Webhook(_)
            | Object::BackupTarget(_)
            | Object::BackupSource(_)
            | Object::Ingress(_)
            | Object::Certificate(_)
            | Object::Revision(_) => {}
            Object::Volume(record) => {
                self.room_changed = true;
                // A task on that node may have to leave, or be the copy's user.
                if !matches!(record.state, CopyState::Current | CopyState::Reserved) {
                    self.nodes.insert(record.node.clone());
                }
            }
            // Services may have waited for it, or lose what they had on it.
            Object::Network(_) => self.rescan(),
            object @ (Object::Secret(_) | Object::Config(_)) => {
                let name = object.name();
                if secret_versions::is_earlier(&name) || secret_versions::certificate::is_name(&name) {
                    self.versions_due = Some(now);
                }
            }
        }
    }

    /// The next step looks at everything, as a new leader's first one does.
    pub fn rescan(&mut self) {
        self.all = true;
    }

    /// One of the proposals was refused: the view was stale. Smaller proposals lose less when that happens again.
    pub fn refused(&mut self) {
        self.writes_max = (self.writes_max / 4).max(1);
        self.standby.refused();
        self.services.append(&mut self.last_step.0);
        self.nodes.append(&mut self.last_step.1);
        self.room_changed = true;
        self.versions_due = self.versions_due.map(|_| Time::ZERO);
    }

    pub fn applied(&mut self) {
        self.writes_max = (self.writes_max * 2).min(crate::PROPOSAL_WRITES_MAX);
    }

    pub(crate) fn writes_max(&self) -> usize {
        self.writes_max
    }

    /// The kernel of `node` has the network entries as they are at log index `index`.
    pub fn networks_applied(&mut self, node: &NodeId, index: u64) {
        self.acknowledgements.advance(node, index);
    }

    /// Marks everything in `view` as changed, and every node that may have left it unnoticed.
    pub(crate) fn scan(&mut self, view: &State) {
        self.timers.clear();
        self.refusals.forget_unused(view);
        self.depends.scan(view);
        self.standby.scan(view);
        self.balanced.retain(|id, _| view.service(id).is_some());
        self.services.extend(view.services().iter().map(|s| s.id.clone()));
        self.services.extend(view.services_with_tasks().cloned());
        self.nodes.extend(view.nodes().iter().map(|n| n.id.clone()));
        self.nodes.extend(self.acknowledgements.behind(u64::MAX).cloned());
        self.fleet = Fleet::default();
        self.versions_due = Some(Time::ZERO);
        self.room_changed = true;
        self.running.retain(|id, _| view.task(id).is_some());
        self.unaddressed.clear();
        self.pending.clear();
        self.draining.clear();
        self.ended.clear();
        view.tasks().iter().for_each(|task| self.enqueue(task));
    }

    /// Takes the changed services in turn, so that large ones, which change in every step, keep none waiting.
    pub(crate) fn next_service(&mut self) -> Option<ServiceId> {
        let after = self
            .resume_after
            .as_ref()
            .map_or(Bound::Unbounded, Bound::Excluded);
        let mut later = self.services.range::<ServiceId, _>((after, Bound::Unbounded));
        let id = later.next().or(self.services.first())?.clone();
        self.services.remove(&id);
        self.resume_after = Some(id.clone());
        Some(id)
    }

    /// Notes what the task waits for, if anything.
    fn enqueue(&mut self, task: &Task) {
        match task.status.state {
            TaskState::New => self.unaddressed.insert(task.id.clone()),
            TaskState::Pending => self.pending.insert((task.service_id.clone(), task.id.clone())),
            _ => false,
        };
        if is_draining(task) {
            self.draining.insert(task.id.clone());
        }
        if former::has_ended(task) {
            self.ended.insert(task.id.clone());
        }
    }

    fn observe_task(&mut self, task: &Task, event: &Event, now: Time) {
        let old = match event.old() {
            Some(Object::Task(old)) => Some(old),
            _ => None,
        };
        let stays_wanted = |old: &Task| {
            (old.desired, old.stranded) == (task.desired, task.stranded) && task.desired == TaskState::Running
        };
        if old.is_some_and(|old| is_assigned(old) && stays_wanted(old)) && !is_over(task) {
            self.starting.insert(task.id.clone());
            return;
        }
        self.services.insert(task.service_id.clone());
        if !task.node_id.is_empty() {
            self.fleet.forget(&task.node_id);
            self.room_changed = true;
        }
        self.unaddressed.remove(&task.id);
        self.pending.remove(&(task.service_id.clone(), task.id.clone()));
        self.draining.remove(&task.id);
        self.ended.remove(&task.id);
        match event {
            Event::Deleted(_) => drop(self.running.remove(&task.id)),
            _ => self.enqueue(task),
        }
        let failed = |t: &Task| matches!(t.status.state, TaskState::Failed | TaskState::Rejected);
        if failed(task) && old.is_some_and(|old| !failed(old)) && !task.node_id.is_empty() {
            self.failures.note(task, now);
        }
    }
}
