//! A version of a secret never changes, and stays while a task needs it or a rollback could.

use super::Verdict;
use shoal_raft_store::State;

pub fn check(before: &State, after: &State) -> Verdict {
    for old in before.secrets().iter() {
        match after.secret(&old.id) {
            Some(new) if new.spec.data != old.spec.data => return Err(format!("{} changed", old.id)),
            None if is_needed(after, old.id.as_str()) => {
                return Err(format!("{} was deleted while needed", old.id));
            }
            _ => {}
        }
    }
    Ok(())
}

pub fn is_needed(state: &State, secret: &str) -> bool {
    let specs = state
        .services()
        .iter()
        .flat_map(|s| s.previous_spec.iter().chain([&s.spec]));
    let tasks = state
        .tasks()
        .iter()
        .filter(|task| !task.status.state.is_terminal());
    let mut templates = specs
        .map(|spec| &spec.task_template)
        .chain(tasks.map(|task| &*task.spec));
    templates.any(|template| template.secret_ids().any(|id| id == secret))
}
