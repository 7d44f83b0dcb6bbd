//! Messages between the daemon and the holder: JSON in the packets of a Unix socket, each with at most one descriptor.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_node_drivers_network::rootless::{Forward, PortKey};
use shoal_node_drivers_shim::fds;
use std::io;
use std::os::fd::OwnedFd;

/// A daemon replaces a holder of another version, which closes its connections. Raise it also for a fix in the holder.
pub const VERSION: u32 = 2;
const MESSAGE_BYTES_MAX: usize = 8192;

#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Status,
    /// The reply is a `Port` with its socket for each port, and then `Done`.
    List,
    /// Comes with the bound socket.
    Set(PortKey, Forward),
    Close(PortKey),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Reply {
    Status { version: u32, pasta: PastaStatus },
    Port(PortKey, Forward),
    Done,
    Failed(String),
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct PastaStatus {
    pub exits: u64,
    pub last_exit: String,
}

pub fn send(connection: &OwnedFd, message: &impl Serialize, socket: Option<&OwnedFd>) -> io::Result<()> {
    let (bytes, sockets) = (serde_json::to_vec(message)?, socket.map(std::slice::from_ref));
    Ok(rustix::io::retry_on_intr(|| {
        fds::send(connection, &bytes, sockets.unwrap_or_default())
    })?)
}

pub fn receive<T: DeserializeOwned>(connection: &OwnedFd) -> io::Result<(T, Option<OwnedFd>)> {
    let (mut bytes, mut sockets) = ([0; MESSAGE_BYTES_MAX], Vec::new());
    match rustix::io::retry_on_intr(|| fds::receive(connection, &mut bytes, &mut sockets))? {
        0 => Err(io::ErrorKind::UnexpectedEof.into()),
        length => Ok((serde_json::from_slice(&bytes[..length])?, sockets.pop())),
    }
}
