//! The VXLAN port of a rootless node. The kernel's socket is in the engine's namespace, so the host's port is relayed to it.

use std::net::Ipv4Addr;

use shoal_node_core_network::netplan::{Protocol, any_address};

use crate::error::Result;
use crate::netlink::Request;
use crate::ports::{HostPort, PortGuard, Ports};
use crate::rootless::{Owner, close_unclaimed, relay};

const VXLAN_PORT_RANGE: u16 = 10;
/// Above the kernel's default range of ephemeral ports.
const SOURCE_PORTS: [u16; 2] = [64_768, 64_784];

#[derive(Debug, Default)]
pub(super) struct DataPath(Option<PortGuard>);

impl DataPath {
    pub fn converge(&mut self, port: Option<u16>) -> Result<()> {
        self.0.take_if(|held| Some(held.port()) != port);
        if let Some(port) = port.filter(|_| self.0.is_none() && relay().is_some()) {
            let wanted = HostPort {
                ips: vec![any_address(false)],
                first: port,
                last: port,
                protocol: Protocol::Udp,
            };
            for mut guard in Ports::of(Owner::DataPath).reserve(&wanted)? {
                guard.lead_to(Some((Ipv4Addr::LOCALHOST, port).into()))?;
                self.0 = Some(guard);
            }
        }
        close_unclaimed(Owner::DataPath);
        Ok(())
    }
}

/// pasta binds each source port on the host, and VXLAN would use all ephemeral ports.
pub(super) fn limit_source_ports(vxlan: &mut Request) {
    if relay().is_some() {
        vxlan.put(
            VXLAN_PORT_RANGE,
            SOURCE_PORTS.map(u16::to_be_bytes).as_flattened(),
        );
    }
}
