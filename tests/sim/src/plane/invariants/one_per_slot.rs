//! At most one task of a slot is wanted running, and two only while a start-first update or a rebalance replaces it. Stranded
//! tasks do not count.

use super::{Verdict, changed};
use shoal_raft_objects::{Service, Task, TaskState};
use shoal_raft_store::State;

pub fn check(before: &State, after: &State) -> Verdict {
    for (_, task) in changed(before, after) {
        // Of a service that is gone nothing says any more how it was updated; its tasks are on their way out.
        let Some(service) = after.service(&task.service_id).filter(|_| counts(task)) else {
            continue;
        };
        let others = slot_of(after, task).filter(|other| counts(other)).count();
        // A pair outlives the spec that it began under.
        let was_pair = slot_of(before, task)
            .filter(|other| other.desired <= TaskState::Complete)
            .count()
            > 1;
        let handover = service
            .rebalance
            .as_ref()
            .and_then(|rebalance| rebalance.handover.as_ref());
        let is_rebalanced = handover.is_some_and(|handover| handover.slot == task.slot);
        if others
            > if was_pair || is_rebalanced || may_overlap(service) {
                2
            } else {
                1
            }
        {
            return Err(format!(
                "{others} tasks are wanted running in slot {} of {} (node {})",
                task.slot, task.service_id, task.node_id
            ));
        }
    }
    Ok(())
}

fn slot_of<'a>(state: &'a State, task: &'a Task) -> impl Iterator<Item = &'a Task> {
    let tasks = state.tasks_of_service(&task.service_id).map(|other| &**other);
    tasks.filter(|other| other.slot == task.slot && (task.slot != 0 || other.node_id == task.node_id))
}

fn counts(task: &Task) -> bool {
    (TaskState::Running..=TaskState::Complete).contains(&task.desired)
        && !task.status.state.is_terminal()
        && !task.stranded
}

fn may_overlap(service: &Service) -> bool {
    let spec = &service.spec;
    let previous = service.previous_spec.as_ref();
    [Some(spec), previous]
        .into_iter()
        .flatten()
        .flat_map(|spec| [&spec.update_config, &spec.rollback_config])
        .flatten()
        .any(|config| config.order == "start-first")
}
