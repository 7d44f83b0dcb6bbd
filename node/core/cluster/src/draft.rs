//! The view as it will be once the decisions so far are applied.
//!
//! Deciders run one after the other on one draft, each seeing what the others decided. The draft applies every change
//! to its own copy of the state (which costs a few pointers) and in the end says the difference between that copy and
//! the view: one write per object, based on the version in the view.

use crate::decision::Packer;
use crate::task::spec_bytes;
use shoal_raft_objects::{
    Kind, NetworkId, Node, NodeId, Now, Object, Proposal, Refusal, Service, ServiceId, Standby, StandbyId,
    StopReason, Task, TaskId, TaskState, Time, Volume, Write,
};
use shoal_raft_store::{Outcome, State};
use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Writes in one batch, and their size. A batch of `BATCH_MIN` is allowed whatever its size.
const BATCH_MAX: usize = 1_000;
const BATCH_MIN: usize = 4;
const BATCH_BYTES_MAX: u64 = 4 << 20;

/// Writes of one key go into one proposal: a slot's old and new task change together or not at all. The order is that
/// of the proposals: nodes, volume and standby records, then each service with its slots, then networks.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Group {
    Node(NodeId),
    Volume(String),
    Standby(StandbyId),
    Slot(ServiceId, u64, NodeId),
    Network(NetworkId),
}

pub(crate) struct Draft<'a> {
    base: &'a State,
    state: State,
    /// By the swarm's clock: what is measured and waited for.
    pub now: Time,
    /// For people.
    pub wall: Time,
    changed: BTreeSet<(Group, Kind, String)>,
    appended: Vec<Vec<Write>>,
    batch: Batch,
}

/// The writes of one decider for one service.
#[derive(Default)]
struct Batch {
    service: ServiceId,
    writes: usize,
    /// Computed late, since most batches are small.
    max: OnceCell<usize>,
}

impl<'a> Draft<'a> {
    pub fn new(base: &'a State, now: impl Into<Now>) -> Self {
        let Now { clock, wall } = now.into();
        Self {
            base,
            state: base.clone(),
            now: clock,
            wall,
            changed: BTreeSet::new(),
            appended: Vec::new(),
            batch: Batch::default(),
        }
    }

    /// The view with all decisions so far.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The view without this step's decisions.
    pub fn committed(&self) -> &'a State {
        self.base
    }

    /// Begins a batch of writes to the tasks of `service`.
    pub fn begin_batch(&mut self, service: &ServiceId) {
        self.batch = Batch {
            service: service.clone(),
            ..Batch::default()
        };
    }

    /// Whether the batch is full. A loop over tasks then leaves the rest for the next step, which the events of the batch
    /// bring about. In between, other services get their turn and users' changes take effect.
    pub fn is_full(&self) -> bool {
        let max = || {
            let service = self.state.service(&self.batch.service);
            let bytes = service.map_or(1, |service| spec_bytes(&service.spec));
            BATCH_MAX.min((BATCH_BYTES_MAX / bytes) as usize)
        };
        self.batch.writes >= BATCH_MIN && self.batch.writes >= *self.batch.max.get_or_init(max)
    }

    pub fn create_task(&mut self, task: Task) {
        let key = task_key(&task);
        self.write(key, Write::Create(task.into()));
    }

    pub fn update_task(&mut self, task: Task) {
        let key = task_key(&task);
        let touched = self.state.task(&task.id).map_or(0, |t| t.meta.touched);
        self.write(
            key,
            Write::Update {
                object: task.into(),
                touched,
            },
        );
    }

    pub fn desire(&mut self, task: &Task, desired: TaskState, reason: Option<StopReason>) {
        self.write(
            task_key(task),
            Write::Desired {
                task: task.id.clone(),
                desired,
                reason,
            },
        );
    }

    pub fn drained(&mut self, task: &Task, unheard: Vec<NodeId>) {
        self.write(
            task_key(task),
            Write::Drained {
                task: task.id.clone(),
                unheard,
            },
        );
    }

    pub fn delete_task(&mut self, task: &Task) {
        self.write(
            task_key(task),
            Write::Delete {
                kind: Kind::Task,
                id: task.id.as_str().to_owned(),
                touched: None,
            },
        );
    }

    pub fn delete_network(&mut self, id: &NetworkId) {
        let key = (Group::Network(id.clone()), Kind::Network, id.to_string());
        self.write(
            key,
            Write::Delete {
                kind: Kind::Network,
                id: id.to_string(),
                touched: None,
            },
        );
    }

    pub fn update_node(&mut self, node: Node) {
        let key = (
            Group::Node(node.id.clone()),
            Kind::Node,
            node.id.as_str().to_owned(),
        );
        let touched = self.state.node(&node.id).map_or(0, |n| n.meta.touched);
        self.write(
            key,
            Write::Update {
                object: node.into(),
                touched,
            },
        );
    }

    pub fn update_service(&mut self, service: Service) {
        let group = Group::Slot(service.id.clone(), 0, NodeId::default());
        let key = (group, Kind::Service, service.id.as_str().to_owned());
        let touched = self.state.service(&service.id).map_or(0, |s| s.meta.touched);
        self.write(
            key,
            Write::Update {
                object: service.into(),
                touched,
            },
        );
    }

    /// Writes that are based on the view and proposed as they are, after all others. The draft's state does not show them.
    pub fn append(&mut self, writes: Vec<Write>) {
        self.appended.extend(writes.into_iter().map(|write| vec![write]));
    }

    /// Like [`Self::append`], for writes that take effect together or not at all.
    pub fn append_together(&mut self, writes: Vec<Write>) {
        self.appended.extend((!writes.is_empty()).then_some(writes));
    }

    /// Creates or replaces a volume's record.
    pub fn put_volume(&mut self, record: Volume) {
        let key = (
            Group::Volume(record.name.clone()),
            Kind::Volume,
            record.id.to_string(),
        );
        if let Some(write) = crate::volumes::records::store(&self.state, record) {
            self.write(key, write);
        }
    }

    /// Creates or replaces a standby record.
    pub fn put_standby(&mut self, record: Standby) {
        let key = (
            Group::Standby(record.id.clone()),
            Kind::Standby,
            record.id.to_string(),
        );
        let write = match self.state.standby(&record.id) {
            None => Write::Create(record.into()),
            Some(old) if **old == record => return,
            Some(old) => Write::Update {
                touched: old.meta.touched,
                object: record.into(),
            },
        };
        self.write(key, write);
    }

    /// Rises with every write.
    pub fn revision(&self) -> u64 {
        self.state.applied()
    }

    /// How many objects were changed so far.
    pub fn changes(&self) -> usize {
        self.changed.len()
    }

    pub fn changed_nodes(&self) -> impl Iterator<Item = NodeId> {
        // Nodes sort first.
        self.changed
            .iter()
            .take_while(|(_, kind, _)| *kind == Kind::Node)
            .map(|(_, _, id)| NodeId::from(id.as_str()))
    }

    /// Tasks that were created or changed, as they are now.
    pub fn changed_tasks(&self) -> impl Iterator<Item = &Arc<Task>> {
        self.changed
            .iter()
            .filter(|(_, kind, _)| *kind == Kind::Task)
            .filter_map(|(_, _, id)| self.state.task(&TaskId::from(id.as_str())))
    }

    /// The difference to the view as proposals of at most `writes_max` writes.
    pub fn finish(self, writes_max: usize) -> Vec<Proposal> {
        let now = Now {
            clock: self.now,
            wall: self.wall,
        };
        let mut packer = Packer::new(now, writes_max);
        let mut group: Vec<Write> = Vec::new();
        let mut of: Option<&Group> = None;
        for (key, kind, id) in &self.changed {
            if of != Some(key) {
                if !group.is_empty() {
                    packer.add(std::mem::take(&mut group));
                }
                of = Some(key);
            }
            group.extend(self.difference(*kind, id));
        }
        if !group.is_empty() {
            packer.add(group);
        }
        for writes in self.appended {
            packer.add(writes);
        }
        packer.finish()
    }

    fn write(&mut self, key: (Group, Kind, String), write: Write) {
        let index = self.state.applied() + 1;
        let proposal = Proposal {
            at: self.wall,
            clock: self.now,
            writes: vec![write],
        };
        match self.state.apply(index, &proposal) {
            Outcome::Applied(events) if events.is_empty() => {}
            Outcome::Applied(_) => {
                self.batch.writes += 1;
                self.changed.insert(key);
            }
            // Only a bug here could ask for the impossible; the state refuses it, and so would the cluster.
            Outcome::Refused(refusal) => debug_assert!(false, "{}", explain(&key, &refusal)),
        }
    }

    fn difference(&self, kind: Kind, id: &str) -> Option<Write> {
        let old = self.base.object(kind, id);
        let new = self.state.object(kind, id);
        match (old, new) {
            (None, None) => None,
            (None, Some(new)) => Some(Write::Create(new)),
            (Some(_), None) => Some(Write::Delete {
                kind,
                id: id.to_owned(),
                touched: None,
            }),
            (Some(Object::Task(old)), Some(Object::Task(new))) if only_desired_differs(&old, &new) => {
                Some(Write::Desired {
                    task: new.id.clone(),
                    desired: new.desired,
                    reason: new.stop_reason,
                })
            }
            (Some(Object::Task(old)), Some(Object::Task(new))) if only_drained_differs(&old, &new) => {
                Some(Write::Drained {
                    task: new.id.clone(),
                    unheard: new.unheard.clone(),
                })
            }
            (Some(old), Some(object)) => Some(Write::Update {
                touched: old.meta().touched,
                object,
            }),
        }
    }
}

fn task_key(task: &Task) -> (Group, Kind, String) {
    // A global service's replica is told by its node; one with a slot keeps its key when it is scheduled.
    let node = if task.slot == 0 {
        task.node_id.clone()
    } else {
        NodeId::default()
    };
    (
        Group::Slot(task.service_id.clone(), task.slot, node),
        Kind::Task,
        task.id.as_str().to_owned(),
    )
}

fn only_desired_differs(old: &Task, new: &Task) -> bool {
    if old.status != new.status {
        return false;
    }
    let mut same = old.clone();
    same.desired = new.desired;
    same.stop_reason = new.stop_reason;
    same.meta = new.meta;
    same == *new
}

fn only_drained_differs(old: &Task, new: &Task) -> bool {
    if old.status != new.status {
        return false;
    }
    let mut same = old.clone();
    same.drained = new.drained;
    same.unheard.clone_from(&new.unheard);
    same.meta = new.meta;
    same == *new
}

fn explain(key: &(Group, Kind, String), refusal: &Refusal) -> String {
    format!("a decision about {:?} {} is impossible: {refusal}", key.1, key.2)
}
