//! Stores the description that a node sends in its session.

use crate::authority;
use crate::ledger::WriteError;
use crate::manager::Manager;
use shoal_node_drivers_certs::Identity;
use shoal_raft_objects::{Node, NodeDescription, Refusal, Write, codec};
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;

/// A node's last description. It is written in the background until this is dropped: a retry must not overwrite a newer one.
pub(super) struct Described {
    pub description: Arc<NodeDescription>,
    _writing: AbortOnDropHandle<()>,
}

impl Described {
    pub fn new(
        manager: &Arc<Manager>,
        caller: &Identity,
        encoded: &[u8],
        addr: &str,
    ) -> Result<Self, Status> {
        let description: NodeDescription =
            codec::decode(encoded).map_err(|e| Status::invalid_argument(e.to_string()))?;
        let description = Arc::new(description);
        let writing = write(
            manager.clone(),
            caller.clone(),
            description.clone(),
            addr.to_owned(),
        );
        Ok(Self {
            description,
            _writing: AbortOnDropHandle::new(tokio::spawn(writing)),
        })
    }
}

async fn write(manager: Arc<Manager>, caller: Identity, description: Arc<NodeDescription>, addr: String) {
    let node = caller.node;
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
        let confirms = authority::confirms(known, &caller.serial);
        if known.description == *description && known.status.addr == addr && !confirms {
            return;
        }
        let mut changed = Node::clone(known);
        changed.description.clone_from(&description);
        changed.status.addr = addr.clone();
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
                // This replica learns of the change that came between.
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
