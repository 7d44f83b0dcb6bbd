//! Admits a node's new boot, and refuses a second machine with its key. The rules are in `core/session::boot`.

use crate::images::queries::{gather, request};
use crate::manager::Manager;
use shoal_api_backend::Error;
use shoal_api_wire::dispatcher::ImageQueryKind;
use shoal_api_wire::removed;
use shoal_node_core_cluster::host_probes::Round;
use shoal_node_core_cluster::take_over;
use shoal_node_core_session::boot;
use shoal_raft_consensus::State;
use shoal_raft_objects::{Node, NodeDescription, NodeId, NodeState, Write};
use std::time::Duration;
use tonic::Status;

/// The time that the admitted boot has to respond. Only a session that its manager has not yet seen end takes so long.
const AGENT_TIMEOUT: Duration = Duration::from_secs(1);
const HOST_TIMEOUT: Duration = Duration::from_millis(400);

/// Fails if another boot than the caller's is admitted as `node`.
pub(crate) fn check_boot(state: &State, node: &NodeId, caller: &str) -> Result<(), Status> {
    match boot::rival(state, node, caller) {
        Some(_) => Err(Status::unavailable(
            "another boot of this node had the last session",
        )),
        None => Ok(()),
    }
}

/// On success, this replica has the caller's boot or none.
pub(super) async fn admit(
    manager: &Manager,
    node: &NodeId,
    reported: &NodeDescription,
    addr: &str,
) -> Result<(), Status> {
    store_boot(manager, node, reported, addr).await?;
    let ledger = &manager.ledger;
    if !take_over::is_pending(&ledger.state(), node) {
        return Ok(());
    }
    let complete = ledger.change(|state| {
        let Some(known) = state.node(node).filter(|_| take_over::is_pending(state, node)) else {
            return Ok((Vec::new(), Ok(())));
        };
        let delay = take_over::delay(state, known).map_or(Ok(()), |why| Err(Status::aborted(why)));
        if let Err(refusal) = check_boot(state, node, boot::id(reported)).and(delay) {
            return Ok((Vec::new(), Err(refusal)));
        }
        let mut changed = Node::clone(known);
        if let Some(stored) = &mut changed.description.boot {
            stored.takes_over = false;
        }
        Ok((vec![update(known, changed)], Ok(())))
    });
    complete
        .await
        .map_err(|error| Status::unavailable(error.message))?
}

fn update(known: &Node, mut changed: Node) -> Write {
    changed.mark_changed();
    Write::Update {
        object: changed.into(),
        touched: known.meta.touched,
    }
}

async fn store_boot(
    manager: &Manager,
    node: &NodeId,
    reported: &NodeDescription,
    addr: &str,
) -> Result<(), Status> {
    let (ledger, caller) = (&manager.ledger, boot::id(reported));
    if boot::rival(&ledger.state(), node, caller).is_none() {
        return Ok(());
    }
    let unavailable = |error: Error| Status::unavailable(error.message);
    if *node == ledger.consensus().me().node {
        // A manager's clone must not judge itself. It receives no entries, so it cannot read past this one.
        ledger
            .write(Vec::new())
            .await
            .map_err(|error| unavailable(error.into()))?;
    }
    let state = ledger.current().await.map_err(unavailable)?;
    let Some(rival) = boot::rival(&state, node, caller) else {
        return Ok(());
    };
    let mut is_clone = rival.status.state != NodeState::Down && agent_responds(manager, node).await;
    if !is_clone && boot::yields_to_host(rival, reported, addr) {
        match host_responds(manager, &state, node).await {
            Some(true) => {
                let why = format!(
                    "another machine with this node's key still responds at {}",
                    rival.data_path()
                );
                return Err(Status::already_exists(why));
            }
            Some(false) => {}
            // After an outage of the managers, the original may be about to connect.
            None => {
                tokio::time::sleep(AGENT_TIMEOUT).await;
                is_clone = agent_responds(manager, node).await;
            }
        }
    }
    let must_wait = !is_clone && !boot::may_succeed(&state, rival, reported, addr);
    let record = ledger.change(|state| {
        // The caller tries several managers at once, so the response may have been its own.
        let is_same = |id: &str| id == boot::id(&rival.description);
        let Some(known) = state
            .node(node)
            .filter(|known| is_same(boot::id(&known.description)))
        else {
            return Ok((Vec::new(), false));
        };
        let (mut changed, now) = (Node::clone(known), ledger.now().clock);
        match &mut changed.description.boot {
            Some(stored) if is_clone => {
                (stored.refused, stored.waiting) = (Some((addr.to_owned(), now)), None)
            }
            Some(stored) if must_wait && boot::is_waiting_recorded(stored, now) => {
                return Ok((Vec::new(), false));
            }
            Some(stored) if must_wait => stored.waiting = Some((addr.to_owned(), now)),
            stored => {
                *stored = boot::admitted(reported);
                // A reboot does not end the wait.
                let takes_over = reported.boot.as_ref().is_some_and(|boot| boot.takes_over)
                    || take_over::is_pending(state, node);
                if let Some(stored) = stored.as_mut().filter(|_| takes_over) {
                    stored.takes_over = true;
                    // By its old address, the former machine would pass for a reboot of this one.
                    addr.clone_into(&mut changed.status.addr);
                    changed
                        .description
                        .data_path_addr
                        .clone_from(&reported.data_path_addr);
                }
            }
        }
        Ok((vec![update(known, changed)], is_clone))
    });
    if record.await.map_err(unavailable)? {
        tracing::warn!(%node, addr, "refused a second machine with a node's key");
        return Err(removed::duplicate(rival.display_name(), &rival.status.addr));
    }
    if must_wait {
        return Err(Status::already_exists(format!(
            "this machine has the disk of node {}, which last ran on another machine at {}, so it runs no tasks; if it replaces that machine, run \"shoal swarm take-over\" here",
            rival.display_name(),
            rival.status.addr
        )));
    }
    check_boot(&ledger.current().await.map_err(unavailable)?, node, caller)
}

/// Sends the cheapest query that reaches a session on any manager.
async fn agent_responds(manager: &Manager, node: &NodeId) -> bool {
    let query = request(ImageQueryKind::Local, "", vec![node.to_string()], AGENT_TIMEOUT);
    !gather(&manager.images, &query, |_| ()).await.is_empty()
}

/// `None` if no node could probe it.
async fn host_responds(manager: &Manager, state: &State, node: &NodeId) -> Option<bool> {
    let round = Round::of_suspects(
        state,
        &manager.ledger.consensus().me().node,
        std::slice::from_ref(node),
        0,
    );
    let mut responds = None;
    manager
        .witnesses
        .probe(&round, HOST_TIMEOUT, |_, replied| responds = Some(replied))
        .await;
    responds
}
