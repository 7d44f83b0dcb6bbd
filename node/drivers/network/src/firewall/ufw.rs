//! Opens TCP ports of the host itself under ufw. The rules go directly before its default, so a `ufw deny` keeps its effect.
//!
//! ```text
//!   -A INPUT -p tcp --dport 80 -m comment --comment shoal-ingress-80 -j ACCEPT
//! ```

use super::iptables::{TABLE, starts_default_of_ufw};
use crate::error::Result;
use crate::expression::{self, COMMENT_MATCH, Expressions, Verdict};
use crate::netlink::{Message, Request, Socket};
use crate::nft::{ChainName, begin_batch, end_batch, rule_handle, set_rule_protocol};
use shoal_node_core_network::netplan::Protocol;

const COMMENT: &str = "shoal-ingress-";

/// Leaves our rules for exactly these ports.
pub(super) fn open_ports(socket: &mut Socket, family: u8, ports: &[u16]) -> Result<()> {
    let chain = ChainName {
        family,
        table: TABLE,
        chain: "INPUT",
    };
    let rules = chain.rules(socket)?;
    let default = rules
        .iter()
        .find(|rule| starts_default_of_ufw(rule))
        .and_then(rule_handle);
    let wanted = default
        .iter()
        .flat_map(|default| ports.iter().map(|port| (*default, *port)));
    if rules
        .iter()
        .filter_map(own_port)
        .eq(wanted.clone().map(|(_, port)| port))
    {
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
    for (default, port) in wanted {
        let rule = Expressions::new()
            .iptables_tcp_port(port)
            .iptables_comment(&format!("{COMMENT}{port}"));
        chain.insert_rule_before(
            &mut request,
            default,
            &rule.count().verdict(Verdict::Accept).finish(),
        );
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
