//! Inside a container: leads visitors to a server that listens on another of the container's addresses than the one they arrive at.

use std::net::{Ipv4Addr, SocketAddrV4};

use shoal_node_core_network::netplan::Protocol;

use super::inside::answer_marked_over_ingress;
use super::ruleset::{BEFORE_DNAT, Chain, MANGLE, PREROUTING, Ruleset};
use super::table::Tables;
use crate::error::{Error, Result};
use crate::expression::Expressions;
use crate::netns::Netns;

const TABLE: &str = "shoal-detours";
/// Of connections that came over the ingress network. Their replies no longer have its address, which would choose their route.
const MARK: u32 = 0x5a5a;
/// A connection's socket, a reset and the check of a packet's source all follow the mark.
const SYSCTLS: [&str; 3] = ["tcp_fwmark_accept", "fwmark_reflect", "conf/all/src_valid_mark"];

pub struct Detour {
    /// The container's address at which visitors of a TCP port arrive.
    pub entrance: Ipv4Addr,
    pub is_ingress: bool,
    pub server: SocketAddrV4,
}

/// Replaces the container's detours. They last as long as its network namespace.
pub fn set_detours(netns: &Netns, detours: &[Detour]) -> Result<()> {
    let visitors = |detour: &Detour| {
        Expressions::new()
            .target_in(std::net::IpAddr::V4(detour.entrance).into())
            .target_port(Protocol::Tcp, detour.server.port())
    };
    let over_ingress = detours.iter().filter(|detour| detour.is_ingress);
    let marks = Vec::from_iter(over_ingress.map(|detour| visitors(detour).set_mark(MARK).finish()));
    let redirect = |detour: &Detour| {
        visitors(detour)
            .redirect_to_address((*detour.server.ip()).into())
            .finish()
    };
    let is_marked = !marks.is_empty();
    if is_marked {
        answer_marked_over_ingress(netns, MARK)?;
    }
    let rules = Ruleset {
        chains: vec![
            Chain::new("marks", "filter", (PREROUTING, MANGLE), marks),
            Chain::new(
                "detours",
                "nat",
                (PREROUTING, BEFORE_DNAT),
                detours.iter().map(redirect).collect(),
            ),
        ],
        ..Ruleset::default()
    };
    netns.visit(|| {
        for name in SYSCTLS.iter().filter(|_| is_marked) {
            let path = format!("/proc/sys/net/ipv4/{name}");
            std::fs::write(&path, "1").map_err(|e| Error::io(format!("write {path}"), e))?;
        }
        Tables::open(TABLE.to_owned())?
            .bring(Some(&rules), true, true)
            .map(drop)
    })
}
