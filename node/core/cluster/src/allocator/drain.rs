//! Before a task is stopped, it leaves every node's tables, and every node has said so. The ingress proxies also finish
//! their requests to it, but only briefly if the service is down meanwhile. Traefik gets the time to notice.

use crate::draft::Draft;
use crate::http;
use crate::memory::Memory;
use crate::step::earliest;
use crate::task::{is_desired, is_over};
use crate::volumes::may_have_data;
use shoal_node_core_host::task::traefik;
use shoal_raft_objects::{StopReason, Task, TaskId, TaskState, Time};
use shoal_raft_store::State;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Docker's, for a task that says nothing of its stop.
const STOP_GRACE: Duration = Duration::from_secs(10);
/// What nodes get even where the task itself is to be killed at once.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
/// For a task that [`leaves_gap`]. The proxies end its last requests a second earlier.
const URGENT_PATIENCE: Duration = Duration::from_secs(4);
/// A task names so many of the nodes that did not acknowledge its end.
const UNHEARD_MAX: usize = 16;

/// The task is to be stopped and nodes may still send to it.
pub(crate) fn is_draining(task: &Task) -> bool {
    !task.networks.is_empty() && !task.drained && !is_desired(task) && !is_over(task)
}

/// Whether visitors wait for this task to stop, because no other one serves them and its successor starts only then.
pub(crate) fn leaves_gap(state: &State, task: &Task) -> bool {
    may_have_successor(task) && !is_served(state, task)
}

fn may_have_successor(task: &Task) -> bool {
    match task.stop_reason {
        None | Some(StopReason::ScaledDown | StopReason::RunEnded) => false,
        // A renamed service waits for its volume.
        Some(StopReason::ServiceRemoved) => may_have_data(task),
        Some(_) => true,
    }
}

/// Whether a task of the same service gets new requests.
fn is_served(state: &State, task: &Task) -> bool {
    state.tasks_of_service(&task.service_id).any(|other| {
        is_desired(other)
            && other.status.state == TaskState::Running
            && state
                .node(&other.node_id)
                .is_some_and(|node| node.is_in_service())
    })
}

/// Traefik lists the tasks that run and are desired to, so it drops this one at its next poll.
fn is_known_to_traefik(state: &State, task: &Task) -> bool {
    let service = state.service(&task.service_id);
    task.status.state == TaskState::Running && service.is_some_and(|it| traefik::polls(&it.spec.labels))
}

/// Whether the task's service is removed, and another has one of its rules for Traefik, as after a rename.
fn has_heir_in_traefik(state: &State, task: &Task) -> bool {
    let labels = &task.service.labels;
    let is_heir = |other: &BTreeMap<String, String>| {
        traefik::polls(other)
            && traefik::rules(labels).any(|own| traefik::rules(other).any(|rule| rule == own))
    };
    task.status.state == TaskState::Running
        && state.service(&task.service_id).is_none()
        && traefik::polls(labels)
        && state.services().iter().any(|other| is_heir(&other.spec.labels))
}

/// Lets tasks be stopped whose end every node has acknowledged. Answers when the next waits in vain.
pub(crate) fn drain(draft: &mut Draft<'_>, memory: &Memory) -> Option<Time> {
    let acknowledged = memory.acknowledgements.lowest().unwrap_or(u64::MAX);
    let (mut wake_at, mut served) = (None, BTreeMap::new());
    let ids: Vec<TaskId> = memory.draining.iter().cloned().collect();
    for id in ids {
        let Some(task) = draft.state().task(&id).cloned() else {
            continue;
        };
        if !is_draining(&task) || task.node_id.is_empty() {
            continue;
        }
        // As `leaves_gap`, with one search for all tasks of a service.
        let served = served.entry(task.service_id.clone());
        let has_substitute = *served.or_insert_with(|| is_served(draft.state(), &task));
        let is_urgent = may_have_successor(&task) && !has_substitute;
        let forgotten_at = task.meta.changed.after(traefik::REFRESH_TIME);
        let lingers = || {
            (has_substitute && is_known_to_traefik(draft.state(), &task))
                || has_heir_in_traefik(draft.state(), &task)
        };
        if draft.now < forgotten_at && lingers() {
            wake_at = earliest(wake_at, Some(forgotten_at));
            continue;
        }
        let until = task.meta.changed.after(match is_urgent {
            true => patience(&task).min(URGENT_PATIENCE),
            false => patience(&task),
        });
        if acknowledged >= task.meta.touched && http::still_using(draft.state(), &task).next().is_none() {
            draft.drained(&task, Vec::new());
        } else if until <= draft.now {
            let unheard = memory.acknowledgements.behind(task.meta.touched);
            let unheard: BTreeSet<_> = unheard
                .chain(http::still_using(draft.state(), &task))
                .take(UNHEARD_MAX)
                .cloned()
                .collect();
            draft.drained(&task, unheard.into_iter().collect());
        } else {
            wake_at = earliest(wake_at, Some(until));
        }
    }
    wake_at
}

/// How long a node that does not acknowledge holds the stop up: as long as the user lets the stop itself take.
fn patience(task: &Task) -> Duration {
    let container = task.spec.container_spec.as_ref();
    let grace = container
        .and_then(|c| c.stop_grace_period)
        .map_or(STOP_GRACE, |ns| {
            Duration::from_nanos(u64::try_from(ns).unwrap_or(0))
        });
    grace.max(PATIENCE_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_raft_objects::service::ContainerSpec;
    use shoal_raft_objects::{Attachment, Node, NodeState, Object, Proposal, TaskState, Write};
    use shoal_raft_store::{Outcome, State};

    const SECOND: Duration = Duration::from_secs(1);

    /// Two nodes that are up, and a task that is to be stopped since time 0, log index 2.
    fn world(grace: Option<Duration>) -> (State, Memory) {
        let mut state = State::default();
        let nodes = ["n1", "n2"].map(|id| {
            let mut node = Node {
                id: id.into(),
                ..Default::default()
            };
            node.status.state = NodeState::Ready;
            Write::Create(node.into())
        });
        let mut task = Task {
            id: "t".into(),
            node_id: "n1".into(),
            networks: vec![Attachment {
                network: "net".into(),
                address: [10, 0, 0, 2].into(),
                prefix_len: 24,
                address6: None,
                mac: [2; 6],
                aliases: Vec::new(),
            }],
            desired: TaskState::Shutdown,
            ..Default::default()
        };
        task.status.state = TaskState::Running;
        std::sync::Arc::make_mut(&mut task.spec).container_spec = Some(ContainerSpec {
            stop_grace_period: grace.map(|g| g.as_nanos() as i64),
            ..Default::default()
        });
        let mut apply = |index, writes: Vec<Write>| {
            let proposal = Proposal {
                writes,
                ..Default::default()
            };
            let outcome = state.apply(index, &proposal);
            assert!(matches!(outcome, Outcome::Applied(_)), "{outcome:?}");
        };
        apply(1, nodes.to_vec());
        apply(2, vec![Write::Create(Object::from(task))]);
        let mut memory = Memory::new(Time::default());
        memory.draining.insert("t".into());
        for node in state.nodes().iter() {
            memory
                .acknowledgements
                .set_up(&node.id, node.status.state == NodeState::Ready);
        }
        (state, memory)
    }

    /// What is decided so long after the task was to be stopped: the nodes unheard, if it is let go.
    fn after(state: &State, memory: &Memory, time: Duration) -> Option<Vec<String>> {
        let mut draft = Draft::new(state, Time::default().after(time));
        drain(&mut draft, memory);
        let task = draft.state().task(&"t".into()).cloned()?;
        let unheard = task.unheard.iter().map(ToString::to_string).collect();
        task.drained.then_some(unheard)
    }

    #[test]
    fn a_task_is_let_go_when_every_node_has_said_so_or_its_own_grace_is_over() {
        let (state, mut memory) = world(Some(30 * SECOND));
        memory.networks_applied(&"n1".into(), 2);
        assert_eq!(after(&state, &memory, 29 * SECOND), None);
        assert_eq!(after(&state, &memory, 30 * SECOND), Some(vec!["n2".to_owned()]));
        memory.networks_applied(&"n2".into(), 2);
        assert_eq!(after(&state, &memory, SECOND), Some(Vec::new()));
    }

    #[test]
    fn a_silent_node_delays_a_successor_only_briefly_unless_another_task_serves() {
        for (reason, is_served, seconds) in [
            (StopReason::Updated, false, 4),
            (StopReason::Moved, false, 4),
            (StopReason::NodeDrained, false, 4),
            (StopReason::Updated, true, 90),
            (StopReason::ScaledDown, false, 90),
            (StopReason::ServiceRemoved, false, 90),
        ] {
            let (mut state, memory) = world(Some(90 * SECOND));
            let mut task = Task::clone(state.task(&"t".into()).unwrap());
            let other = is_served.then(|| Task {
                id: "other".into(),
                desired: TaskState::Running,
                ..task.clone()
            });
            task.stop_reason = Some(reason);
            let (touched, object) = (task.meta.touched, task.into());
            let mut writes = vec![Write::Update { object, touched }];
            writes.extend(other.map(|other| Write::Create(other.into())));
            let proposal = Proposal {
                writes,
                ..Default::default()
            };
            assert!(matches!(state.apply(3, &proposal), Outcome::Applied(_)));
            let is_released = |seconds: u32| after(&state, &memory, seconds * SECOND).is_some();
            assert!(!is_released(seconds - 1) && is_released(seconds), "{reason:?}");
        }
    }

    #[test]
    fn a_task_behind_traefik_outlasts_its_next_poll_if_another_serves() {
        for (enable, is_served, is_kept) in [
            ("true", true, true),
            ("true", false, false),
            ("false", true, false),
        ] {
            let (mut state, mut memory) = world(Some(Duration::ZERO));
            let mut service = shoal_raft_objects::Service {
                id: "web".into(),
                ..Default::default()
            };
            service.spec.name = "web".into();
            service.spec.labels.insert("traefik.enable".into(), enable.into());
            let task = |id: &str, desired| Task {
                id: id.into(),
                service_id: "web".into(),
                desired,
                ..Task::clone(state.task(&"t".into()).unwrap())
            };
            let mut writes = vec![
                Write::Create(service.into()),
                Write::Create(task("old", TaskState::Shutdown).into()),
            ];
            writes.extend(is_served.then(|| Write::Create(task("new", TaskState::Running).into())));
            let proposal = Proposal {
                writes,
                ..Default::default()
            };
            assert!(matches!(state.apply(3, &proposal), Outcome::Applied(_)));
            memory.draining.insert("old".into());
            let is_released = |seconds: u32| {
                let mut draft = Draft::new(&state, Time::default().after(seconds * SECOND));
                drain(&mut draft, &memory);
                draft.state().task(&"old".into()).unwrap().drained
            };
            assert_eq!(
                (is_released(19), is_released(20)),
                (!is_kept, true),
                "{enable} {is_served}"
            );
        }
    }

    #[test]
    fn a_renamed_services_task_outlasts_traefiks_next_poll() {
        let labels =
            |rule: &str| BTreeMap::from([("traefik.http.routers.a.rule".to_owned(), rule.to_owned())]);
        for (rule, is_kept) in [("own", true), ("other", false)] {
            let (mut state, memory) = world(Some(Duration::ZERO));
            let mut heir = shoal_raft_objects::Service {
                id: "app".into(),
                ..Default::default()
            };
            (heir.spec.name, heir.spec.labels) = ("app".into(), labels(rule));
            let mut task = Task::clone(state.task(&"t".into()).unwrap());
            task.service.labels = labels("own");
            let (touched, object) = (task.meta.touched, task.into());
            let proposal = Proposal {
                writes: vec![Write::Create(heir.into()), Write::Update { object, touched }],
                ..Default::default()
            };
            assert!(matches!(state.apply(3, &proposal), Outcome::Applied(_)));
            assert_eq!(after(&state, &memory, 19 * SECOND).is_none(), is_kept, "{rule}");
            assert!(after(&state, &memory, 20 * SECOND).is_some());
        }
    }

    #[test]
    fn without_a_grace_it_is_dockers_and_with_none_at_all_a_second() {
        let (state, memory) = world(None);
        assert_eq!(after(&state, &memory, 9 * SECOND), None);
        assert_eq!(after(&state, &memory, 10 * SECOND).map(|u| u.len()), Some(2));
        let (state, memory) = world(Some(Duration::ZERO));
        assert_eq!(after(&state, &memory, SECOND / 2), None);
        assert_eq!(after(&state, &memory, SECOND).map(|u| u.len()), Some(2));
    }
}
