//! What a packet or its connection is.

use ipnet::IpNet;
use shoal_node_core_network::netplan::Protocol;

use super::*;

const PROTOCOL_ICMP: u8 = 1;
const PROTOCOL_ICMP6: u8 = 58;
pub(super) const IP_SOURCE: u32 = 12;
pub(super) const IP_TARGET: u32 = 16;
pub(super) const IP6_SOURCE: u32 = 8;
pub(super) const IP6_TARGET: u32 = 24;
const CT_STATE: u32 = 0;
const CT_DIRECTION: u32 = 1;
const CT_STATUS: u32 = 2;
const STATE_ESTABLISHED: u32 = 2;
const STATE_RELATED: u32 = 4;
const STATUS_DNAT: u32 = 0x20;
const INTERFACE_BYTES: usize = 16;
const ADDRESS_TYPE: u32 = 3;
const LOCAL: u32 = libc::RTN_LOCAL as u32;

/// What a connection's direction is: that of its first packet, or the other.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Direction {
    Original = 0,
    Reply = 1,
}

impl Expressions {
    pub fn arrives_by(self, name: &str) -> Self {
        self.meta(META_IIFNAME, REGISTER).compare(EQUAL, &interface(name))
    }

    pub fn leaves_by(self, name: &str) -> Self {
        self.meta(META_OIFNAME, REGISTER).compare(EQUAL, &interface(name))
    }

    pub fn leaves_not_by(self, name: &str) -> Self {
        self.meta(META_OIFNAME, REGISTER)
            .compare(NOT_EQUAL, &interface(name))
    }

    pub fn arrives_not_by(self, name: &str) -> Self {
        self.meta(META_IIFNAME, REGISTER)
            .compare(NOT_EQUAL, &interface(name))
    }

    pub fn arrives_by_group(self, group: u32) -> Self {
        self.meta(META_IIFGROUP, REGISTER)
            .compare(EQUAL, &group.to_ne_bytes())
    }

    pub fn arrives_not_by_group(self, group: u32) -> Self {
        self.meta(META_IIFGROUP, REGISTER)
            .compare(NOT_EQUAL, &group.to_ne_bytes())
    }

    /// The route to the packet's source does not use the interface by which it arrived.
    pub fn reverse_path_differs(self) -> Self {
        const INTERFACE: u32 = 1;
        const OF_SOURCE_BY_INPUT: u32 = 1 | 8;
        self.add("fib", |data| {
            data.put_u32_be(1, REGISTER)
                .put_u32_be(2, INTERFACE)
                .put_u32_be(3, OF_SOURCE_BY_INPUT);
        })
        .compare(EQUAL, &[0; 4])
    }

    pub fn leaves_by_group(self, group: u32) -> Self {
        self.meta(META_OIFGROUP, REGISTER)
            .compare(EQUAL, &group.to_ne_bytes())
    }

    /// By one bridge, or from one to another.
    pub fn between_bridges(self) -> Self {
        let bridge = interface("bridge");
        self.meta(META_IIFKIND, REGISTER)
            .compare(EQUAL, &bridge)
            .meta(META_OIFKIND, REGISTER)
            .compare(EQUAL, &bridge)
    }

    pub fn family(self, v6: bool) -> Self {
        self.meta(META_NFPROTO, REGISTER).compare(EQUAL, &[nfproto(v6)])
    }

    pub fn source_in(self, net: IpNet) -> Self {
        self.address_in(IP_SOURCE, IP6_SOURCE, net)
    }

    pub fn target_in(self, net: IpNet) -> Self {
        self.address_in(IP_TARGET, IP6_TARGET, net)
    }

    /// The packet's target address is in the set of this name.
    pub fn target_in_set(self, set: &str, v6: bool) -> Self {
        self.family(v6).target(v6).add("lookup", |data| {
            data.put_text(1, set).put_u32_be(2, PART_0);
        })
    }

    /// The packet's IPv4 source is not in the set of this name.
    pub fn source_not_in_set(self, set: &str) -> Self {
        const INVERT: u32 = 1;
        self.family(false)
            .payload(BASE_NETWORK, IP_SOURCE, 4, PART_0)
            .add("lookup", |data| {
                data.put_text(1, set).put_u32_be(2, PART_0).put_u32_be(5, INVERT);
            })
    }

    /// The packet's protocol and target port are in the set of this name.
    pub fn port_in_set(self, set: &str, v6: bool) -> Self {
        self.family(v6)
            .meta(META_L4PROTO, PART_0)
            .payload(BASE_TRANSPORT, TRANSPORT_TARGET_PORT, 2, PART_1)
            .add("lookup", |data| {
                data.put_text(1, set).put_u32_be(2, PART_0);
            })
    }

    pub fn target_is_not_loopback6(self) -> Self {
        self.payload(BASE_NETWORK, IP6_TARGET, 16, REGISTER)
            .compare(NOT_EQUAL, &std::net::Ipv6Addr::LOCALHOST.octets())
    }

    pub fn target_is_loopback6(self) -> Self {
        self.family(true)
            .payload(BASE_NETWORK, IP6_TARGET, 16, REGISTER)
            .compare(EQUAL, &std::net::Ipv6Addr::LOCALHOST.octets())
    }

    /// fe80::/10, from which the kernel forwards nothing.
    pub fn source_link_local(self) -> Self {
        let first = std::net::Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0);
        self.source_in(IpNet::new_assert(first.into(), 10))
    }

    /// 127.0.0.0/8
    pub fn source_loopback(self) -> Self {
        self.family(false)
            .payload(BASE_NETWORK, IP_SOURCE, 1, REGISTER)
            .compare(EQUAL, &[127])
    }

    /// Pings and what the protocol itself has to say.
    pub fn control(self, v6: bool) -> Self {
        self.protocol(if v6 { PROTOCOL_ICMP6 } else { PROTOCOL_ICMP })
    }

    /// A message of this type of the family's control protocol.
    pub fn control_message(self, v6: bool, kind: u8) -> Self {
        self.control(v6)
            .payload(BASE_TRANSPORT, 0, 1, REGISTER)
            .compare(EQUAL, &[kind])
    }

    pub fn target_port(self, protocol: Protocol, port: u16) -> Self {
        self.protocol(protocol.number())
            .payload(BASE_TRANSPORT, TRANSPORT_TARGET_PORT, 2, REGISTER)
            .compare(EQUAL, &port.to_be_bytes())
    }

    /// The identifier in a VXLAN header is in the set of this name.
    pub fn vxlan_in_set(self, set: &str) -> Self {
        const IDENTIFIER: u32 = 8 + 4;
        self.payload(BASE_TRANSPORT, IDENTIFIER, 3, PART_0)
            .add("lookup", |data| {
                data.put_text(1, set).put_u32_be(2, PART_0);
            })
    }

    /// A VXLAN packet of this network carries a packet from this address.
    pub fn vxlan_from(self, vni: u32, source: std::net::IpAddr) -> Self {
        const IDENTIFIER: u32 = 8 + 4;
        const ETHER_TYPE: u32 = 8 + 8 + 12;
        let (ether_type, offset, length) = match source.is_ipv6() {
            true => (0x86dd_u16, IP6_SOURCE, 16),
            false => (0x0800, IP_SOURCE, 4),
        };
        self.payload(BASE_TRANSPORT, IDENTIFIER, 3, REGISTER)
            .compare(EQUAL, &vni.to_be_bytes()[1..])
            .payload(BASE_TRANSPORT, ETHER_TYPE, 2, REGISTER)
            .compare(EQUAL, &ether_type.to_be_bytes())
            .payload(BASE_TRANSPORT, ETHER_TYPE + 2 + offset, length, REGISTER)
            .compare(EQUAL, &octets(source))
    }

    pub fn sender_is_not(self, mac: [u8; 6]) -> Self {
        self.payload(BASE_LINK, 6, 6, REGISTER).compare(NOT_EQUAL, &mac)
    }

    pub fn receiver_is_not(self, mac: [u8; 6]) -> Self {
        self.payload(BASE_LINK, 0, 6, REGISTER).compare(NOT_EQUAL, &mac)
    }

    /// An IPv6 neighbour solicitation, in a table of the family `netdev`.
    pub fn solicits_neighbour(self) -> Self {
        const SOLICITATION: u8 = 135;
        self.payload(BASE_LINK, 12, 2, REGISTER)
            .compare(EQUAL, &(libc::ETH_P_IPV6 as u16).to_be_bytes())
            .protocol(libc::IPPROTO_ICMPV6 as u8)
            .payload(BASE_TRANSPORT, 0, 1, REGISTER)
            .compare(EQUAL, &[SOLICITATION])
    }

    pub fn arp_from(self, address: std::net::Ipv4Addr) -> Self {
        const ARP: u16 = 0x0806;
        const SENDER_ADDRESS: u32 = 14;
        self.payload(BASE_LINK, 12, 2, REGISTER)
            .compare(EQUAL, &ARP.to_be_bytes())
            .payload(BASE_NETWORK, SENDER_ADDRESS, 4, REGISTER)
            .compare(EQUAL, &address.octets())
    }

    pub fn protocol(self, number: u8) -> Self {
        self.meta(META_L4PROTO, REGISTER).compare(EQUAL, &[number])
    }

    /// The host's routes lead to the packet's target over this interface. They lead to the host's own addresses over none.
    pub fn target_routed_over(self, name: &str) -> Self {
        const INTERFACE_NAME: u32 = 2;
        self.fib_of_target(INTERFACE_NAME)
            .compare(EQUAL, &interface(name))
    }

    /// The packet's source, and whom it is sent to next on its way, are together in the set of this name.
    pub fn source_and_next_in_set(self, set: &str) -> Self {
        const NEXT_HOP: u32 = 1;
        self.family(false)
            .payload(BASE_NETWORK, IP_SOURCE, 4, PART_0)
            .add("rt", |data| {
                data.put_u32_be(1, PART_1).put_u32_be(2, NEXT_HOP);
            })
            .add("lookup", |data| {
                data.put_text(1, set).put_u32_be(2, PART_0);
            })
    }

    /// The packet's source is an address of the host.
    pub fn source_local(self) -> Self {
        const OF_SOURCE: u32 = 1;
        self.fib(ADDRESS_TYPE, OF_SOURCE)
            .compare(EQUAL, &LOCAL.to_ne_bytes())
    }

    /// The packet is for the host itself.
    pub fn target_local(self) -> Self {
        self.target_kind(EQUAL)
    }

    /// It is not.
    pub fn target_elsewhere(self) -> Self {
        self.target_kind(NOT_EQUAL)
    }

    fn target_kind(self, operator: u32) -> Self {
        self.fib_of_target(ADDRESS_TYPE)
            .compare(operator, &LOCAL.to_ne_bytes())
    }

    fn fib_of_target(self, what: u32) -> Self {
        const OF_TARGET: u32 = 2;
        self.fib(what, OF_TARGET)
    }

    fn fib(self, what: u32, of: u32) -> Self {
        self.add("fib", |data| {
            data.put_u32_be(1, REGISTER).put_u32_be(2, what).put_u32_be(3, of);
        })
    }

    pub fn direction(self, direction: Direction) -> Self {
        self.ct(CT_DIRECTION).compare(EQUAL, &[direction as u8])
    }

    pub fn connection_marked(self, mark: u32) -> Self {
        self.ct(CT_MARK).compare(EQUAL, &mark.to_ne_bytes())
    }

    /// Compares the two most significant bytes of the connection's mark.
    pub fn connection_mark_begins(self, [first, second]: [u8; 2]) -> Self {
        self.ct(CT_MARK)
            .mask(&0xffff_0000_u32.to_ne_bytes())
            .compare(EQUAL, &u32::from_be_bytes([first, second, 0, 0]).to_ne_bytes())
    }

    /// Reads only the frame's bytes, because a packet socket chooses its metadata. The prefix must be of whole bytes.
    pub fn frame_target_in(self, net: IpNet) -> Self {
        const ETHER_TYPE: u32 = 12;
        const ETHER_HEADER_BYTES: u32 = 14;
        let (kind, offset) = match net {
            IpNet::V4(_) => (libc::ETH_P_IP, IP_TARGET),
            IpNet::V6(_) => (libc::ETH_P_IPV6, IP6_TARGET),
        };
        let length = net.prefix_len() / 8;
        self.payload(BASE_LINK, ETHER_TYPE, 2, REGISTER)
            .compare(EQUAL, &(kind as u16).to_be_bytes())
            .payload(BASE_LINK, ETHER_HEADER_BYTES + offset, length.into(), REGISTER)
            .compare(EQUAL, &octets(net.addr())[..length.into()])
    }

    /// TCP's SYN, or the SYN-ACK that accepts it.
    pub fn handshake(self, is_reply: bool) -> Self {
        const ACK: u8 = 0x10;
        self.protocol(libc::IPPROTO_TCP as u8)
            .payload(BASE_TRANSPORT, TCP_FLAGS, 1, REGISTER)
            .mask(&[SYN | ACK])
            .compare(EQUAL, &[if is_reply { SYN | ACK } else { SYN }])
    }

    pub fn established(self) -> Self {
        self.conntrack_bits(CT_STATE, STATE_ESTABLISHED | STATE_RELATED, NOT_EQUAL)
    }

    /// The connection came in over a published port.
    pub fn redirected(self) -> Self {
        self.conntrack_bits(CT_STATUS, STATUS_DNAT, NOT_EQUAL)
    }

    /// The connection was not sent on from somewhere else.
    pub fn not_redirected(self) -> Self {
        self.conntrack_bits(CT_STATUS, STATUS_DNAT, EQUAL)
    }

    fn address_in(self, offset: u32, offset6: u32, net: IpNet) -> Self {
        let v6 = net.addr().is_ipv6();
        let this = if v6 {
            self.family(v6).payload(BASE_NETWORK, offset6, 16, REGISTER)
        } else {
            self.family(v6).payload(BASE_NETWORK, offset, 4, REGISTER)
        };
        let this = if net.prefix_len() < net.max_prefix_len() {
            this.mask(&octets(net.netmask()))
        } else {
            this
        };
        this.compare(EQUAL, &octets(net.network()))
    }

    /// Some of these bits (`NOT_EQUAL`), or none of them (`EQUAL`).
    fn conntrack_bits(self, key: u32, bits: u32, operator: u32) -> Self {
        self.ct(key).mask(&bits.to_ne_bytes()).compare(operator, &[0; 4])
    }
}

fn interface(name: &str) -> [u8; INTERFACE_BYTES] {
    let mut bytes = [0; INTERFACE_BYTES];
    for (to, from) in bytes.iter_mut().zip(name.bytes().take(INTERFACE_BYTES - 1)) {
        *to = from;
    }
    bytes
}
