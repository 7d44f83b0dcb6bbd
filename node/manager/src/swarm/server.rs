//! The node's listener for the cluster, while it serves.

use super::membership::Membership;
use crate::SwarmError;
use crate::serve::{self, ServerState};
use shoal_raft_objects::Role;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// A listener at work.
pub(crate) struct Server {
    pub state: Arc<ServerState>,
    server: JoinHandle<()>,
    stop: CancellationToken,
}

impl Server {
    pub async fn listen(addr: &str) -> Result<TcpListener, SwarmError> {
        let failed = |source| SwarmError::Listen {
            addr: addr.to_owned(),
            source,
        };
        let addr: SocketAddr = addr
            .parse()
            .map_err(|e| failed(io::Error::other(format!("{e}"))))?;
        serve::bind(addr).await.map_err(failed)
    }

    /// Serves what a node in this role does.
    pub fn open(
        listener: TcpListener,
        membership: &Arc<Membership>,
        parts: &super::Inner,
        role: Role,
    ) -> Self {
        let poke = membership.renewer();
        let state = ServerState::new(
            membership.credentials.clone(),
            parts.images.clone(),
            membership.callers.clone(),
            poke,
        );
        let stop = CancellationToken::new();
        let server = tokio::spawn(serve::run(listener, state.clone(), role, stop.clone()));
        Self { state, server, stop }
    }

    pub async fn close(self) {
        self.state.close();
        self.stop.cancel();
        if let Err(error) = self.server.await {
            tracing::error!(%error, "cluster listener failed");
        }
    }
}
