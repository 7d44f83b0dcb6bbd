//! What is done with a packet.

use std::net::IpAddr;

use super::matches::{IP_SOURCE, IP_TARGET, IP6_SOURCE, IP6_TARGET};
use super::*;

const DATA_VERDICT: u16 = 2;
const VERDICT_CODE: u16 = 1;
const SOURCE_REGISTER: u16 = 5;
const CT_ZONE: u32 = 17;
const ARPHRD_ETHER: u16 = 1;
const SOURCE_NAT: u32 = 0;
const TARGET_NAT: u32 = 1;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Verdict {
    Drop = 0,
    Accept = 1,
}

impl Expressions {
    pub fn verdict(self, verdict: Verdict) -> Self {
        const REGISTER_VERDICT: u32 = 0;
        self.add("immediate", |data| {
            data.put_u32_be(1, REGISTER_VERDICT).nest(2, |value| {
                value.nest(DATA_VERDICT, |code| {
                    code.put_u32_be(VERDICT_CODE, verdict as u32);
                });
            });
        })
    }

    pub fn jump(self, chain: &str) -> Self {
        const REGISTER_VERDICT: u32 = 0;
        const JUMP: i32 = -3;
        const VERDICT_CHAIN: u16 = 2;
        self.add("immediate", |data| {
            data.put_u32_be(1, REGISTER_VERDICT).nest(2, |value| {
                value.nest(DATA_VERDICT, |code| {
                    code.put_u32_be(VERDICT_CODE, JUMP as u32)
                        .put_text(VERDICT_CHAIN, chain);
                });
            });
        })
    }

    pub fn count(self) -> Self {
        self.add("counter", |_| {})
    }

    /// A TCP reset, or "port unreachable" for what is not TCP.
    pub fn refuse(self, tcp: bool) -> Self {
        /// In the words of either family.
        const UNREACHABLE: u32 = 2;
        const RESET: u32 = 1;
        const NO_PORT: u8 = 1;
        self.add("reject", |data| {
            data.put_u32_be(1, if tcp { RESET } else { UNREACHABLE })
                .put_u8(2, NO_PORT);
        })
    }

    /// The frame leaves by the interface that `map` names for the MAC address that it is for, as it is.
    pub fn leave_by_target(self, map: &str) -> Self {
        self.payload(BASE_LINK, 0, 6, REGISTER)
            .lookup(map, REGISTER, REGISTER)
            .add("fwd", |data| {
                data.put_u32_be(1, REGISTER);
            })
    }

    /// Sets the frame's destination. It is compared first, because a write may copy the packet.
    pub fn readdress_frame(self, mac: [u8; 6]) -> Self {
        self.payload(BASE_LINK, 0, 6, REGISTER)
            .compare(NOT_EQUAL, &mac)
            .load(REGISTER, &mac)
            .add("payload", |data| {
                data.put_u32_be(SOURCE_REGISTER, REGISTER)
                    .put_u32_be(2, BASE_LINK)
                    .put_u32_be(3, 0)
                    .put_u32_be(4, 6);
            })
    }

    /// Changes this packet alone: unlike NAT, it leaves the connection as it is.
    pub fn set_source(self, address: IpAddr) -> Self {
        self.load(REGISTER, &octets(address))
            .write_address(IP_SOURCE, IP6_SOURCE, address.is_ipv6())
    }

    /// Like [`Self::set_source`].
    pub fn set_target(self, address: IpAddr) -> Self {
        self.load(REGISTER, &octets(address))
            .write_address(IP_TARGET, IP6_TARGET, address.is_ipv6())
    }

    /// Sets a request's source to the client of its connection.
    pub fn restore_source(self, v6: bool) -> Self {
        self.client(v6).write_address(IP_SOURCE, IP6_SOURCE, v6)
    }

    /// Sets a reply's target to the client of its connection.
    pub fn restore_target(self, v6: bool) -> Self {
        self.client(v6).write_address(IP_TARGET, IP6_TARGET, v6)
    }

    fn client(self, v6: bool) -> Self {
        const CT_SOURCE: u32 = 19;
        const CT_SOURCE6: u32 = 21;
        self.add("ct", |data| {
            data.put_u32_be(1, REGISTER)
                .put_u32_be(2, if v6 { CT_SOURCE6 } else { CT_SOURCE })
                .put_u8(3, Direction::Original as u8);
        })
    }

    /// Writes the register into the IP header, and updates the checksums.
    fn write_address(self, offset: u32, offset6: u32, v6: bool) -> Self {
        const INTERNET_CHECKSUM: u32 = 1;
        const IP_CHECKSUM: u32 = 10;
        const IN_PSEUDO_HEADER: u32 = 1;
        let (offset, length, checksum, checksum_offset) = match v6 {
            true => (offset6, 16, 0, 0),
            false => (offset, 4, INTERNET_CHECKSUM, IP_CHECKSUM),
        };
        self.add("payload", |data| {
            data.put_u32_be(SOURCE_REGISTER, REGISTER)
                .put_u32_be(2, BASE_NETWORK)
                .put_u32_be(3, offset)
                .put_u32_be(4, length)
                .put_u32_be(6, checksum)
                .put_u32_be(7, checksum_offset)
                .put_u32_be(8, IN_PSEUDO_HEADER);
        })
    }

    /// Adds the IPv4 source to a dynamic set, or restarts its timeout.
    pub fn record_source(self, set: &str, with_port: bool) -> Self {
        let address = self.payload(BASE_NETWORK, IP_SOURCE, 4, PART_0);
        let key = match with_port {
            true => address.payload(BASE_TRANSPORT, 0, 2, PART_1),
            false => address,
        };
        key.record(set, true)
    }

    /// Adds the IPv4 target and its port to a dynamic set.
    pub fn record_target(self, set: &str, restart_timeout: bool) -> Self {
        self.target(false)
            .payload(BASE_TRANSPORT, TRANSPORT_TARGET_PORT, 2, PART_1)
            .record(set, restart_timeout)
    }

    fn record(self, set: &str, restart_timeout: bool) -> Self {
        self.add("dynset", |data| {
            data.put_text(1, set)
                .put_u32_be(3, restart_timeout.into())
                .put_u32_be(4, PART_0);
        })
    }

    /// Lowers the segment size in a TCP SYN to what the routes of both directions carry. The kernel never raises it.
    pub fn clamp_segment_size(self) -> Self {
        const ROUTE_MSS: u32 = 3;
        const HOST_TO_NETWORK: u32 = 1;
        const TCP_OPTION: u32 = 1;
        const MSS: u8 = 2;
        self.protocol(libc::IPPROTO_TCP as u8)
            .payload(BASE_TRANSPORT, TCP_FLAGS, 1, REGISTER)
            .mask(&[SYN])
            .compare(NOT_EQUAL, &[0])
            .add("rt", |data| {
                data.put_u32_be(1, REGISTER).put_u32_be(2, ROUTE_MSS);
            })
            .add("byteorder", |data| {
                data.put_u32_be(1, REGISTER)
                    .put_u32_be(2, REGISTER)
                    .put_u32_be(3, HOST_TO_NETWORK)
                    .put_u32_be(4, 2)
                    .put_u32_be(5, 2);
            })
            .add("exthdr", |data| {
                data.put_u8(2, MSS)
                    .put_u32_be(3, 2)
                    .put_u32_be(4, 2)
                    .put_u32_be(6, TCP_OPTION)
                    .put_u32_be(7, REGISTER);
            })
    }

    pub fn masquerade(self) -> Self {
        self.add("masq", |_| {})
    }

    /// Leaves with this source address.
    pub fn leave_as(self, address: IpAddr) -> Self {
        self.load(PART_0, &octets(address)).add("nat", |data| {
            data.put_u32_be(1, SOURCE_NAT)
                .put_u32_be(2, u32::from(nfproto(address.is_ipv6())))
                .put_u32_be(3, PART_0);
        })
    }

    /// Changes the destination address, and keeps the port.
    pub fn redirect_to_address(self, address: IpAddr) -> Self {
        self.load(PART_0, &octets(address))
            .redirect(address.is_ipv6(), false)
    }

    /// Goes to this port of this address instead.
    pub fn redirect_to(self, address: IpAddr, port: u16) -> Self {
        self.load(PART_0, &octets(address))
            .load(behind(address.is_ipv6()), &port.to_be_bytes())
            .redirect(address.is_ipv6(), true)
    }

    /// Looks the packet's target up in a map and sends it where that says. `with_address` keys by address, protocol and
    /// port, else by protocol and port.
    pub fn redirect_by(self, map: &str, with_address: bool, v6: bool) -> Self {
        let (this, at) = match with_address {
            true => (self.target(v6), behind(v6)),
            false => (self, PART_0),
        };
        this.meta(META_L4PROTO, at)
            .payload(BASE_TRANSPORT, TRANSPORT_TARGET_PORT, 2, at + 1)
            .lookup(map, PART_0, PART_0)
            .redirect(v6, true)
    }

    /// Where `map` leads from the packet's target address and a number drawn below `count`.
    pub fn balance_address(self, map: &str, count: u32, v6: bool) -> Self {
        self.family(v6)
            .target(v6)
            .draw(count, behind(v6))
            .lookup(map, PART_0, PART_0)
            .redirect(v6, false)
    }

    /// Where `map` leads from the packet's protocol and port and a number drawn below `count`.
    pub fn balance_port(self, map: &str, count: u32, v6: bool) -> Self {
        self.family(v6)
            .meta(META_L4PROTO, PART_0)
            .payload(BASE_TRANSPORT, TRANSPORT_TARGET_PORT, 2, PART_1)
            .draw(count, PART_1 + 1)
            .lookup(map, PART_0, PART_0)
            .redirect(v6, true)
    }

    /// Marks the connection with what `map` says of the MAC address that the packet came from.
    pub fn mark_connection_by_sender(self, map: &str) -> Self {
        self.meta(META_IIFTYPE, REGISTER)
            .compare(EQUAL, &ARPHRD_ETHER.to_ne_bytes())
            .payload(BASE_LINK, 6, 6, REGISTER)
            .lookup(map, REGISTER, REGISTER)
            .add("ct", |data| {
                data.put_u32_be(2, CT_MARK).put_u32_be(4, REGISTER);
            })
    }

    /// The packet's connection is one of those that `map` numbers for the MAC address that it came from: only their
    /// answers may not be confused with others'. Before connections are looked at.
    pub fn set_apart_by_sender(self, map: &str) -> Self {
        self.meta(META_IIFTYPE, REGISTER)
            .compare(EQUAL, &ARPHRD_ETHER.to_ne_bytes())
            .payload(BASE_LINK, 6, 6, REGISTER)
            .lookup(map, REGISTER, REGISTER)
            .add("ct", |data| {
                data.put_u32_be(2, CT_ZONE)
                    .put_u8(3, Direction::Original as u8)
                    .put_u32_be(4, REGISTER);
            })
    }

    /// Tracks the packet's connection in this conntrack zone.
    pub fn set_zone(self, zone: u16) -> Self {
        self.load(REGISTER, &zone.to_ne_bytes()).add("ct", |data| {
            data.put_u32_be(2, CT_ZONE).put_u32_be(4, REGISTER);
        })
    }

    /// Gives the connection a mark if the packet has the mark `packet`.
    pub fn mark_connection_if_marked(self, packet: u32, connection: u32) -> Self {
        self.meta(META_MARK, REGISTER)
            .compare(EQUAL, &packet.to_ne_bytes())
            .load(REGISTER, &connection.to_ne_bytes())
            .add("ct", |data| {
                data.put_u32_be(2, CT_MARK).put_u32_be(4, REGISTER);
            })
    }

    pub fn set_mark(self, mark: u32) -> Self {
        self.load(REGISTER, &mark.to_ne_bytes()).add("meta", |data| {
            data.put_u32_be(2, META_MARK).put_u32_be(3, REGISTER);
        })
    }

    /// Marks the packet as its connection is.
    pub fn mark_as_connection(self) -> Self {
        self.ct(CT_MARK).add("meta", |data| {
            data.put_u32_be(2, META_MARK).put_u32_be(3, REGISTER);
        })
    }

    /// The address lies in the first registers, the port, where there is one, behind it.
    fn redirect(self, v6: bool, with_port: bool) -> Self {
        self.add("nat", |data| {
            data.put_u32_be(1, TARGET_NAT)
                .put_u32_be(2, u32::from(nfproto(v6)))
                .put_u32_be(3, PART_0);
            if with_port {
                data.put_u32_be(5, behind(v6));
            }
        })
    }

    fn draw(self, below: u32, register: u32) -> Self {
        const RANDOM: u32 = 1;
        self.add("numgen", |data| {
            data.put_u32_be(1, register)
                .put_u32_be(2, below)
                .put_u32_be(3, RANDOM)
                .put_u32_be(4, 0);
        })
    }
}
