//! Accepts connections and hands each to the least busy worker.

use crate::client::Client;
use crate::shared::Shared;
use crate::{connection, tls, workers};
use rustix::net::sockopt;
use shoal_node_ingress_protocol::Scheme;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;
use tokio_rustls::TlsAcceptor;

/// After an error such as a lack of descriptors, which would recur at once.
pub const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub struct Acceptor {
    shared: &'static Shared,
    workers: Vec<Handle>,
    tls: TlsAcceptor,
}

pub struct Listener {
    pub scheme: Scheme,
    pub socket: Arc<TcpListener>,
    task: JoinHandle<()>,
}

impl Acceptor {
    pub fn start(shared: &'static Shared) -> io::Result<Self> {
        Ok(Self {
            shared,
            workers: workers::start()?,
            tls: tls::acceptor(shared).map_err(io::Error::other)?,
        })
    }

    pub fn listen(&self, scheme: Scheme, fd: OwnedFd) -> io::Result<Listener> {
        if !sockopt::socket_acceptconn(&fd)? {
            return Err(io::Error::other("the socket is not listening"));
        }
        // Accepted sockets inherit these. The probes end silent streams whose client has vanished.
        sockopt::set_tcp_nodelay(&fd, true)?;
        sockopt::set_socket_keepalive(&fd, true)?;
        sockopt::set_tcp_keepidle(&fd, Duration::from_secs(120))?;
        sockopt::set_tcp_keepintvl(&fd, Duration::from_secs(15))?;
        let socket = std::net::TcpListener::from(fd);
        socket.set_nonblocking(true)?;
        let socket = Arc::new(TcpListener::from_std(socket)?);
        let task = tokio::spawn(self.clone().accept(scheme, socket.clone()));
        Ok(Listener { scheme, socket, task })
    }

    async fn accept(self, scheme: Scheme, socket: Arc<TcpListener>) {
        loop {
            match socket.accept().await {
                Ok((stream, peer)) => self.hand_over(scheme, stream, peer.ip().to_canonical()),
                Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    fn hand_over(&self, scheme: Scheme, stream: TcpStream, address: IpAddr) {
        // The worker registers it with its own event loop.
        let Ok(stream) = stream.into_std() else { return };
        let table = self.shared.table.load();
        let Some(permit) =
            self.shared
                .admission
                .admit(address, table.trusts(address), table.limits.connections)
        else {
            self.shared.refused_connections.fetch_add(1, Relaxed);
            return;
        };
        let client = Client::new(self.shared, address, permit);
        let tls = (scheme == Scheme::Https).then(|| self.tls.clone());
        let worker = self
            .workers
            .iter()
            .min_by_key(|worker| worker.metrics().num_alive_tasks());
        worker
            .expect("there is a worker")
            .spawn(connection::serve(stream, tls, client));
    }
}

impl Listener {
    /// The port is free on return, unless another process has the socket too.
    pub async fn close(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.task.abort();
    }
}
