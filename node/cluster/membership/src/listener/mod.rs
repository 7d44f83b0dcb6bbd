//! A node's listener for the cluster: mutual TLS on one port. Every node serves Images and Standby on it; a manager adds its own services.

mod images;
mod standby;
mod stream;

use crate::SwarmError;
use shoal_api_wire::channel::{CONNECTION_WINDOW, KEEPALIVE_SLOW, STREAM_WINDOW};
use shoal_api_wire::silence::PING_TIMEOUT;
use shoal_api_wire::standby::standby_server::StandbyServer;
use shoal_node_agent::{ImageSource, StandbyHost};
use shoal_node_drivers_certs::{Credentials, cluster_socket};
use shoal_node_manager::serve::{self, ServerState};
use shoal_raft_objects::Role;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use stream::Conn;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// Concurrent TLS handshakes; more connections wait in the kernel's queue.
const HANDSHAKES: usize = 256;
/// The length of that queue: all agents of a lost manager connect at once. The kernel limits it to `net.core.somaxconn`.
const BACKLOG: u32 = 16_384;
/// Time for open calls to end when the listener stops.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(300);

pub(crate) struct Server {
    pub state: Arc<ServerState>,
    server: JoinHandle<()>,
    stop: CancellationToken,
}

impl Server {
    /// Separate from [`Server::start`], so that a port in use is reported before anything has changed.
    pub fn listen(addr: &str) -> Result<TcpListener, SwarmError> {
        let failed = |source| SwarmError::Listen {
            addr: addr.to_owned(),
            source,
        };
        let addr: SocketAddr = addr.parse().map_err(|e| failed(io::Error::other(e)))?;
        bind(addr).map_err(failed)
    }

    /// Serves the services of `role` until [`Server::close`].
    pub fn start(
        listener: TcpListener,
        credentials: Credentials,
        state: Arc<ServerState>,
        images: Arc<dyn ImageSource>,
        standby: Option<Arc<dyn StandbyHost>>,
        role: Role,
    ) -> Self {
        let stop = CancellationToken::new();
        let (ready, incoming) = mpsc::channel::<io::Result<Conn>>(HANDSHAKES);
        let accepting = accept(listener, credentials, state.clone(), ready, stop.clone());
        let mut router = tonic::transport::Server::builder()
            .http2_keepalive_interval(Some(KEEPALIVE_SLOW))
            .http2_keepalive_timeout(Some(PING_TIMEOUT))
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .add_service(images::ImagesEndpoint::new(state.clone(), images));
        if let Some(host) = standby {
            let state = state.clone();
            router = router.add_service(StandbyServer::new(standby::Service { state, host }));
        }
        if role == Role::Manager {
            router = serve::add_services(router, state.clone());
        }
        let stopping = stop.clone();
        let serving = async move {
            let incoming = ReceiverStream::new(incoming);
            tokio::select! {
                done = router.serve_with_incoming_shutdown(incoming, stopping.cancelled()) => done,
                () = async { stopping.cancelled().await; tokio::time::sleep(CLOSE_TIMEOUT).await } => Ok(()),
            }
        };
        let server = shoal_node_spawn::spawn(async move {
            if let (Err(error), ()) = tokio::join!(serving, accepting) {
                tracing::error!(%error, "cluster listener stopped");
            }
        });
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

fn bind(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = cluster_socket(addr)?;
    socket.set_reuseaddr(true)?;
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

async fn accept(
    listener: TcpListener,
    credentials: Credentials,
    state: Arc<ServerState>,
    ready: mpsc::Sender<io::Result<Conn>>,
    stop: CancellationToken,
) {
    let acceptor = credentials.acceptor();
    let slots = Arc::new(Semaphore::new(HANDSHAKES));
    loop {
        let slot = match slots.clone().acquire_owned().await {
            Ok(slot) => slot,
            Err(_) => return,
        };
        let accepted = tokio::select! {
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let (tcp, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                // Out of descriptors, most likely: some will be closed.
                tracing::warn!(%error, "could not accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let acceptor = acceptor.clone();
        let (ready, state) = (ready.clone(), state.clone());
        shoal_node_spawn::spawn(async move {
            match acceptor.accept(tcp, from).await {
                // The listener has stopped meanwhile: the connection is dropped with it.
                Ok((stream, peer)) => drop(ready.send(Ok(Conn::new(stream, peer, &acceptor, state))).await),
                Err(error) => tracing::debug!(%error, %from, "TLS handshake failed"),
            }
            drop(slot);
        });
    }
}
