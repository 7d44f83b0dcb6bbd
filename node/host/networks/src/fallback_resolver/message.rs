//! The daemon's messages to its fallback resolver: a length with descriptors attached, and then JSON.

use crate::names::LookupRules;
use serde::{Deserialize, Serialize};
use shoal_node_core_network::dns::Zone;
use shoal_node_core_network::resolvconf::Overrides;
use shoal_node_drivers_shim::fds;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;

/// Identifies a zone until [`Message::RemoveZone`].
pub(super) type ZoneKey = usize;

#[derive(Serialize, Deserialize)]
pub(super) enum Message {
    /// The first message. It carries the socket for the handover and, without root, the engine's network namespace.
    Start,
    Heartbeat,
    PutZone(ZoneKey, Zone),
    RemoveZone(ZoneKey),
    /// It carries the resolver's sockets, and then the container's network namespace.
    PutContainer(String, Container),
    RemoveContainer(String),
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Container {
    pub pid: u32,
    pub overrides: Overrides,
    pub zones: Vec<ZoneKey>,
    pub rules: LookupRules,
}

impl Message {
    pub fn send(&self, mut socket: &UnixStream, attached: &[OwnedFd]) -> io::Result<()> {
        let body = serde_json::to_vec(self)?;
        fds::send(socket, &body.len().to_ne_bytes(), attached)?;
        socket.write_all(&body)
    }

    pub fn receive(mut socket: &UnixStream) -> io::Result<(Message, Vec<OwnedFd>)> {
        let (mut length, mut attached) = ([0; size_of::<usize>()], Vec::new());
        let read = rustix::io::retry_on_intr(|| fds::receive(socket, &mut length, &mut attached))?;
        socket.read_exact(&mut length[read..])?;
        let mut body = vec![0; usize::from_ne_bytes(length)];
        socket.read_exact(&mut body)?;
        Ok((serde_json::from_slice(&body)?, attached))
    }
}
