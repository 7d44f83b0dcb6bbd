//! The daemon's copy of the holder's ports. Both have each socket, so either can be replaced without closing a port.

use crate::protocol::{self, PastaStatus, Reply, Request, VERSION};
use parking_lot::Mutex;
use shoal_node_drivers_network::rootless::{Forward, Owner, PortKey, Relay};
use std::collections::HashMap;
use std::io;
use std::os::fd::OwnedFd;

#[derive(Default)]
pub struct Ports {
    table: Mutex<HashMap<PortKey, Port>>,
    /// Locked after `table`. While it is `None`, only the table changes.
    connection: Mutex<Option<OwnedFd>>,
}

struct Port {
    socket: OwnedFd,
    forward: Forward,
    /// False for a port of an earlier daemon, until the engine reserves it again.
    is_claimed: bool,
}

impl Ports {
    /// Takes over the ports of a running holder.
    pub fn adopt(&self, connection: OwnedFd) -> io::Result<()> {
        protocol::send(&connection, &Request::List, None)?;
        while let (Reply::Port(key, forward), Some(socket)) = protocol::receive(&connection)? {
            self.table.lock().insert(
                key,
                Port {
                    socket,
                    forward,
                    is_claimed: false,
                },
            );
        }
        *self.connection.lock() = Some(connection);
        self.status().map(drop)
    }

    /// Gives all ports to a new holder.
    pub fn restore(&self, connection: OwnedFd) -> io::Result<()> {
        let table = self.table.lock();
        *self.connection.lock() = Some(connection);
        for (key, port) in &*table {
            if let Reply::Failed(error) = self.call(&Request::Set(*key, port.forward), Some(&port.socket))? {
                tracing::warn!(address = %key.address, error, "could not restore a published port");
            }
        }
        self.status().map(drop)
    }

    pub fn status(&self) -> io::Result<PastaStatus> {
        match self.call(&Request::Status, None)? {
            Reply::Status {
                version: VERSION,
                pasta,
            } => Ok(pasta),
            _ => Err(io::Error::other("it is of another release")),
        }
    }

    /// Keeps later changes from the holder. Returns whether it has any port.
    pub fn disconnect(&self) -> bool {
        let table = self.table.lock();
        *self.connection.lock() = None;
        !table.is_empty()
    }

    /// A failure closes the connection, and so makes the supervisor replace the holder.
    fn call(&self, request: &Request, socket: Option<&OwnedFd>) -> io::Result<Reply> {
        let mut slot = self.connection.lock();
        let connection = slot.take().ok_or(io::ErrorKind::NotConnected)?;
        protocol::send(&connection, request, socket)?;
        let (reply, _) = protocol::receive(&connection)?;
        *slot = Some(connection);
        Ok(reply)
    }

    fn send_close(&self, key: PortKey) {
        let _ = self.call(&Request::Close(key), None);
    }
}

impl Relay for Ports {
    fn claim(&self, key: PortKey, owner: Owner) -> bool {
        let mut table = self.table.lock();
        let port = table.get_mut(&key).filter(|port| port.forward.owner == owner);
        port.is_some_and(|port| !std::mem::replace(&mut port.is_claimed, true))
    }

    fn open(&self, key: PortKey, owner: Owner, socket: OwnedFd) {
        let forward = Forward {
            owner,
            target: None,
            is_private: false,
        };
        self.table.lock().insert(
            key,
            Port {
                socket,
                forward,
                is_claimed: true,
            },
        );
    }

    fn set_target(
        &self,
        key: PortKey,
        target: Option<std::net::SocketAddr>,
        is_private: bool,
    ) -> io::Result<()> {
        let mut table = self.table.lock();
        let port = table.get_mut(&key).ok_or(io::ErrorKind::NotFound)?;
        (port.forward.target, port.forward.is_private) = (target, is_private);
        match self.call(&Request::Set(key, port.forward), Some(&port.socket)) {
            Ok(Reply::Failed(error)) => Err(io::Error::other(error)),
            // The next holder gets the whole table.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    fn close(&self, key: PortKey) {
        let mut table = self.table.lock();
        table.remove(&key);
        self.send_close(key);
    }

    fn close_unclaimed(&self, owner: Owner) {
        let mut table = self.table.lock();
        for (key, _) in table.extract_if(|_, port| port.forward.owner == owner && !port.is_claimed) {
            self.send_close(key);
        }
    }
}
