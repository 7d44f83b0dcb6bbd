//! Interfaces that a network plugin has created on the host: moved into a container, and back.

use std::fs::File;
use std::net::IpAddr;
use std::os::fd::{AsFd, AsRawFd};

use ipnet::IpNet;
use shoal_node_os::netns::in_engine;

use super::inside::{Inside, index_of, set_up};
use super::{Links, UP, check_name, link, link_head, missing, parse, used};
use crate::error::{Error, Result};
use crate::netlink::{Request, Socket};
use crate::netns::Netns;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub destination: IpNet,
    /// The unspecified address means on-link.
    pub next_hop: IpAddr,
}

impl Links {
    /// Moves the host's interface `source` into a namespace, then renames and configures it.
    pub fn move_in(&self, netns: &Netns, source: &str, mac: Option<[u8; 6]>, inside: &Inside) -> Result<()> {
        move_link(&mut self.socket.lock(), source, netns, &inside.name)?;
        let mut socket = netns.socket().lock();
        let index = index_of(&mut socket, &inside.name)?;
        if let Some(mac) = mac {
            let mut request = Request::new();
            request.begin(libc::RTM_NEWLINK, 0, &link_head(index, 0, 0));
            request.put(libc::IFLA_ADDRESS, &mac);
            socket.exchange(&mut request, |_| {
                format!("set the MAC address of {}", inside.name)
            })?;
        }
        drop(socket);
        set_up(netns, inside, index)
    }

    /// Moves an interface to the calling thread's namespace, under the name `original`. A missing one is no error.
    pub fn move_out(netns: &Netns, name: &str, original: &str) -> Result<()> {
        let host = in_engine(|| File::open("/proc/thread-self/ns/net"))
            .map_err(|e| Error::io("open own network namespace", e))?;
        match move_link(&mut netns.socket().lock(), name, &host, original) {
            Err(error) if error.is_not_found() => Ok(()),
            result => result,
        }
    }

    pub fn exists_inside(netns: &Netns, name: &str) -> Result<bool> {
        Ok(link(&mut netns.socket().lock(), name)?.is_some())
    }

    /// Adds routes in order. With an empty `name` the kernel chooses the interface.
    pub fn add_routes(netns: &Netns, name: &str, routes: &[Route]) -> Result<()> {
        let mut socket = netns.socket().lock();
        for route in routes {
            let mut request = Request::new();
            used::add_route(
                &mut request,
                index_of(&mut socket, name)?,
                route.destination,
                route.next_hop,
            );
            socket.exchange(&mut request, |_| format!("add a route to {}", route.destination))?;
        }
        Ok(())
    }
}

/// Moves and renames in one request, so the old name need not be free in the target namespace.
fn move_link(socket: &mut Socket, name: &str, target: &impl AsFd, new_name: &str) -> Result<()> {
    check_name(new_name)?;
    let shown = link(socket, name)?
        .as_ref()
        .and_then(parse)
        .ok_or_else(|| missing(name))?;
    let mut request = Request::new();
    request.begin(libc::RTM_NEWLINK, 0, &link_head(shown.index, 0, UP));
    request
        .put_u32(libc::IFLA_NET_NS_FD, target.as_fd().as_raw_fd() as u32)
        .put_text(libc::IFLA_IFNAME, new_name);
    socket
        .exchange(&mut request, |_| {
            format!("move interface {name} to another network namespace")
        })
        .map(drop)
}
