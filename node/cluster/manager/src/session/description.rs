//! Stores the description that a node sends in its session.

use crate::ledger::WriteError;
use crate::manager::Manager;
use crate::{authority, conditions};
use shoal_node_core_session::boot;
use shoal_node_drivers_certs::Identity;
use shoal_raft_consensus::State;
use shoal_raft_objects::node::Underlay;
use shoal_raft_objects::{FeatureLevel, Node, NodeDescription, Refusal, Write, codec};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

/// The stored conditions, ports and underlay are compared with the reported ones this often. The last manager may have been upgraded meanwhile, or
/// the write of an earlier description may have been committed late.
const RECHECK_INTERVAL: Duration = Duration::from_secs(3);

/// A node's last description. It is written in the background until this is dropped: a retry must not overwrite a newer one.
pub(super) struct Described {
    pub description: Arc<NodeDescription>,
    _writing: AbortOnDropHandle<()>,
}

pub(super) fn decode(encoded: &[u8]) -> Result<Arc<NodeDescription>, Status> {
    let mut description: NodeDescription =
        codec::decode(encoded).map_err(|e| Status::invalid_argument(e.to_string()))?;
    conditions::bound(&mut description.conditions);
    Ok(Arc::new(description))
}

impl Described {
    pub fn new(
        manager: &Arc<Manager>,
        caller: &Identity,
        description: Arc<NodeDescription>,
        addr: &str,
    ) -> Self {
        let writing = keep_stored(
            manager.clone(),
            caller.clone(),
            description.clone(),
            addr.to_owned(),
        );
        Self {
            description,
            _writing: AbortOnDropHandle::new(shoal_node_spawn::spawn(writing)),
        }
    }
}

async fn keep_stored(
    manager: Arc<Manager>,
    caller: Identity,
    description: Arc<NodeDescription>,
    addr: String,
) {
    let is_outdated = || {
        let state = manager.ledger.state();
        state.node(&caller.node).is_some_and(|known| {
            known.description.conditions != conditions::with_reported(&state, known, &description.conditions)
                || known.description.daemon_ports != daemon_ports(&state, known, &description)
                || known.description.underlay != underlay(&state, known, &description)
                || known.description.boot != boot::stored(&state, known, &description)
        })
    };
    // Boxed, because this task lasts as long as the session.
    Box::pin(write(&manager, &caller, &description, &addr)).await;
    loop {
        tokio::time::sleep(RECHECK_INTERVAL).await;
        if is_outdated() {
            Box::pin(write(&manager, &caller, &description, &addr)).await;
        }
    }
}

/// The ports to store. An older manager would drop them, and its state would then differ from the others'.
fn daemon_ports(state: &State, known: &Node, reported: &NodeDescription) -> Option<Vec<u16>> {
    let ports = reported
        .daemon_ports
        .as_ref()
        .or(known.description.daemon_ports.as_ref());
    ports
        .filter(|_| state.managers_support(FeatureLevel::V6))
        .cloned()
}

/// The underlay to store, under the same condition. A daemon that has just started has not measured the MTU yet.
fn underlay(state: &State, known: &Node, reported: &NodeDescription) -> Option<Box<Underlay>> {
    let known = known.description.underlay.as_ref();
    let mut underlay = reported
        .underlay
        .clone()
        .filter(|_| state.managers_support(FeatureLevel::V8))?;
    underlay.mtu = underlay.mtu.or(known.and_then(|known| known.mtu));
    underlay.bound();
    Some(underlay)
}

async fn write(manager: &Manager, caller: &Identity, description: &NodeDescription, addr: &str) {
    let node = caller.node.clone();
    // The renewal that led to this session may not have reached this replica yet.
    if manager
        .ledger
        .state()
        .node(&node)
        .is_some_and(|known| known.certificate_serial != caller.serial)
    {
        let _ = manager.ledger.current().await;
    }
    loop {
        let state = manager.ledger.state();
        let Some(known) = state.node(&node) else { return };
        if boot::rival(&state, &node, boot::id(description)).is_some() {
            return;
        }
        let confirms = authority::confirms(known, &caller.serial);
        let mut changed = Node::clone(known);
        conditions::set(
            &mut changed,
            conditions::with_reported(&state, known, &description.conditions),
        );
        changed.description = NodeDescription {
            conditions: std::mem::take(&mut changed.description.conditions),
            daemon_ports: daemon_ports(&state, known, description),
            underlay: underlay(&state, known, description),
            boot: boot::stored(&state, known, description),
            ..description.clone()
        };
        if changed.description.daemon_ports != known.description.daemon_ports
            || changed.description.underlay != known.description.underlay
            || changed.description.boot != known.description.boot
        {
            changed.mark_changed();
        }
        if known.description == changed.description && known.status.addr == addr && !confirms {
            return;
        }
        changed.status.addr = addr.to_owned();
        if confirms {
            authority::retire_previous(&mut changed);
        }
        let write = Write::Update {
            object: changed.into(),
            touched: known.meta.touched,
        };
        match manager.ledger.write(vec![write]).await {
            Ok(_) => return,
            Err(WriteError::Refused(Refusal::Stale { .. })) => {
                // This replica learns of the change that came between. One that is stuck must not fill the log with retries.
                while manager.ledger.current().await.is_err() {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            Err(WriteError::Refused(_)) => return,
            Err(WriteError::Other(error)) => {
                tracing::debug!(%error, %node, "could not store a node's description; retrying");
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        }
    }
}
