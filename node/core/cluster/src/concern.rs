//! Whose assignments a change may touch, so that a manager looks again for those nodes only.

use crate::allocator::former;
use crate::http;
use crate::images::ahead;
use crate::network_entries::{endpoint, health, other_addresses};
use crate::task::{is_desired, is_over, occupies};
use shoal_raft_objects::{Event, NetworkId, Node, NodeId, Object, ServiceId, Task, TaskId};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// What a session subscribes to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Topic {
    /// The node itself, and its tasks.
    Node(NodeId),
    /// Whatever is on the network.
    Network(NetworkId),
    /// How any node is reached.
    AnyNode,
    /// What the proxies of the HTTPS ingress serve.
    Ingress,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Concern {
    All,
    /// The subscribers of these topics have to look at the subject.
    Some(Vec<Topic>, Subject),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Subject {
    Task(TaskId),
    Service(ServiceId),
    Node(NodeId),
    /// The id of a certificate of the ingress.
    Certificate(String),
    /// Nothing but standby orders, which are compared after every change.
    Orders,
    Anything,
}

/// What has to be looked at again for a node: what its session has heard of since it looked last.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Touched {
    /// Everything.
    pub whole: bool,
    pub tasks: BTreeSet<TaskId>,
    pub services: BTreeSet<ServiceId>,
    pub nodes: BTreeSet<NodeId>,
    pub certificates: BTreeSet<String>,
}

impl Touched {
    pub fn everything() -> Self {
        Touched {
            whole: true,
            ..Touched::default()
        }
    }

    pub fn add(&mut self, concern: &Concern) {
        match concern {
            Concern::All => self.whole = true,
            Concern::Some(_, subject) => match subject {
                Subject::Task(id) => drop(self.tasks.insert(id.clone())),
                Subject::Service(id) => drop(self.services.insert(id.clone())),
                Subject::Node(id) => drop(self.nodes.insert(id.clone())),
                Subject::Certificate(id) => drop(self.certificates.insert(id.clone())),
                Subject::Orders => {}
                Subject::Anything => self.whole = true,
            },
        }
        // As much to remember as to look at.
        if self.whole {
            *self = Self::everything();
        }
    }
}

impl Concern {
    pub fn is_of(&self, subscribed: &BTreeSet<Topic>) -> bool {
        match self {
            Concern::All => true,
            Concern::Some(topics, _) => topics.iter().any(|topic| subscribed.contains(topic)),
        }
    }
}

/// `view` contains the event, and may be later.
pub fn of(view: &State, event: &Event) -> Concern {
    let with_orders = crate::standby::concerned_nodes(view, event);
    let mut topics: Vec<_> = with_orders.into_iter().map(Topic::Node).collect();
    let subject = match (event.old(), event.object()) {
        (Some(Object::Node(old)), Object::Node(new)) if !same_manager(old, new) => return Concern::All,
        (old, Object::Node(node)) => {
            topics.push(Topic::Node(node.id.clone()));
            if !matches!(old, Some(Object::Node(old)) if same_peer(old, node)) {
                topics.push(Topic::AnyNode);
                let before = match old {
                    Some(Object::Node(old)) => old.fenced.as_slice(),
                    _ => &[],
                };
                let fenced = before.iter().chain(&node.fenced);
                topics.extend(fenced.map(|on| Topic::Network(on.network.clone())));
                topics.extend(view.tasks_of_node(&node.id).flat_map(|task| networks(task)));
            }
            Subject::Node(node.id.clone())
        }
        (old, Object::Task(task)) => {
            topics.push(Topic::Node(task.node_id.clone()));
            match old {
                Some(Object::Task(old)) if same_entry(old, task) => {}
                Some(Object::Task(old)) => topics.extend(networks(old).chain(networks(task))),
                _ => topics.extend(networks(task)),
            }
            topics.extend(http::port(task).map(|_| Topic::Ingress));
            Subject::Task(task.id.clone())
        }
        (old, Object::Service(service)) => {
            let old = match old {
                Some(Object::Service(old)) => Some(&**old),
                _ => None,
            };
            topics.extend(
                ahead::concerned_nodes(view, old, service)
                    .into_iter()
                    .map(Topic::Node),
            );
            if let Some(old) = old {
                topics.extend(old.networks().map(Topic::Network));
                topics.extend(old.http.as_ref().map(|_| Topic::Ingress));
            }
            topics.extend(service.networks().map(Topic::Network));
            topics.extend(service.http.as_ref().map(|_| Topic::Ingress));
            Subject::Service(service.id.clone())
        }
        (_, Object::Network(network)) => {
            topics.push(Topic::Network(network.id.clone()));
            Subject::Anything
        }
        (
            _,
            Object::Volume(_)
            | Object::Standby(_)
            | Object::Webhook(_)
            | Object::BackupTarget(_)
            | Object::BackupSource(_)
            | Object::Proxy(_)
            | Object::Revision(_),
        ) => Subject::Orders,
        _ if crate::moves::is_progress(event) || former::is_listing(event) => Subject::Orders,
        (_, Object::Certificate(record)) => {
            topics.push(Topic::Ingress);
            Subject::Certificate(record.id.to_string())
        }
        (_, Object::Secret(secret)) if matches!(event, Event::Created(_)) => {
            topics.push(Topic::Ingress);
            Subject::Certificate(http::secret_certificate_id(&secret.spec.annotations.name))
        }
        // No task can name it yet.
        (_, Object::Config(_)) if matches!(event, Event::Created(_)) => Subject::Anything,
        (_, Object::Cluster(_) | Object::Ingress(_) | Object::Secret(_) | Object::Config(_)) => {
            return Concern::All;
        }
    };
    topics.sort();
    topics.dedup();
    Concern::Some(topics, subject)
}

/// Whether the leader waits for every node to acknowledge this event: to stop a task, or to give an address again.
pub fn is_awaited(event: &Event) -> bool {
    let deleted = matches!(event, Event::Deleted(_));
    match event.object() {
        Object::Task(task) => !task.networks.is_empty() && (deleted || !is_desired(task) || is_over(task)),
        Object::Service(service) => deleted && !service.endpoint.virtual_ips.is_empty(),
        _ => false,
    }
}

/// The managers' feature levels decide whether nodes fetch ahead.
fn same_manager(old: &Node, new: &Node) -> bool {
    old.manager == new.manager
        && (new.manager.is_none() || old.description.feature_level() == new.description.feature_level())
}

/// Other nodes know the node as they did.
fn same_peer(old: &Node, new: &Node) -> bool {
    old.attachments == new.attachments
        && old.fenced == new.fenced
        && old.data_path() == new.data_path()
        && other_addresses(old) == other_addresses(new)
        && old.description.hostname == new.description.hostname
        && old.description.data_path_key == new.description.data_path_key
        && old.images_peer() == new.images_peer()
        && old.status.state == new.status.state
        && health(old) == health(new)
}

/// Other nodes know the task as they did.
fn same_entry(old: &Task, new: &Task) -> bool {
    let entry = |task| endpoint(task, Some(&Node::default()), |_| true);
    (old.networks.is_empty() && new.networks.is_empty())
        || (occupies(old) == occupies(new) && entry(old) == entry(new))
}

fn networks(task: &Task) -> impl Iterator<Item = Topic> + '_ {
    task.networks.iter().map(|on| Topic::Network(on.network.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{Attachment, Service, TaskState};

    fn task(state: TaskState) -> Task {
        let mut task = Task {
            id: "t".into(),
            node_id: "a".into(),
            desired: TaskState::Running,
            networks: vec![Attachment {
                network: "mesh".into(),
                address: [10, 0, 0, 2].into(),
                prefix_len: 24,
                address6: None,
                mac: [2; 6],
                aliases: Vec::new(),
            }],
            ..Task::default()
        };
        task.status.state = state;
        task
    }

    fn update(old: Task, new: Task) -> Concern {
        of(
            &State::default(),
            &Event::Updated {
                old: old.into(),
                new: new.into(),
            },
        )
    }

    #[test]
    fn what_peers_do_not_see_of_a_task_concerns_its_node_alone() {
        let peers = [Topic::Network("mesh".into())].into();
        let quiet = update(task(TaskState::Preparing), task(TaskState::Starting));
        assert!(quiet.is_of(&[Topic::Node("a".into())].into()));
        assert!(!quiet.is_of(&peers));
        for (old, new) in [
            (TaskState::Pending, TaskState::Assigned),
            (TaskState::Starting, TaskState::Running),
            (TaskState::Running, TaskState::Failed),
        ] {
            let seen = update(task(old), task(new));
            assert!(seen.is_of(&peers), "{old:?} to {new:?}");
            assert!(!seen.is_of(&[Topic::Node("b".into())].into()));
        }
    }

    #[test]
    fn a_nodes_health_reaches_the_entries_of_its_peers() {
        use crate::assignments::{of_node, renew};
        use shoal_raft_objects::{
            Absence, Condition, ConditionKind, NetworkEntry, NodeState, Proposal, Write,
        };
        let view_with = |node: &Node| {
            let peer = Task {
                id: "u".into(),
                node_id: "b".into(),
                ..task(TaskState::Running)
            };
            let b = Node {
                id: "b".into(),
                ..Node::default()
            };
            let service = Service {
                id: "s".into(),
                ..Service::default()
            };
            let network = shoal_raft_objects::Network {
                id: "mesh".into(),
                ..Default::default()
            };
            let mut objects: Vec<Object> =
                vec![node.clone().into(), b.into(), network.into(), service.into()];
            for (slot, mut task) in (1_u8..).zip([task(TaskState::Running), peer]) {
                (task.service_id, task.slot) = ("s".into(), slot.into());
                task.networks[0].address = [10, 0, 0, slot].into();
                objects.push(task.into());
            }
            let mut view = State::default();
            let writes = objects.into_iter().map(Write::Create).collect();
            let outcome = view.apply(
                1,
                &Proposal {
                    writes,
                    ..Proposal::default()
                },
            );
            assert!(
                matches!(outcome, shoal_raft_store::Outcome::Applied(_)),
                "{outcome:?}"
            );
            view
        };
        let mut held = Node {
            id: "a".into(),
            ..Node::default()
        };
        held.status.state = NodeState::Down;
        held.status.absence = Some(Absence {
            in_service: true,
            hold: None,
        });
        let (mut lost, mut full) = (held.clone(), held.clone());
        lost.status.absence = Some(Absence::default());
        full.description.conditions.push(Condition {
            kind: ConditionKind::DiskFull,
            message: String::new(),
        });
        for (node, expected) in [(lost, (false, true, false)), (full, (true, false, true))] {
            let (mut set, view) = (of_node(&view_with(&held), &"b".into()), view_with(&node));
            let concern = of(
                &view,
                &Event::Updated {
                    old: held.clone().into(),
                    new: node.into(),
                },
            );
            assert!(concern.is_of(&set.topics()));
            let mut touched = Touched::default();
            touched.add(&concern);
            renew(&view, &"b".into(), &mut set, &touched, 2);
            let entries = (&*set.network_entries["e/t"], &*set.network_entries["p/a"]);
            let (NetworkEntry::Endpoint(task), NetworkEntry::Peer(peer)) = entries else {
                panic!("{entries:?}")
            };
            assert_eq!((task.live, task.fallback, peer.degraded), expected);
        }
    }

    #[test]
    fn a_service_concerns_who_is_on_its_networks_before_or_after() {
        let mut old = Service::default();
        old.spec
            .task_template
            .networks
            .push(shoal_raft_objects::service::NetworkAttachmentConfig {
                target: "mesh".into(),
                ..Default::default()
            });
        let concern = of(
            &State::default(),
            &Event::Updated {
                old: old.into(),
                new: Service::default().into(),
            },
        );
        assert!(concern.is_of(&[Topic::Network("mesh".into())].into()));
        assert!(!concern.is_of(&[Topic::Network("other".into())].into()));
    }
}
