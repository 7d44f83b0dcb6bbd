//! The way to the resolver inside of a container: what is sent to 127.0.0.11, port 53, goes to the ports that the resolver
//! really has. It cannot have 53 itself, for a container that serves names on all its addresses could not start.

use std::net::{Ipv4Addr, SocketAddrV4};

use shoal_node_core_network::netplan::Protocol;

use super::message::{self, APPEND, ChainName, FAMILY_IP, Kind};
use super::ruleset::{Chain, HOOK_OUTPUT, HOOK_POSTROUTING, Rule};
use crate::error::Result;
use crate::expression::{Expressions, Side};
use crate::netlink::{Request, Socket};

const TABLE: &str = "shoal-resolver";
const PORT: u16 = 53;
const CHAIN: Chain = Chain {
    name: "out",
    kind: "nat",
    hook: HOOK_OUTPUT,
    priority: -100,
};

/// `socket` is of the container's namespace. What an earlier daemon made is replaced.
pub(crate) fn lead_to_resolver(socket: &mut Socket, address: Ipv4Addr, udp: u16, tcp: u16) -> Result<()> {
    let mut request = Request::new();
    message::begin_batch(&mut request);
    message::add_table(&mut request, TABLE);
    message::delete_table(&mut request, TABLE);
    message::add_table(&mut request, TABLE);
    message::add_chain(&mut request, TABLE, &CHAIN);
    let net = ipnet::IpNet::from(std::net::IpAddr::from(address));
    for (protocol, port) in [(Protocol::Udp, udp), (Protocol::Tcp, tcp)] {
        let expressions = Expressions::new()
            .target_in(net)
            .target_port(protocol, PORT)
            .redirect_to(address.into(), port);
        let rule = Rule {
            chain: CHAIN.name,
            comment: format!("names over {protocol}"),
            expressions: expressions.finish(),
        };
        message::add_rule(&mut request, TABLE, &rule);
    }
    message::end_batch(&mut request);
    socket.transact(&mut request, |_| "redirect DNS queries to the resolver".into())
}

/// Repeats the redirection in the `nat` table of iptables, under Docker's chain names. The start scripts of kind, k3d and k0s
/// rewrite these rules with `iptables-save` and `iptables-restore`, so existing ones belong to the container and stay.
pub(crate) fn add_docker_resolver_rules(
    socket: &mut Socket,
    address: Ipv4Addr,
    udp: u16,
    tcp: u16,
) -> Result<()> {
    const NAT: &str = "nat";
    const CREATE: u16 = libc::NLM_F_CREATE as u16;
    let chain = |chain| ChainName {
        family: FAMILY_IP,
        table: NAT,
        chain,
    };
    let (output, postrouting) = (chain("DOCKER_OUTPUT"), chain("DOCKER_POSTROUTING"));
    if output.get(socket)?.is_some() {
        return Ok(());
    }
    let mut request = Request::new();
    message::begin_batch(&mut request);
    request.begin(Kind::NewTable.number(), CREATE, &message::chain_head(FAMILY_IP));
    request.put_text(message::TABLE_NAME, NAT);
    let matching = |side| Expressions::new().iptables_address(side, address);
    for (name, hook, priority, target) in [
        ("OUTPUT", HOOK_OUTPUT, -100, output),
        ("POSTROUTING", HOOK_POSTROUTING, 100, postrouting),
    ] {
        let builtin = Chain {
            name,
            kind: NAT,
            hook,
            priority,
        };
        message::add_chain_of(FAMILY_IP, &mut request, NAT, &builtin);
        request.begin(Kind::NewChain.number(), CREATE, &message::chain_head(FAMILY_IP));
        request
            .put_text(message::CHAIN_TABLE, NAT)
            .put_text(message::CHAIN_NAME, target.chain);
        let jump = matching(Side::Destination).count().jump(target.chain);
        chain(name).add_rule(&mut request, APPEND, &jump.finish());
    }
    for (protocol, port) in [(Protocol::Tcp, tcp), (Protocol::Udp, udp)] {
        let query = matching(Side::Destination).iptables_port(protocol, Side::Destination, PORT);
        let reply = matching(Side::Source).iptables_port(protocol, Side::Source, port);
        for (chain, rule) in [
            (
                output,
                query.count().iptables_dnat(SocketAddrV4::new(address, port)),
            ),
            (postrouting, reply.count().iptables_snat_port(PORT)),
        ] {
            chain.add_rule(&mut request, APPEND, &rule.finish());
            message::set_rule_protocol(&mut request, protocol.number());
        }
    }
    message::end_batch(&mut request);
    socket.transact(&mut request, |_| "add the resolver's iptables rules".into())
}
