//! The resolver at 127.0.0.11 inside of each container's namespace.
//!
//! ```text
//!   container ── 127.0.0.11:53 ─(rule in its namespace)─ 127.0.0.11:30053
//!                                    │ datagrams of all containers: a thread for each processor, answers at once
//!                                    ├ connections: a task each
//!                                    └ what nobody here knows: a task each, asks outside
//! ```
//! The sockets are the namespace's, the threads are the daemon's: nothing runs inside of a container. The container's
//! shim keeps duplicates of the sockets for the next daemon, and a second process may read from others.

mod datagrams;
mod forward;
mod lanes;
mod open;
mod streams;

use std::net::UdpSocket;
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;

use shoal_node_core_network::dns::{ADDRESS, Answer};
use shoal_node_core_network::resolvconf::Server;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use crate::error::{Error, Result};
use crate::netlink::{Family, Socket};
use crate::netns::Netns;
use crate::nft::add_docker_resolver_rules;
use datagrams::Datagrams;

/// Questions that are being asked outside at a time, of all containers together.
const FORWARDS_MAX: usize = 1024;

/// What one container is told. Called on threads that all of them share: it must not wait.
pub trait Names: Send + Sync + 'static {
    fn answer(&self, message: &[u8], over_tcp: bool) -> Answer;
    /// Whom to ask outside, in this order.
    fn servers(&self) -> Vec<Server>;
}

/// All resolvers of this daemon. A cheap handle.
#[derive(Clone)]
pub struct Resolvers {
    datagrams: Arc<Datagrams>,
    runtime: Handle,
    forwards: Arc<Semaphore>,
}

/// One container's resolver; it ends when this is dropped.
pub struct Resolver {
    all: Resolvers,
    client: Arc<Client>,
    udp: Vec<Arc<UdpSocket>>,
    tcp: Arc<TcpListener>,
    /// The slot of its datagrams and the task of its connections, once it is started.
    serving: Option<(u64, tokio::task::AbortHandle)>,
    /// Of UDP and of TCP.
    ports: (u16, u16),
}

impl Resolver {
    /// Begins to respond, first to the queries that have waited. A second call does nothing.
    pub fn start(&mut self) -> Result<()> {
        if self.serving.is_none() {
            let slot = self.all.datagrams.add(&self.udp, self.client.clone())?;
            let streams = streams::serve(self.tcp.clone(), self.client.clone());
            self.serving = Some((slot, self.all.runtime.spawn(streams).abort_handle()));
        }
        Ok(())
    }

    /// Leaves further queries in the sockets.
    pub fn stop(&mut self) {
        if let Some((slot, streams)) = self.serving.take() {
            self.all.datagrams.remove(slot);
            streams.abort();
        }
    }

    pub fn is_started(&self) -> bool {
        self.serving.is_some()
    }

    /// Returns the UDP sockets and then the TCP socket. Later releases rely on this order.
    pub fn duplicate_fds(&self) -> std::io::Result<Vec<OwnedFd>> {
        let fds = self.udp.iter().map(AsFd::as_fd).chain([self.tcp.as_fd()]);
        fds.map(|fd| fd.try_clone_to_owned()).collect()
    }

    /// Adds the iptables rules that Docker has in a container, for programs that read and rewrite them. `netns` is the
    /// namespace that this resolver serves.
    pub fn add_iptables_rules(&self, netns: &Netns) -> Result<()> {
        let mut socket = netns.visit(|| Socket::open(Family::Netfilter))?;
        add_docker_resolver_rules(&mut socket, ADDRESS, self.ports.0, self.ports.1)
    }
}

/// What both kinds of sockets know.
pub(crate) struct Client {
    names: Arc<dyn Names>,
    netns: Arc<Netns>,
    forwards: Arc<Semaphore>,
}

impl Resolvers {
    /// Waiting is done on `runtime`.
    pub fn start(runtime: Handle) -> Result<Resolvers> {
        Ok(Resolvers {
            datagrams: Datagrams::start(runtime.clone())?,
            runtime,
            forwards: Arc::new(Semaphore::new(FORWARDS_MAX)),
        })
    }

    /// Redirects port 53 of the namespace to the `stored` sockets of [`Resolver::duplicate_fds`], or to new ones if there are
    /// none. Queries wait until [`Resolver::start`].
    pub fn open(&self, netns: Arc<Netns>, names: Arc<dyn Names>, stored: Vec<OwnedFd>) -> Result<Resolver> {
        let sockets = open::open(&netns, self.datagrams.lanes(), stored)?;
        self.resolver(netns, names, sockets)
    }

    /// Uses the [`Resolver::duplicate_fds`] of another process, and changes nothing in the namespace.
    pub fn share(&self, netns: Arc<Netns>, names: Arc<dyn Names>, fds: Vec<OwnedFd>) -> Result<Resolver> {
        let (udp, tcp) = open::split(fds).ok_or(Error::Invalid("a resolver's sockets are missing".into()))?;
        self.resolver(netns, names, open::Sockets::of(udp, tcp)?)
    }

    /// Waits until no query over UDP is being forwarded.
    pub async fn finish_forwards(&self) {
        let _all = self.forwards.acquire_many(FORWARDS_MAX as u32).await;
    }

    fn resolver(&self, netns: Arc<Netns>, names: Arc<dyn Names>, sockets: open::Sockets) -> Result<Resolver> {
        let _runtime = self.runtime.enter();
        let tcp =
            TcpListener::from_std(sockets.tcp).map_err(|e| Error::io("set up the resolver's sockets", e))?;
        Ok(Resolver {
            all: self.clone(),
            client: Arc::new(Client {
                names,
                netns,
                forwards: self.forwards.clone(),
            }),
            udp: sockets.udp.into_iter().map(Arc::new).collect(),
            tcp: Arc::new(tcp),
            serving: None,
            ports: sockets.ports,
        })
    }
}

impl Drop for Resolver {
    fn drop(&mut self) {
        self.stop();
    }
}
