//! A node's report of its tasks that are down, by which other nodes avoid them without a manager.
//!
//! It is the start of each task's id, separated by spaces, and fits into one frame on any path.

use super::known::Known;
use super::preference::is_running;
use shoal_raft_objects::{NodeId, TaskId};
use std::collections::BTreeSet;

const ID_CHARS: usize = 7;
const TASKS_MAX: usize = 128;
pub const REPORT_BYTES_MAX: usize = TASKS_MAX * (ID_CHARS + 1);

fn short(task: &TaskId) -> &str {
    task.as_str().get(..ID_CHARS).unwrap_or(task.as_str())
}

pub(super) fn write(tasks: &BTreeSet<TaskId>) -> String {
    Vec::from_iter(tasks.iter().take(TASKS_MAX).map(short)).join(" ")
}

/// Returns the tasks in the report of `node` that run there as far as the managers have said.
pub(super) fn read(known: Known<'_>, node: &NodeId, report: &str) -> BTreeSet<TaskId> {
    let named = report.split_whitespace().take(TASKS_MAX).flat_map(|word| {
        let tasks = known.endpoints_from(word);
        tasks.take_while(move |task| short(&task.task) == word)
    });
    let running = named.filter(|task| task.node == *node && is_running(task));
    running.map(|task| task.task.clone()).collect()
}
