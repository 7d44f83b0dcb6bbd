//! The relay of the host's ports, which no nftables rule of a rootless daemon can see. It outlives the daemon.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use serde::{Deserialize, Serialize};
use shoal_node_core_network::private;

static RELAY: OnceLock<Arc<dyn Relay>> = OnceLock::new();

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct PortKey {
    pub address: SocketAddr,
    pub is_udp: bool,
}

/// The part of the daemon that has reserved a port. Each recovers its ports at another time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Owner {
    #[default]
    Container,
    Service,
    DataPath,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Forward {
    pub owner: Owner,
    /// A loopback address stands for the engine's namespace itself. Without a target, connections are reset.
    pub target: Option<SocketAddr>,
    #[serde(default)]
    pub is_private: bool,
}

impl Forward {
    /// Returns `None` for a client that the port does not admit.
    pub fn target_for(&self, client: IpAddr) -> Option<SocketAddr> {
        self.target
            .filter(|_| !self.is_private || private::is_private(client))
    }
}

pub trait Relay: Send + Sync {
    /// Takes over a port that an earlier daemon has left. False if there is none.
    fn claim(&self, key: PortKey, owner: Owner) -> bool;
    /// Adds a bound socket.
    fn open(&self, key: PortKey, owner: Owner, socket: OwnedFd);
    fn set_target(&self, key: PortKey, target: Option<SocketAddr>, is_private: bool) -> io::Result<()>;
    /// The port is free when this returns. Established connections continue.
    fn close(&self, key: PortKey);
    fn close_unclaimed(&self, owner: Owner);
}

/// Sets the relay for the life of this process.
pub fn install_relay(relay: Arc<dyn Relay>) {
    let _ = RELAY.set(relay);
}

pub(crate) fn relay() -> Option<&'static Arc<dyn Relay>> {
    RELAY.get()
}

/// Closes an earlier daemon's ports that `owner` has not reserved again.
pub fn close_unclaimed(owner: Owner) {
    if let Some(relay) = relay() {
        relay.close_unclaimed(owner);
    }
}
