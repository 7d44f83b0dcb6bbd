//! Data that its node no longer finds, and the ways to continue.

use crate::volumes::{self, Affinity, VolumeName, records};
use shoal_api_types::Timestamp;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{ServiceOptions, VOLUME_AFFINITY};
use shoal_node_core_host::data::is_guarded;
use shoal_raft_objects::{CopyState, NodeId, Task, Volume};
use shoal_raft_store::State;

/// Copies that a message lists.
const LISTED_MAX: usize = 5;

pub struct Missing {
    /// The node has the data from before its newest backup.
    pub is_reverted: bool,
    /// The name of the node that had the data.
    pub node: String,
    /// Names the data, and all ways to continue.
    pub message: String,
    /// The command that continues from the newest other copy, or that lists the copies if the data may have moved.
    pub command: Option<String>,
}

/// Whether the task must not start on an empty volume in the place of its node's current copy.
pub(crate) fn is_required(state: &State, task: &Task) -> bool {
    match volumes::affinity(state, task) {
        _ if task.slot == 0 => false,
        Affinity::Strict => true,
        Affinity::Sticky => task.service.labels.contains_key(STACK),
        Affinity::None => false,
    }
}

/// The same for the host folders of any replica in a group. They move with it, and leave their originals behind.
pub(crate) fn requires_folders(state: &State, task: &Task) -> bool {
    let service = state.service(&task.service_id);
    super::reverted::can_wait(state, task)
        && service.is_some_and(|service| ServiceOptions::of(&service.spec.labels).group.is_some())
}

/// Whether another service requires the copy on the task's node. That service would start on a substitute that the task creates.
pub(crate) fn is_required_by_other(state: &State, task: &Task, name: &str) -> bool {
    let members = records::get(state, name, &task.node_id)
        .into_iter()
        .flat_map(|copy| &copy.members);
    members
        .filter_map(|member| state.service_named(&member.service))
        .any(|other| {
            let labels = &other.spec.labels;
            other.id != task.service_id
                && is_guarded(labels)
                && ServiceOptions::of(labels).affinity != Affinity::None
        })
}

/// The missing data that keeps the task from starting on `node`, or without one, on the node of its data.
pub fn missing(state: &State, task: &Task, node: Option<&NodeId>) -> Option<Missing> {
    let is_required = is_required(state, task);
    let may_be_reverted = !state.backup_sources().is_empty() && super::reverted::can_wait(state, task);
    let requires_folders = requires_folders(state, task);
    let names =
        (is_required || requires_folders || may_be_reverted).then(|| volumes::awaited(state, task))?;
    let copy = names.iter().find_map(|name| {
        let nodes = node.map_or_else(|| awaited_nodes(state, task, name), |node| vec![node.clone()]);
        nodes.iter().find_map(|node| {
            records::get(state, &name.at(state, node), node).filter(|copy| {
                copy.missing && (is_required || copy.reverted || (requires_folders && name.is_path()))
            })
        })
    })?;
    let (name, node) = (&copy.name, state.node(&copy.node)?.display_name());
    // The daemon reads its volumes when it starts.
    let restart = if name.starts_with('/') {
        " and those inside it"
    } else {
        " and restart the daemon there"
    };
    let moved = advice_if_moved(state, copy).filter(|_| !copy.reverted);
    let first = match &moved {
        Some(advice) => format!("{advice}; otherwise "),
        None => String::new(),
    };
    let mut message = match copy.reverted {
        true => {
            format!("volume {name} on {node} is older than its newest backup, as if its disk was reverted: ")
        }
        false => format!(
            "volume {name} is missing on {node}: {first}mount its disk{restart}, unmount one that covers it, \
             bring back a node that it has moved to, "
        ),
    };
    let newest = newest_copy(state, copy);
    if let Some((time, command)) = &newest {
        let time = Timestamp::from_unix(time.seconds, 0);
        message += &format!("continue from the newest copy, of {time}, with `{command}`, ");
    }
    if copy.reverted {
        message += &format!("or accept the older data with `shoal volume use {node}/{name}`");
    } else {
        message += &format!("accept files that you have put there with `shoal volume use {node}/{name}`, ");
        message += &format!("or start without the data after `shoal volume release {node}/{name}`");
    }
    Some(Missing {
        is_reverted: copy.reverted,
        node: node.to_owned(),
        message,
        command: match moved {
            // A restore would be older than that copy.
            Some(_) => Some(format!("shoal volume where {name}")),
            None => newest.map(|(_, command)| command),
        },
    })
}

/// Whether it is the current copy, and its node was removed or does not have it.
pub fn is_gone(state: &State, copy: &Volume) -> bool {
    copy.state == CopyState::Current && (copy.missing || state.node(&copy.node).is_none())
}

/// For data that is gone while another node has files under its name. It may have moved there after the managers' state was saved.
pub fn advice_if_moved(state: &State, copy: &Volume) -> Option<String> {
    if let Some(question) = volumes::rejoined::question(state, copy) {
        return Some(question);
    }
    let name = &copy.name;
    let others = records::unclaimed(state, name).filter(|_| is_gone(state, copy));
    let nodes = others.filter_map(|other| Some(state.node(&other.node)?.display_name()));
    let commands = nodes.map(|node| format!("`shoal volume use {node}/{name}`"));
    let commands = Vec::from_iter(commands.take(LISTED_MAX)).join(" or ");
    (!commands.is_empty()).then(|| {
        format!("another node has files under that name, so if it has moved there, continue with {commands}")
    })
}

/// The nodes of the replica's data. For a network file system, those that the task can use, if all have lost the mount.
fn awaited_nodes(state: &State, task: &Task, name: &VolumeName) -> Vec<NodeId> {
    let holders = volumes::holders(state, task, name);
    if !holders.is_empty() || !name.is_path() {
        return holders;
    }
    let binding = volumes::binding(state, task);
    let is_usable = |copy: &Volume| {
        state.node(&copy.node).is_some_and(|node| {
            !volumes::is_ruled_out(node, task) && binding.as_ref().is_none_or(|binding| binding.allows(node))
        })
    };
    let all =
        records::named(state, name.key()).filter(|copy| records::is_network_folder(copy) && is_usable(copy));
    let lost: Option<Vec<NodeId>> = all.map(|copy| copy.missing.then(|| copy.node.clone())).collect();
    lost.unwrap_or_default()
}

/// Its time, and the command that makes it the live data.
fn newest_copy(state: &State, copy: &Volume) -> Option<(Timestamp, String)> {
    let standby = crate::standby::of_volume(state, &copy.name, &copy.node)
        .filter(|record| !crate::standby::is_copy_behind_backup(state, record));
    let standby = standby.and_then(|record| {
        let point = record
            .copy
            .iter()
            .chain(&record.former)
            .find_map(|copy| copy.point.as_ref())?;
        let time = Timestamp::from_unix_nanos(point.taken_at.0.into());
        Some((time, format!("shoal service promote {}", record.name)))
    });
    let backups = state.backup_sources().iter().filter_map(|record| {
        let (source, subject) = (&record.source, &record.source.subject);
        let has_volume = !subject.dump
            && super::reverted::is_of_node(state, record, &copy.node)
            && source.identities.contains_key(&copy.name);
        let last = source.last.as_ref().filter(|_| has_volume)?;
        Some((last.time, format!("shoal data restore {}", record.name)))
    });
    let newest = backups.chain(standby).max_by_key(|(time, _)| time.unix_nanos());
    let former = crate::standby::of_volume(state, &copy.name, &copy.node).and_then(|record| {
        let all = crate::standby::former_data(state, record, newest.as_ref().map(|(time, _)| *time));
        let data = all.into_iter().find(|data| data.is_known)?;
        Some((data.promoted_at, format!("shoal data restore {}", record.name)))
    });
    former.or(newest)
}

/// For a task that only anonymous volumes tie to a lost node. They may have got files after the node's last report, so it waits.
pub(crate) fn advice_for_anonymous(state: &State, task: &Task) -> Option<String> {
    let names = volumes::names(state, task);
    let command = |name: &VolumeName| {
        name.generated
            .then(|| format!("`shoal volume release {}`", name.shown(None)))
    };
    let commands: Vec<String> = names.iter().map(command).collect::<Option<_>>()?;
    (!commands.is_empty()).then(|| {
        format!(
            "it has only anonymous volumes: if they hold nothing of value, start it on another node with {}, and label the \
             service {VOLUME_AFFINITY}=none so that it fails over in future",
            commands.join(" and ")
        )
    })
}
