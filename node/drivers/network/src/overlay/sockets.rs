//! A socket on each published port of a service. It keeps other programs off the port, and shows the port to `ss` and to the port
//! forwarding of Lima, WSL and pasta. The IPv6 socket also proxies what the kernel cannot forward, to the same port of 127.0.0.1.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use rustix::process::{Resource, getrlimit};
use shoal_node_core_network::netplan::{Protocol, any_address};
use shoal_node_core_network::overlay::host_ports::{self, Keeper, Kept, Port};
use shoal_node_core_network::overlay::{Ingress, OverlayPlan, Vip};

use super::listeners;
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
    guarded: BTreeMap<Port, Keeper>,
    kept: BTreeSet<Kept>,
    /// These get no socket, which would keep the host's server from starting again.
    unbound: BTreeSet<Vip>,
    private: BTreeSet<Port>,
}

impl Sockets {
    /// Finds the published ports that stay with the host.
    pub fn survey(&mut self, plan: &OverlayPlan, ingress: &Ingress) -> BTreeSet<Kept> {
        // The rules of a rootless daemon do not see the host's traffic.
        if shoal_node_os::netns::is_detached() {
            return BTreeSet::new();
        }
        self.guarded = host_ports::guarded(plan, &listeners::ssh_config());
        // At boot only the resolver is sure to start before this daemon.
        for (&port, _) in self
            .guarded
            .iter()
            .filter(|(_, keeper)| **keeper != Keeper::Resolver)
        {
            self.unbound
                .extend([false, true].map(|v6| host_ports::vip(port, v6)));
        }
        let others = |port: Port| {
            let is_free = |v6: &bool| !self.held.contains_key(&host_ports::vip(port, *v6));
            let families = [false, true].into_iter().filter(is_free);
            Vec::from_iter(families.flat_map(|v6| listeners::of(port, v6)))
        };
        let published = |port: Port| is_published(ingress, &host_ports::vip(port, false));
        self.kept = host_ports::kept(&self.guarded, published, others);
        for kept in &self.kept {
            self.unbound
                .insert(host_ports::vip(kept.port, kept.addresses.addr().is_ipv6()));
        }
        self.unbound.retain(|vip| is_published(ingress, vip));
        self.kept.clone()
    }

    /// Whether a change of this port needs a new [`Sockets::survey`].
    pub fn is_guarded(&self, vip: Vip) -> bool {
        port_of(vip).is_some_and(|port| self.guarded.contains_key(&port))
    }

    /// Holds exactly the published ports. Those that could not be bound before are tried again.
    pub fn converge(&mut self, ingress: Option<&Ingress>, private: BTreeSet<Port>) {
        let Some(ingress) = ingress else {
            *self = Sockets::default();
            return close_unclaimed(Owner::Service);
        };
        // A port that turns private or public is opened again.
        let before = std::mem::replace(&mut self.private, private);
        let is_same = |port: Port| before.contains(&port) == self.private.contains(&port);
        self.held
            .retain(|vip, _| is_published(ingress, vip) && port_of(*vip).is_none_or(is_same));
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
            } else if self.unbound.contains(vip) {
                self.held.remove(vip);
                if port_of(*vip).is_some_and(|port| !listeners::of(port, vip.is_v6()).is_empty()) {
                    self.busy.insert(*vip);
                }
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

    pub fn conflicts(&self, most: usize) -> Vec<String> {
        let ports: BTreeSet<Port> = self.busy.iter().copied().filter_map(port_of).collect();
        let describe =
            |port: Port| host_ports::conflict(port, self.kept.iter().find(|kept| kept.port == port));
        ports.into_iter().take(most).map(describe).collect()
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
            guard.is_private = self.private.contains(&(protocol, port));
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
