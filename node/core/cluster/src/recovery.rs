//! What becomes of a cluster's objects when one manager starts over with them.

use crate::orchestrator::{depends, is_dirty, restart, slots, update};
use crate::replacement::{is_serving, version};
use crate::task::{self, is_over, was_stopped};
use shoal_node_core_schedule::cron;
use shoal_raft_objects::node::ManagerStatus;
use shoal_raft_objects::{
    Cluster, IdSource, Kind, Node, NodeId, NodeState, Proposal, Role, Service, StopReason, Task, TaskState,
    TaskStatus, Write,
};
use shoal_raft_store::{Outcome, State};
use std::time::Duration;

/// Added to the heartbeat grace after a recovery. An agent waits 3 s for each dead manager before it asks the survivor, and
/// its tasks must not be replaced meanwhile.
const RETURN: Duration = Duration::from_secs(20);

/// Begins the node labels that `shoal swarm up` keeps for itself. They describe one server, such as by its ssh address.
const PROVISIONED: &str = "shoal-";

/// All nodes as they are once `survivor` is the only manager. The other managers become workers and keep their tasks.
pub fn nodes_with_one_manager(state: &State, survivor: &NodeId, manager: &ManagerStatus) -> Vec<Node> {
    let changed = state.nodes().iter().map(|node| {
        let mut node = Node::clone(node);
        (node.role, node.manager) = match node.id == *survivor {
            true => (Role::Manager, Some(manager.clone())),
            false => (Role::Worker, None),
        };
        node.spec.role = node.role;
        if node.status.state == NodeState::Ready {
            // A node's grace begins no earlier than this.
            node.status.since = state.clock().after(RETURN);
        }
        node
    });
    changed.collect()
}

/// What a backup holds: nothing that lets its reader into the running cluster. `None` for a state without a cluster.
pub fn without_credentials(mut state: State) -> Option<State> {
    let cluster = Cluster {
        ca: Default::default(),
        tokens: Default::default(),
        unlock_key: None,
        users: Default::default(),
        ..Cluster::clone(state.cluster()?)
    };
    let proposal = Proposal {
        at: cluster.meta.updated_at,
        clock: state.clock(),
        writes: vec![Write::Update {
            touched: cluster.meta.touched,
            object: cluster.into(),
        }],
    };
    matches!(state.apply(state.applied(), &proposal), Outcome::Applied(_)).then_some(state)
}

/// Deletes what a restore leaves behind: the cluster object, the nodes, their tasks and standby copies. An empty slot gets a new
/// task whatever its restart policy says. A slot whose tasks have all ended keeps them, so that a finished job does not run again.
pub fn left_behind(state: &State) -> Vec<Write> {
    let delete = |kind, id: &str| Write::Delete {
        kind,
        id: id.to_owned(),
        touched: None,
    };
    let tasks = state.tasks().iter().filter(|task| !has_ended(state, task));
    let kept = state
        .services()
        .iter()
        .flat_map(|service| kept_tasks(state, service));
    tasks
        .map(|task| delete(Kind::Task, task.id.as_str()))
        // An update cannot take a task off its node.
        .chain(kept.map(|task| Write::Create(task.into())))
        .chain(crate::volumes::rejoined::note_standbys(state))
        .chain(
            state
                .standbys()
                .iter()
                .map(|record| delete(Kind::Standby, record.id.as_str())),
        )
        .chain(
            state
                .nodes()
                .iter()
                .map(|node| delete(Kind::Node, node.id.as_str())),
        )
        .chain(
            state
                .cluster()
                .map(|cluster| delete(Kind::Cluster, cluster.id.as_str())),
        )
        .collect()
}

fn has_ended(state: &State, task: &Task) -> bool {
    task.slot != 0
        && state
            .tasks_of_slot(&task.service_id, task.slot)
            .all(|t| is_over(t))
}

/// Only its task shows which version a replica ran despite an unfinished update, of its own service or of a dependency, and that
/// a spec is past its dependencies. As a stopped task it makes that version start again.
fn kept_tasks(state: &State, service: &Service) -> Vec<Task> {
    let is_needed = |task: &Task| {
        is_serving(task)
            && task.slot != 0
            && task.job_iteration.is_none()
            && version::last_task(state, task).is_some_and(|last| last.id == task.id)
            && (version::after_stop(state, service, task).is_some()
                || depends::is_any_unfinished(state, service))
    };
    let needed = state.tasks_of_service(&service.id).filter(|task| is_needed(task));
    let mut kept: Vec<Task> = needed.map(|task| as_stopped(task)).collect();
    if kept.is_empty() {
        let released = depends::released_task(state, service).filter(|task| !has_ended(state, task));
        kept.extend(released.map(|task| as_stopped(task)));
    }
    kept
}

fn as_stopped(task: &Task) -> Task {
    Task {
        // Its former node must not count as the place of its data.
        node_id: NodeId::default(),
        networks: Vec::new(),
        desired: TaskState::Shutdown,
        stranded: false,
        stop_reason: Some(StopReason::ServiceStopped),
        status: TaskStatus {
            state: TaskState::Shutdown,
            timestamp: task.status.timestamp,
            ..TaskStatus::default()
        },
        ..task.clone()
    }
}

/// The service with the version that its replicas ran, if an update had not completed any of them or had failed.
pub fn working_version(state: &State, service: &Service) -> Service {
    let all = slots(state.tasks_of_service(&service.id).cloned().collect());
    let versions = all.iter().filter_map(|slot| {
        let any = slot.newest()?;
        version::last_task(state, any)?;
        Some(version::after_stop(state, service, any))
    });
    let own = match update::is_paused(service) {
        true => versions.flatten().next(),
        false => versions.collect::<Option<Vec<_>>>().and_then(|mut all| all.pop()),
    };
    let mut working = service.clone();
    // The labels stay: they have the protection of its data.
    if let Some(own) = own {
        (working.spec.task_template, working.image) = (own.spec.task_template, own.image);
        if let Some(previous) = &service.previous_spec
            && service.previous_spec_version == Some(own.spec_version)
        {
            working.spec.endpoint_spec.clone_from(&previous.endpoint_spec);
        }
    }
    working
}

/// The tasks in which a one-off job, or a service that is not restarted, has done its work.
pub fn completions(state: &State, service: &Service) -> Vec<Task> {
    let iteration = service.spec.mode.is_job().then_some(service.job_iteration);
    let is_done = |task: &Task| {
        task.status.state == TaskState::Complete
            && task.job_iteration == iteration
            && task.desired < TaskState::Remove
            && !(was_stopped(task) || restart::allowed(task) || cron::is_scheduled(&service.spec))
    };
    let all = slots(state.tasks_of_service(&service.id).cloned().collect());
    let newest = all.iter().filter_map(|slot| slot.newest());
    newest.map(|task| Task::clone(task)).filter(is_done).collect()
}

/// A stopped task that shows that the [`working_version`] of a service was past its dependencies.
pub fn release(state: &State, working: &Service) -> Option<Task> {
    let task = depends::released_task(state, working)?;
    let node = state.node(&task.node_id).map(|node| &**node);
    (!is_dirty(working, task, node)).then(|| as_stopped(task))
}

/// Starts a service that was created again as stopped, with its [`completions`], whose results the restored data has, or its [`release`].
pub fn start_with_history(service: &Service, history: &[Task], ids: &mut dyn IdSource) -> Vec<Write> {
    let started = Service {
        stopped: false,
        ..service.clone()
    };
    let mut writes = vec![Write::Update {
        touched: service.meta.touched,
        object: started.into(),
    }];
    for old in history {
        // A replica's former node must not count as the place of its data.
        let node = if old.slot == 0 {
            old.node_id.clone()
        } else {
            NodeId::default()
        };
        let mut new = task::new(service, old.slot, node, old.status.timestamp, ids);
        (new.desired, new.status.state) = (old.desired, old.status.state);
        new.stop_reason = old.stop_reason.filter(|_| was_stopped(old));
        new.status.message.clone_from(&old.status.message);
        writes.push(Write::Create(new.into()));
    }
    writes
}

/// A warning for each node with labels: constraints may need them on the nodes that replace it.
pub fn lost_labels(state: &State) -> Vec<String> {
    let warnings = state.nodes().iter().filter_map(|node| {
        let labels: Vec<_> = node
            .spec
            .labels
            .iter()
            .filter(|(key, _)| !key.starts_with(PROVISIONED))
            .map(|(key, value)| format!("{key}={value}"))
            .collect();
        let (name, labels) = (&node.description.hostname, labels.join(", "));
        (!labels.is_empty()).then(|| {
            format!("add the labels of the former node {name} to the node that replaces it: {labels}")
        })
    });
    warnings.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::cluster::UnlockKeyText;

    #[test]
    fn a_former_servers_ssh_address_is_no_lost_label() {
        let node = |name: &str, keys: &[&str]| {
            let mut node = Node {
                id: name.into(),
                ..Node::default()
            };
            node.description.hostname = name.into();
            node.spec.labels = keys.iter().map(|key| (key.to_string(), "x".to_owned())).collect();
            Write::Create(node.into())
        };
        let proposal = Proposal {
            writes: vec![node("a", &["shoal-ssh"]), node("b", &["disk", "shoal-ssh"])],
            ..Default::default()
        };
        let mut state = State::default();
        state.apply(5, &proposal);
        assert_eq!(
            lost_labels(&state),
            ["add the labels of the former node b to the node that replaces it: disk=x"]
        );
    }

    #[test]
    fn a_backup_holds_no_credentials_of_the_cluster() {
        let mut cluster = Cluster {
            id: "c".into(),
            unlock_key: Some(UnlockKeyText("canary".into())),
            ..Default::default()
        };
        cluster.ca.root.key_pem = "canary".into();
        cluster.tokens.manager = "canary".into();
        cluster.users.ca.cert_pem = "canary".into();
        let writes = vec![Write::Create(cluster.into())];
        let mut state = State::default();
        state.apply(
            5,
            &Proposal {
                writes,
                ..Default::default()
            },
        );
        let state = without_credentials(state).unwrap();
        let bytes = shoal_raft_objects::codec::encode(&**state.cluster().unwrap()).unwrap();
        assert!(!bytes.windows(6).any(|window| window == b"canary"));
    }
}
