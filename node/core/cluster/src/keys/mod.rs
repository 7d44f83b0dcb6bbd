//! Which node may receive which key, credential or job. Only the managers' records count, and nothing in a node's request.
//!
//! Recovery keys, webhooks' URLs and the keys of the CAs and the ACME account leave a manager only in the Raft log.
//! An admin can also fetch a recovery key.

#[cfg(test)]
mod tests;

use crate::http;
use crate::task::{is_desired, is_over};
use crate::volumes::records;
use shoal_api_types::backup::{Source, SourceKind, Subject};
use shoal_api_types::event::STACK;
use shoal_node_core_host::labels::worker_forwarding;
use shoal_raft_objects::{Cluster, CopyState, NodeId, Role, Task};
use shoal_raft_store::State;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Clone, Copy)]
pub enum Key<'a> {
    /// The cluster's API, and so its join tokens and unlock key. A worker without it is *restricted*.
    Control,
    /// The secrets and configs that the task names.
    Task(&'a Task),
    /// The keys of all sites of the ingress.
    Sites,
    /// The password of the source's repository and its target's credentials, for any job but a restore.
    Backup(&'a Source),
    /// The same for a restore. `assigned` if an admin has named the node, or the managers will run the service there.
    Restore { source: &'a Source, assigned: bool },
}

pub fn may_receive(state: &State, id: &NodeId, key: Key<'_>) -> bool {
    let node = state.node(id);
    let has_control = || may_receive(state, id, Key::Control);
    match key {
        Key::Control => node.is_some_and(|node| node.role == Role::Manager || workers_forward(state)),
        Key::Task(task) => task.node_id == *id && is_desired(task) && !is_over(task),
        Key::Sites => http::enabled(state)
            .zip(node)
            .is_some_and(|(ingress, node)| http::runs_proxy(&ingress.settings, node)),
        // A demotion counts from its request.
        _ if node.is_some_and(|node| node.role == Role::Manager && node.spec.role == Role::Manager) => true,
        Key::Backup(source) | Key::Restore { source, .. }
            if node.is_none() || source.subject.kind == SourceKind::Cluster =>
        {
            false
        }
        Key::Backup(source) => {
            source.subject.node_id == id.as_str()
                && (has_control() || (source.active && owns(state, id, source)))
        }
        Key::Restore { source, assigned } => assigned || has_control() || owns(state, id, source),
    }
}

fn workers_forward(state: &State) -> bool {
    // An earlier build left the field set for a label with a wrong value.
    state.cluster().is_some_and(|cluster| {
        cluster.spec.worker_forwarding && worker_forwarding(&cluster.spec.annotations.labels)
    })
}

fn owns(state: &State, node: &NodeId, source: &Source) -> bool {
    let all = state.backup_sources().iter().map(|record| &record.source);
    source.subject.node_id == node.as_str()
        && match source.subject.kind {
            SourceKind::Service => was_placed(state, node, &source.subject),
            SourceKind::Container => !source.awaits_approval() && !source.is_shared(all),
            SourceKind::Cluster => false,
        }
}

/// A volume that the node merely reports does not count: anyone there can create one of that name.
fn was_placed(state: &State, node: &NodeId, subject: &Subject) -> bool {
    let mut copies = subject
        .volumes
        .iter()
        .chain(&subject.folders)
        .filter_map(|name| records::get(state, name, node));
    state
        .tasks_of_node(node)
        .any(|task| task.attached.is_none() && subject.members.contains(&task.service.name))
        || copies.any(|copy| copy.state == CopyState::Current)
}

/// The cluster's record as a session sends it.
pub fn cluster_for(state: &State, node: &NodeId) -> Cluster {
    let mut shown = state
        .cluster()
        .map(|cluster| Cluster::clone(cluster))
        .unwrap_or_default();
    for root in [&mut shown.ca.root, &mut shown.users.ca]
        .into_iter()
        .chain(&mut shown.ca.rotation)
    {
        root.key_pem.clear();
    }
    (shown.tokens, shown.unlock_key) = Default::default();
    shown.revoked.clear();
    if !may_receive(state, node, Key::Control) {
        // Their options and URLs can hold tokens.
        shown.spec.task_log_driver = None;
        shown.spec.external_cas.clear();
    }
    shown
}

/// A task for a node that only fetches its image and files: with the registry's login, but without the settings in which
/// passwords are common.
pub(crate) fn for_fetching(mut task: Task) -> Task {
    task.service.labels.remove(shoal_api_types::labels::BACKUP_DUMP);
    let spec = Arc::make_mut(&mut task.spec);
    spec.log_driver = None;
    if let Some(container) = &mut spec.container_spec {
        (
            container.env,
            container.command,
            container.args,
            container.healthcheck,
        ) = Default::default();
    }
    task
}

/// The labels for a volume that arrives from another node or a snapshot. Its stack decides which users may reach it, so that
/// must be one of `stacks`, from the managers' records, or begin the name, which the managers choose too.
pub fn volume_labels(
    name: &str,
    mut claimed: BTreeMap<String, String>,
    stacks: &[&str],
) -> BTreeMap<String, String> {
    let begins_name = |stack: &str| name.strip_prefix(stack).is_some_and(|rest| rest.starts_with('_'));
    let is_confirmed = |stack: &str| stacks.contains(&stack) || begins_name(stack);
    claimed.retain(|key, stack| {
        ![STACK, "com.docker.compose.project"].contains(&key.as_str()) || is_confirmed(stack)
    });
    claimed
}
