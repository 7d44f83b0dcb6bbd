//! Cooperation with the host's firewall. A packet has to pass every table, so an accept in ours does not help where firewalld, ufw
//! or a policy left by Docker drops forwarded traffic. They are told to pass traffic of our bridges, which our own table filters.
//!
//! A firewall is detected by its chains in this network namespace. Without one, nothing is written and no bus is contacted.

mod closed;
mod dbus;
mod firewalld;
mod input;
mod iptables;
mod saved;
mod visitor;

use std::time::Duration;

use parking_lot::Mutex;

use crate::error::Result;
use crate::forwarding::{LEGACY_CHAIN, legacy_drops};
use crate::netlink::{Family, Socket};
use crate::nft::{FAMILY_IP, FAMILY_IP6};
pub use closed::ClosedPorts;
use firewalld::Firewalld;
pub use saved::unloadable_rulesets;

/// The nftables tables whose changes call for [`HostFirewall::allow`].
pub(crate) const TABLES: [&str; 2] = [firewalld::CHAIN.table, iptables::TABLE];

/// The firewalls of the namespace that opened this.
#[derive(Debug)]
pub struct HostFirewall {
    /// Whether iptables (and firewalld), and ip6tables, may be changed.
    enabled: [bool; 2],
    socket: Mutex<Socket>,
    /// Chains that drop by default and pass containers' traffic.
    opened: Mutex<Vec<String>>,
    /// The ingress's TCP ports. While it is `None`, an earlier daemon's rules stay.
    ports: Mutex<Option<Vec<u16>>>,
}

impl HostFirewall {
    pub fn open(iptables: bool, ip6tables: bool) -> Result<HostFirewall> {
        Ok(HostFirewall {
            enabled: [iptables, iptables && ip6tables],
            socket: Mutex::new(Socket::open(Family::Netfilter)?),
            opened: Mutex::default(),
            ports: Mutex::default(),
        })
    }

    /// Makes every active firewall pass the traffic of containers. `bridges` is called only if firewalld needs their names; a
    /// trailing `+` is a wildcard. One firewall's failure does not keep the others from being set up.
    pub fn allow(&self, bridges: impl FnOnce() -> Vec<String>) -> Result<()> {
        let mut socket = self.socket.lock();
        let (mut opened, mut result) = (Vec::new(), Ok(()));
        let mut record = |chain: String, outcome: Result<bool>| match outcome {
            Ok(active) => opened.extend(active.then_some(chain)),
            Err(error) => result = Err(error),
        };
        let mut others = match self.enabled[0] {
            true => iptables::precede_dockers_legacy_drop(self.enabled[1])
                .and(iptables::allow_legacy_output(self.enabled[1])),
            false => Ok(()),
        };
        for (family, enabled) in [FAMILY_IP, FAMILY_IP6].into_iter().zip(self.enabled) {
            if enabled {
                let chain = iptables::forward_chain(family);
                record(chain.to_string(), iptables::allow_forward(&mut socket, family));
                others = others.and(iptables::allow_output(&mut socket, family));
                others = others.and(iptables::precede_dockers_drop(&mut socket, family));
            }
        }
        if self.enabled[0] && legacy_drops() {
            record(LEGACY_CHAIN.into(), iptables::allow_legacy(self.enabled[1]));
        }
        let trusted = self.firewalld(&mut socket).and_then(|firewalld| match firewalld {
            Some(mut firewalld) => firewalld.trust(&bridges()).map(|()| true),
            None => Ok(false),
        });
        record(firewalld::CHAIN.to_string(), trusted);
        *self.opened.lock() = opened;
        result.and(others).and(self.open_ports(&mut socket))
    }

    /// Opens these TCP ports of the host, now and in each [`HostFirewall::allow`], and closes those that were opened before.
    pub fn set_ports(&self, ports: Vec<u16>) -> Result<()> {
        *self.ports.lock() = Some(ports);
        self.open_ports(&mut self.socket.lock())
    }

    /// Does for one new bridge what [`HostFirewall::allow`] does for all.
    pub fn add_bridge(&self, bridge: &str) -> Result<()> {
        let firewalld = self.firewalld(&mut self.socket.lock())?;
        firewalld.map_or(Ok(()), |mut firewalld| firewalld.add(bridge))
    }

    /// Takes bridges that are deleted out of firewalld's zone, so that no other interface inherits their trust by its name.
    pub fn remove_bridges(&self, bridges: &[String]) -> Result<()> {
        let mut socket = self.socket.lock();
        let Some(mut firewalld) = self.firewalld(&mut socket)? else {
            return Ok(());
        };
        bridges.iter().try_for_each(|bridge| firewalld.remove(bridge))
    }

    /// Returns a chain that still drops forwarded traffic. `own` is the name of our table.
    pub fn dropping_chain(&self, own: &str) -> Result<Option<String>> {
        let opened = self.opened.lock().clone();
        crate::forwarding::foreign_drop(own, &opened)
    }

    /// Returns the chains that keep all visitors from a port of [`HostFirewall::set_ports`].
    pub fn closed_ports(&self) -> Result<Vec<ClosedPorts>> {
        // The lock is held during calls to firewalld, which may hang.
        let ports = self
            .ports
            .try_lock_for(Duration::from_secs(1))
            .and_then(|ports| ports.clone());
        ports.map_or(Ok(Vec::new()), |ports| closed::find(&ports))
    }

    fn open_ports(&self, socket: &mut Socket) -> Result<()> {
        let mut wanted = self.ports.lock();
        let Some(ports) = &*wanted else { return Ok(()) };
        for (family, enabled) in [FAMILY_IP, FAMILY_IP6].into_iter().zip(self.enabled) {
            if enabled {
                input::open_ports(socket, family, ports)?;
            }
        }
        if let Some(mut firewalld) = self.firewalld(socket)? {
            firewalld.open_ports(ports)?;
        }
        wanted.take_if(|ports| ports.is_empty());
        Ok(())
    }

    fn firewalld(&self, socket: &mut Socket) -> Result<Option<Firewalld>> {
        let active = self.enabled[0] && firewalld::CHAIN.get(socket)?.is_some();
        active.then(Firewalld::connect).transpose()
    }
}
