//! Restores onto a disk that is full or has failed: what is checked before the services stop, and which commands help.

use super::Order;
use super::choice::Choice;
use crate::Scheduler;
use shoal_api_backend::{Error, Result};
use shoal_api_types::backup::{DISK_FAILED, Replace, RestoreData, RestorePlan, SourceKind, VersionJob};
use shoal_node_backups_jobs::api_error;
use shoal_node_core_backup::restoring::command;
use shoal_node_core_cluster::scheduler::filter::disk;
use shoal_node_core_cluster::volumes::restore::Restore;
use shoal_raft_objects::{ConditionKind, Node};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// A single host has its records of backups on the disk on which the restore is to make room.
pub(super) fn unless_full<T>(result: Result<T>) -> Result<()> {
    match result {
        Err(error) if !is_full(&error) => Err(error),
        _ => Ok(()),
    }
}

fn is_full(error: &Error) -> bool {
    let text = error.message.to_ascii_lowercase();
    text.contains("no space left") || text.contains("quota exceeded")
}

impl Scheduler {
    /// A job on such a node may never end.
    pub(crate) fn has_hung_disk(&self, node: &str) -> bool {
        let state = self.state().ok().flatten().unwrap_or_default();
        let node = state.node(&node.into());
        node.is_some_and(|node| node.has_condition(ConditionKind::DiskHung))
    }

    /// Whether the data goes to another node if its disk has failed.
    pub(super) fn may_leave(&self, order: &Order, choice: &Choice) -> bool {
        order.is_managed && order.is_whole() && order.node.is_none() && self.is_movable(choice)
    }

    fn is_movable(&self, choice: &Choice) -> bool {
        choice.backup.is_some() && choice.subject.kind == SourceKind::Service && !self.swarm.is_single_host()
    }

    /// Refuses a plan whose snapshots would not fit in the place of the live data, or whose services could not start again.
    pub(super) async fn check_room(&self, state: &State, plan: &RestorePlan, stops: bool) -> Result<()> {
        for id in BTreeSet::from_iter(plan.steps.iter().map(|step| step.node_id.as_str())) {
            let steps = || plan.steps.iter().filter(move |step| step.node_id == id);
            let starts_tasks = stops && steps().any(|step| step.subject.kind == SourceKind::Service);
            if steps().any(|step| step.fill.replace == Replace::Discard) {
                let job = VersionJob::CheckRoom {
                    id: plan.id,
                    starts_tasks,
                };
                self.version_job(id, job).await.map_err(api_error)?;
            } else if let Some(node) = state.node(&id.into()).filter(|_| starts_tasks)
                && let Some(fault) = disk::fault(node)
            {
                let cause = match fault.kind {
                    ConditionKind::DiskFull => "no space left",
                    _ => DISK_FAILED,
                };
                return Err(Error::conflict(format!(
                    "{cause}, so {} would not start the services again: {}",
                    node.display_name(),
                    fault.message
                )));
            }
        }
        Ok(())
    }

    /// Adds the commands that continue after a full or failed disk.
    pub(super) fn with_remedies(&self, order: &Order, batch: &[Choice], mut error: Error) -> Error {
        let Some(first) = batch.first().filter(|_| !order.is_beside()) else {
            return error;
        };
        let mut request = order.request.clone();
        if !order.is_managed {
            request.name.clone_from(&first.name);
        }
        let mut remedies = Vec::new();
        if error.message.contains(DISK_FAILED) {
            if self.is_movable(first) && !self.may_leave(order, first) {
                let name = order.meaning.stack.as_ref().unwrap_or(&first.name);
                remedies.push(format!(
                    "To restore all of it on another node: shoal data restore {name}"
                ));
            }
            remedies.push(format!(
                "To stay on this node, stop the data's users, mount a working disk in the place of that one, and run: {}",
                command(&request)
            ));
        } else if is_full(&error) {
            remedies.push(format!(
                "After freeing space (`shoal data ls {}` lists the kept versions): {}",
                request.name,
                command(&request)
            ));
            let is_snapshot = request.path.is_empty() && batch.iter().all(|choice| choice.backup.is_some());
            if let Some(node) = self.other_node(batch).filter(|_| is_snapshot && order.is_whole()) {
                let elsewhere = RestoreData {
                    node,
                    discard_live: false,
                    ..request.clone()
                };
                remedies.push(format!("To restore on another node: {}", command(&elsewhere)));
            }
            if is_snapshot && !request.discard_live {
                request.discard_live = true;
                remedies.push(format!(
                    "To verify the snapshot and then DELETE the live data: {}",
                    command(&request)
                ));
            }
        }
        error
            .message
            .extend(remedies.iter().map(|line| format!("\n{line}")));
        error
    }

    /// The name of a node that has none of the data, and can take all of it.
    fn other_node(&self, batch: &[Choice]) -> Option<String> {
        let state = self.state().ok()??;
        let takes = |node: &Node, choice: &Choice| {
            let restore = Restore::new(&state, &choice.subject, &choice.items).stopping(true);
            self.is_movable(choice)
                && choice.subject.node_id != node.id.as_str()
                && restore.nodes(Some(&node.id)).is_ok()
        };
        let found = state.nodes().iter().find(|node| {
            node.is_schedulable()
                && disk::fault(node).is_none()
                && batch.iter().all(|choice| takes(node, choice))
        });
        found.map(|node| node.display_name().to_owned())
    }
}
