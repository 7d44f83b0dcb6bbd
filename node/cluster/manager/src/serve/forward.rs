//! Clients' connections that another node passes on.

use super::{ServerState, to_status};
use crate::authority;
use crate::manager::Manager;
use shoal_api_wire::forward::Chunk;
use shoal_api_wire::forward::forward_server::Forward;
use shoal_api_wire::tunnel::{self, Answer, RELAYED, UNNAMED};
use shoal_node_core_cluster::keys::{Key, may_receive};
use shoal_node_drivers_certs::Identity;
use shoal_raft_objects::Role;
use std::sync::Arc;
use tonic::{Request, Response, Status, Streaming};

pub struct Service(pub Arc<ServerState>);

#[tonic::async_trait]
impl Forward for Service {
    type TunnelStream = Answer;

    async fn tunnel(&self, request: Request<Streaming<Chunk>>) -> Result<Response<Answer>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let relayed = request.metadata().contains_key(RELAYED);
        may_forward(&caller, &manager, relayed)?;
        let origin = request
            .metadata()
            .get(RELAYED)
            .and_then(|value| value.to_str().ok());
        let origin = origin
            .filter(|origin| *origin != UNNAMED)
            .unwrap_or(caller.node.as_str())
            .to_owned();
        if relayed {
            // Passed on once already: it is answered here, whoever leads now.
            let (near, answer) = tunnel::accept(request.into_inner());
            manager.serve_http(Box::new(near), origin);
            return Ok(Response::new(answer));
        }
        let (leader, is_self) = manager.ledger.leader().await.map_err(to_status)?;
        if is_self {
            let (near, answer) = tunnel::accept(request.into_inner());
            manager.serve_http(Box::new(near), origin);
            return Ok(Response::new(answer));
        }
        let mut far = tunnel::open_for(manager.ledger.peers.channel(&leader.addr)?, Some(&origin)).await?;
        let (mut near, answer) = tunnel::accept(request.into_inner());
        let stop = manager.stop.clone();
        shoal_node_spawn::spawn(async move {
            tokio::select! {
                () = stop.cancelled() => {}
                // Either side going away ends the other; there is nobody to tell.
                _ = tokio::io::copy_bidirectional(&mut near, &mut far) => {}
            }
        });
        Ok(Response::new(answer))
    }
}

/// A worker speaks for its own clients only, and only where the cluster allows it.
pub(super) fn may_forward(caller: &Identity, manager: &Manager, relayed: bool) -> Result<(), Status> {
    let state = manager.ledger.state();
    if state
        .node(&caller.node)
        .is_some_and(|node| authority::is_retired(node, caller))
    {
        return Err(Status::unavailable(format!(
            "this certificate of node {} was replaced",
            caller.node
        )));
    }
    let allowed = || may_receive(&state, &caller.node, Key::Control);
    match caller.role {
        Role::Worker if relayed || !allowed() => Err(Status::permission_denied(
            "workers may not forward API requests in this swarm",
        )),
        _ => Ok(()),
    }
}
