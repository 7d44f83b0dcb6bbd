//! Expressions encoded as `iptables-nft` encodes them. It refuses to list or change a table with a rule that it cannot decode, and
//! it decodes each extension in the revision that it would write itself.

use std::net::{Ipv4Addr, SocketAddrV4};

use shoal_node_core_network::netplan::Protocol;

use super::*;

pub(crate) const GROUP_MATCH: &str = "devgroup";
pub(crate) const COMMENT_MATCH: &str = "comment";
/// Flags of a NAT range.
const MAP_ADDRESS: u32 = 1;
const MAP_PORT: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Source,
    Destination,
}

/// Encodes `struct xt_devgroup_info`.
pub(crate) fn group_match(side: Side, group: u32) -> Vec<u8> {
    let fields = match side {
        Side::Source => [1, group, u32::MAX, 0, 0],
        Side::Destination => [4, 0, 0, group, u32::MAX],
    };
    fields.into_iter().flat_map(u32::to_ne_bytes).collect()
}

impl Expressions {
    /// `-m devgroup --src-group` or `--dst-group`
    pub fn iptables_group(self, side: Side, group: u32) -> Self {
        self.extension("match", GROUP_MATCH, 0, group_match(side, group))
    }

    /// `-s` or `-d`
    pub fn iptables_address(self, side: Side, address: Ipv4Addr) -> Self {
        let offset = if side == Side::Source { 12 } else { 16 };
        self.payload(BASE_NETWORK, offset, 4, REGISTER)
            .compare(EQUAL, &address.octets())
    }

    /// `-p PROTOCOL --sport` or `--dport`, for TCP and UDP. The rule has to name the protocol too.
    pub fn iptables_port(self, protocol: Protocol, side: Side, port: u16) -> Self {
        const IP_PROTOCOL: u32 = 9;
        self.payload(BASE_NETWORK, IP_PROTOCOL, 1, REGISTER)
            .compare(EQUAL, &[protocol.number()])
            .port_match(protocol, side, port)
    }

    /// `-p tcp --dport`, in either family.
    pub fn iptables_tcp_port(self, port: u16) -> Self {
        self.protocol(Protocol::Tcp.number())
            .port_match(Protocol::Tcp, Side::Destination, port)
    }

    /// `-m comment --comment`
    pub fn iptables_comment(self, text: &str) -> Self {
        let mut info = text.as_bytes().to_vec();
        info.resize(256, 0);
        self.extension("match", COMMENT_MATCH, 0, info)
    }

    fn port_match(self, protocol: Protocol, side: Side, port: u16) -> Self {
        // `struct xt_tcp` and `struct xt_udp`: two port ranges, then flags.
        let fields = match side {
            Side::Source => [port, port, 0, u16::MAX, 0],
            Side::Destination => [0, u16::MAX, port, port, 0],
        };
        let info = fields.into_iter().flat_map(u16::to_ne_bytes).collect();
        self.extension("match", &protocol.to_string(), 0, info)
    }

    /// `-j DNAT --to-destination ADDRESS:PORT`
    pub fn iptables_dnat(self, to: SocketAddrV4) -> Self {
        // `struct nf_nat_range2`: flags, first and last address, first and last port, base port.
        let address = [&to.ip().octets()[..], &[0; 12]].concat();
        let (flags, port) = ((MAP_ADDRESS | MAP_PORT).to_ne_bytes(), to.port().to_be_bytes());
        let info = [&flags[..], &address, &address, &port, &port, &[0; 2]].concat();
        self.extension("target", "DNAT", 2, info)
    }

    /// `-j SNAT --to-source :PORT`
    pub fn iptables_snat_port(self, port: u16) -> Self {
        // `struct nf_nat_ipv4_multi_range_compat`: number of ranges, flags, first and last address, first and last port.
        let port = port.to_be_bytes();
        let info = [
            &1u32.to_ne_bytes()[..],
            &MAP_PORT.to_ne_bytes(),
            &[0; 8],
            &port,
            &port,
        ]
        .concat();
        self.extension("target", "SNAT", 0, info)
    }

    fn extension(self, kind: &str, name: &str, revision: u32, mut info: Vec<u8>) -> Self {
        info.resize(info.len().next_multiple_of(align_of::<u64>()), 0);
        self.add(kind, |data| {
            data.put_text(1, name).put_u32_be(2, revision).put(3, &info);
        })
    }
}
