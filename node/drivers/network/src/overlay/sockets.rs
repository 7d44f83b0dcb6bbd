//! A socket on each published port of a service. It keeps other programs off the port, and shows the port to `ss` and to the port
//! forwarding of Lima, WSL and pasta. The IPv6 socket also proxies what the kernel cannot forward, to the same port of 127.0.0.1.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use rustix::process::{Resource, getrlimit};
use shoal_node_core_network::netplan::{Protocol, any_address};
use shoal_node_core_network::overlay::{Ingress, Vip};

use crate::error::{BindError, Error, Result};
use crate::ports::{HostPort, PortGuard, Ports};
use crate::rootless::{Owner, close_unclaimed};

/// These sockets take at most one in so many of the daemon's descriptors. Further ports are forwarded without one.
const DESCRIPTOR_SHARE: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Sockets {
    held: BTreeMap<Vip, Vec<PortGuard>>,
    /// Another program or a container has these.
    busy: BTreeSet<Vip>,
}

impl Sockets {
    /// Holds exactly the published ports. Those that could not be bound before are tried again.
    pub fn converge(&mut self, ingress: Option<&Ingress>) {
        let Some(ingress) = ingress else {
            *self = Sockets::default();
            return close_unclaimed(Owner::Service);
        };
        self.held.retain(|vip, _| is_published(ingress, vip));
        self.busy.clear();
        let forwarded = ingress.balance.iter().map(|(vip, _)| vip);
        self.change(ingress, forwarded.chain(ingress.relayed.keys()));
        close_unclaimed(Owner::Service);
    }

    /// Opens or closes the sockets of these ports. A failure is not an error: the rules forward the port without its socket.
    pub fn change<'v>(&mut self, ingress: &Ingress, ports: impl Iterator<Item = &'v Vip>) {
        let most = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / DESCRIPTOR_SHARE;
        for vip in ports {
            self.busy.remove(vip);
            if !is_published(ingress, vip) {
                self.held.remove(vip);
            } else if !self.held.contains_key(vip)
                && (self.held.len() as u64) < most
                && let Err(Error::PortBusy {
                    source: BindError::InUse,
                    ..
                }) = self.hold(*vip, ingress)
            {
                self.busy.insert(*vip);
            }
        }
    }

    pub fn busy(&self) -> BTreeSet<(Protocol, u16)> {
        self.busy.iter().copied().filter_map(port_of).collect()
    }

    fn hold(&mut self, vip: Vip, ingress: &Ingress) -> Result<()> {
        let Some((protocol, port)) = port_of(vip) else {
            return Ok(());
        };
        let mut guards = Ports::of(Owner::Service).reserve(&HostPort {
            ips: vec![any_address(vip.is_v6())],
            first: port,
            last: port,
            protocol,
        })?;
        // Mirrored mode would route the responses for 127.0.0.1 to Windows.
        let own = match *crate::wsl::MAY_BE_MIRRORED {
            true => ingress.address.addr(),
            false => Ipv4Addr::LOCALHOST,
        };
        for guard in &mut guards {
            guard.lead_to(Some((own, port).into()))?;
        }
        self.held.insert(vip, guards);
        Ok(())
    }
}

fn is_published(ingress: &Ingress, vip: &Vip) -> bool {
    ingress.balance.get(vip).is_some() || ingress.relayed.contains_key(vip)
}

/// `None` for SCTP, whose socket would load its kernel module on every node.
fn port_of(vip: Vip) -> Option<(Protocol, u16)> {
    let (Vip::Port(number, port) | Vip::Port6(number, port)) = vip else {
        return None;
    };
    let protocol = [Protocol::Tcp, Protocol::Udp]
        .into_iter()
        .find(|p| p.number() == number)?;
    Some((protocol, port))
}
