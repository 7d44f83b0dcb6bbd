//! One machine at a time acts as a node. A copy of its disk has the same key, so machines are told apart by their boots.
//!
//! The admitted boot is stored with the node. Another one succeeds it, as after a reboot, unless it still responds.
//! A boot of another machine may be a clone with older data, so it also needs a user's confirmation.

use shoal_raft_objects::node::Boot;
use shoal_raft_objects::{FeatureLevel, Node, NodeDescription, NodeId, NodeState, Time};
use shoal_raft_store::State;
use std::sync::Arc;
use std::time::Duration;

const ID_BYTES_MAX: usize = 128;
const MACS_MAX: usize = 16;
/// A waiting machine is recorded again after half of this time, and forgotten after all of it.
const WAITING_TIME: Duration = Duration::from_secs(600);

/// Empty for a build that reports none.
pub fn id(description: &NodeDescription) -> &str {
    let id = description.boot.as_ref().map(|boot| boot.id.as_str());
    id.filter(|id| id.len() <= ID_BYTES_MAX).unwrap_or_default()
}

/// Returns the node if a boot other than `caller` is admitted as it.
pub fn rival<'a>(state: &'a State, node: &NodeId, caller: &str) -> Option<&'a Arc<Node>> {
    let is_other = |node: &&Arc<Node>| !["", caller].contains(&id(&node.description));
    state
        .node(node)
        .filter(is_other)
        .filter(|_| state.managers_support(FeatureLevel::V8))
}

/// The record of a boot that is admitted with this description.
pub fn admitted(reported: &NodeDescription) -> Option<Box<Boot>> {
    let boot = reported.boot.as_ref().filter(|_| !id(reported).is_empty())?;
    Some(Box::new(Boot {
        id: boot.id.clone(),
        product_uuid: boot.product_uuid.chars().take(ID_BYTES_MAX).collect(),
        macs: boot.macs.iter().take(MACS_MAX).copied().collect(),
        ..Boot::default()
    }))
}

/// The boot to store with a description, which never displaces the admitted one. An older manager would drop it.
pub fn stored(state: &State, known: &Node, reported: &NodeDescription) -> Option<Box<Boot>> {
    let boot = match (known.description.boot.clone(), admitted(reported)) {
        // A network card may appear after the boot.
        (Some(old), Some(new)) if old.id == new.id && !new.macs.is_empty() => Some(Box::new(Boot {
            macs: new.macs,
            ..*old
        })),
        (old, new) => old.or(new),
    };
    boot.filter(|_| state.managers_support(FeatureLevel::V8))
}

/// Whether a new boot at `addr` may succeed that of `known`, which does not respond. The copy of a cluster's only node
/// is a cluster of its own.
pub fn may_succeed(state: &State, known: &Node, reported: &NodeDescription, addr: &str) -> bool {
    let (Some(old), Some(new)) = (&known.description.boot, admitted(reported)) else {
        // A node that went back to an earlier release cannot be asked.
        return true;
    };
    reported.boot.as_ref().is_some_and(|boot| boot.takes_over)
        || (known.manager.is_some() && state.nodes().len() == 1)
        || is_same_machine(old, &new, has_address_of(known, reported, addr))
}

/// Whether a manager may announce its address. No other manager can refuse a copy of the only one, so the workers would follow it
/// into its older state. Several managers have to find each other before any boot is admitted.
pub fn may_announce(state: &State, node: &NodeId, own_boot: &str) -> bool {
    state.managers().count() > 1 || rival(state, node, own_boot).is_none()
}

/// An equal UUID is no proof by itself: containers share it, and some firmware has a constant.
fn is_same_machine(old: &Boot, new: &Boot, is_same_address: bool) -> bool {
    let has_uuids = !old.product_uuid.is_empty() && !new.product_uuid.is_empty();
    if has_uuids && old.product_uuid != new.product_uuid {
        return false;
    }
    let has_macs = !old.macs.is_empty() && !new.macs.is_empty();
    old.macs.iter().any(|mac| new.macs.contains(mac)) || (is_same_address && (has_uuids || !has_macs))
}

fn has_address_of(known: &Node, reported: &NodeDescription, addr: &str) -> bool {
    match reported.data_path_addr.as_str() {
        "" => addr == known.data_path(),
        given => given == known.data_path(),
    }
}

/// The address of a machine that waits for a confirmation to replace that of `node`.
pub fn waiting(node: &Node, now: Time) -> Option<&str> {
    let (addr, at) = node.description.boot.as_ref()?.waiting.as_ref()?;
    (node.status.state == NodeState::Down && now.since(*at) < WAITING_TIME).then_some(addr.as_str())
}

/// Whether `boot` records a waiting machine recently enough. Its attempts, one each second, must not fill the log.
pub fn is_waiting_recorded(boot: &Boot, now: Time) -> bool {
    boot.waiting
        .as_ref()
        .is_some_and(|(_, at)| now.since(*at) < WAITING_TIME / 2)
}

/// Whether a new boot at `addr` must wait while the host of `known` replies on the data path. At the same address the reply
/// would be its own. The wait ends when the node's tasks are given up.
pub fn yields_to_host(known: &Node, reported: &NodeDescription, addr: &str) -> bool {
    !has_address_of(known, reported, addr)
        && (known.status.state != NodeState::Down || known.hold().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn description(id: &str, uuid: &str, macs: &[u8]) -> NodeDescription {
        let boot = Boot {
            id: id.into(),
            product_uuid: uuid.into(),
            macs: macs.iter().map(|byte| [*byte; 6]).collect(),
            ..Boot::default()
        };
        NodeDescription {
            boot: Some(Box::new(boot)),
            ..NodeDescription::default()
        }
    }

    #[test]
    fn only_another_machine_needs_a_confirmation() {
        let (same, other, none) = ("192.0.2.1", "192.0.2.2", &[][..]);
        for (case, old, new, addr, is_admitted) in [
            ("reboot", ("u", &[1][..]), ("u", &[1][..]), same, true),
            ("new address", ("u", &[1, 2]), ("u", &[2]), other, true),
            ("new card", ("u", &[1]), ("u", &[2]), same, true),
            ("unknown hardware", ("", none), ("", none), same, true),
            ("snapshot", ("u", &[1]), ("v", &[2]), other, false),
            ("snapshot with its address", ("u", &[1]), ("v", &[1]), same, false),
            ("constant UUID", ("u", &[1]), ("u", &[2]), other, false),
            ("card in another board", ("", &[1]), ("", &[2]), same, false),
            ("container", ("u", none), ("u", none), other, false),
        ] {
            let mut known = Node {
                description: description("old", old.0, old.1),
                ..Node::default()
            };
            known.status.addr = same.into();
            let (state, mut reported) = (State::default(), description("new", new.0, new.1));
            assert_eq!(
                may_succeed(&state, &known, &reported, addr),
                is_admitted,
                "{case}"
            );
            reported.boot.as_mut().unwrap().takes_over = true;
            assert!(may_succeed(&state, &known, &reported, addr), "{case}");
            assert!(!admitted(&reported).unwrap().takes_over);
        }
    }
}
