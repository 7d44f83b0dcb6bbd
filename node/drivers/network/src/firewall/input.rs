//! Opens TCP ports of the host itself in iptables. The rules go directly before the default, so a `ufw deny` keeps its effect.
//!
//! ```text
//!   -A INPUT -p tcp --dport 80 -m comment --comment shoal-ingress-80 -j ACCEPT
//! ```

use super::iptables::{TABLE, starts_default_of_ufw};
use crate::error::Result;
use crate::expression::{self, COMMENT_MATCH, Expressions, Verdict};
use crate::forwarding::{drops_all, drops_by_policy};
use crate::netlink::{Message, Request, Socket};
use crate::nft::{APPEND, ChainName, begin_batch, end_batch, rule_handle, set_rule_protocol};
use shoal_node_core_network::netplan::Protocol;

const COMMENT: &str = "shoal-ingress-";
/// Without ufw, this chain is the administrator's consent: hand-written rules may close the ports on purpose.
const CLUSTER_CHAIN: &str = "shoal-cluster";

/// Leaves our rules for exactly these ports.
pub(super) fn open_ports(socket: &mut Socket, family: u8, ports: &[u16]) -> Result<()> {
    let chain = ChainName {
        family,
        table: TABLE,
        chain: "INPUT",
    };
    let rules = chain.rules(socket)?;
    let consent = ChainName {
        chain: CLUSTER_CHAIN,
        ..chain
    }
    .get(socket)?
    .is_some();
    let default = rules
        .iter()
        .find(|rule| starts_default_of_ufw(rule) || (consent && drops_all(rule)))
        .and_then(rule_handle);
    let closed =
        default.is_some() || (consent && chain.get(socket)?.is_some_and(|chain| drops_by_policy(&chain)));
    let wanted = if closed { ports } else { &[] };
    if rules.iter().filter_map(own_port).eq(wanted.iter().copied()) {
        return Ok(());
    }
    let mut request = Request::new();
    begin_batch(&mut request);
    for handle in rules
        .iter()
        .filter(|rule| own_port(rule).is_some())
        .filter_map(rule_handle)
    {
        chain.delete_rule(&mut request, handle);
    }
    for &port in wanted {
        let rule = Expressions::new()
            .iptables_tcp_port(port)
            .iptables_comment(&format!("{COMMENT}{port}"));
        let rule = rule.count().verdict(Verdict::Accept).finish();
        match default {
            Some(handle) => chain.insert_rule_before(&mut request, handle, &rule),
            None => chain.add_rule(&mut request, APPEND, &rule),
        }
        set_rule_protocol(&mut request, Protocol::Tcp.number());
    }
    end_batch(&mut request);
    socket.transact(&mut request, |_| {
        format!("change the ingress's ports in chain {chain}")
    })?;
    Ok(())
}

fn own_port(rule: &Message) -> Option<u16> {
    let (_, comment) = expression::of_rule(rule)
        .find(|(name, data)| *name == "match" && data.text(1) == Some(COMMENT_MATCH))?;
    let text = std::str::from_utf8(comment.get(3)?).ok()?;
    text.trim_end_matches('\0').strip_prefix(COMMENT)?.parse().ok()
}
