//! Networks that a user deletes. What is wanted on a network keeps it; tasks that are stopping do not, but they end on it.

use super::services::joins_ingress;
use crate::draft::Draft;
use crate::task::{is_desired, is_lost, is_over, occupies};
use shoal_raft_objects::{Network, NetworkId};
use shoal_raft_store::State;

/// What keeps the network from being deleted, in Docker's words: a service that names it, a task that such a service still
/// wants, a container that a user has attached.
pub fn holder(state: &State, network: &Network) -> Option<String> {
    let id = network.id.as_str();
    let service = state.services().iter().find(|service| {
        let named = service.spec.task_template.networks.iter().any(|n| n.target == id);
        named || (network.spec.ingress && joins_ingress(&service.spec))
    });
    if let Some(service) = service {
        return Some(format!("service {}", service.spec.name));
    }
    let mut tasks = state.tasks_of_network(&network.id);
    let task = tasks.find(|task| {
        let wanted = is_desired(task) && state.service(&task.service_id).is_some();
        !is_over(task) && (wanted || task.attached.is_some())
    });
    task.map(|task| format!("task {}", task.id))
}

/// Tasks that may still run are on the network.
pub fn is_occupied(state: &State, network: &NetworkId) -> bool {
    let mut tasks = state.tasks_of_network(network);
    tasks.any(|task| occupies(task) && !is_lost(state.node(&task.node_id).map(|node| &**node)))
}

/// Deleted networks go with the last task on them.
pub(crate) fn forget_deleted(draft: &mut Draft<'_>) {
    let state = draft.state();
    let deleted = state.networks().iter().filter(|network| network.is_deleted());
    let idle = deleted.filter(|network| !is_occupied(state, &network.id));
    let idle: Vec<NetworkId> = idle.map(|network| network.id.clone()).collect();
    idle.iter().for_each(|id| draft.delete_network(id));
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::{
        AttachedContainer, Attachment, Node, NodeState, Object, Proposal, Service, Task, TaskState, Time,
        Write,
    };

    fn apply(state: &mut State, write: Write) {
        let proposal = Proposal {
            at: Time::ZERO,
            clock: Time::ZERO,
            writes: vec![write],
        };
        let index = state.applied() + 1;
        state.apply(index, &proposal);
    }

    fn create(state: &mut State, object: impl Into<Object>) {
        apply(state, Write::Create(object.into()));
    }

    fn task(id: &str, state: TaskState, desired: TaskState) -> Task {
        let mut task = Task {
            id: id.into(),
            service_id: "s".into(),
            node_id: "n1".into(),
            desired,
            networks: vec![Attachment {
                network: "net".into(),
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

    fn world() -> (State, Network) {
        let mut state = State::default();
        let mut node = Node {
            id: "n1".into(),
            ..Node::default()
        };
        node.status.state = NodeState::Ready;
        create(&mut state, node);
        let mut network = Network {
            id: "net".into(),
            ..Network::default()
        };
        network.spec.annotations.name = "mesh".into();
        create(&mut state, network.clone());
        (state, network)
    }

    #[test]
    fn stopping_tasks_do_not_hold_a_network() {
        let (mut state, network) = world();
        let running = task("a", TaskState::Running, TaskState::Running);
        create(&mut state, running);
        // Its service is gone, and the leader has not looked yet.
        assert_eq!(holder(&state, &network), None);
        let service = Service {
            id: "s".into(),
            ..Service::default()
        };
        create(&mut state, service);
        assert_eq!(holder(&state, &network), Some("task a".to_owned()));
        let desired = Write::Desired {
            task: "a".into(),
            desired: TaskState::Shutdown,
            reason: None,
        };
        apply(&mut state, desired);
        assert_eq!(holder(&state, &network), None);
        let mut own = task("b", TaskState::Running, TaskState::Running);
        (own.service_id, own.attached) = ("".into(), Some(AttachedContainer::default()));
        create(&mut state, own);
        assert_eq!(holder(&state, &network), Some("task b".to_owned()));
    }

    #[test]
    fn a_deleted_network_lasts_until_its_tasks_have_ended() {
        let (mut state, mut network) = world();
        create(&mut state, task("a", TaskState::Running, TaskState::Remove));
        network.delete();
        let touched = state.network(&network.id).unwrap().meta.touched;
        let object = network.clone().into();
        apply(&mut state, Write::Update { object, touched });
        assert_eq!(state.networks().named("mesh").count(), 0);
        let forgotten = |state: &State| {
            let mut draft = Draft::new(state, Time::ZERO);
            forget_deleted(&mut draft);
            draft.state().network(&network.id).is_none()
        };
        assert!(!forgotten(&state));
        let over = shoal_raft_objects::TaskStatus {
            state: TaskState::Shutdown,
            ..Default::default()
        };
        let status = Write::Status {
            task: "a".into(),
            status: over,
        };
        apply(&mut state, status);
        assert!(forgotten(&state));
    }
}
