//! Other people's chains that drop what the host forwards: containers reach nothing while such a chain is there, and an
//! `accept` in our table cannot help, for a packet must pass every chain.

use crate::error::Result;
use crate::expression;
use crate::netlink::{Attributes, Family, Message, Socket};
use crate::nft::{CHAIN_POLICY, ChainName, FAMILY_INET, FAMILY_IP, HEAD_BYTES, Kind, dump_request};

pub(crate) const LEGACY_CHAIN: &str = "ip filter FORWARD (iptables-legacy)";
const HOOK_FORWARD: u32 = 2;
const DROP: u32 = 0;

/// The first chain of another owner at the forward hook that drops by policy or whose last rule drops or rejects
/// whatever reaches it, as `ip filter FORWARD`. `own` is our table's name; the chains in `except` are known to let containers'
/// traffic pass. Rules before that drop may still accept our traffic, so this is a hint to show, not a verdict.
pub fn foreign_drop(own: &str, except: &[String]) -> Result<Option<String>> {
    let mut socket = Socket::open(Family::Netfilter)?;
    for family in [FAMILY_IP, FAMILY_INET] {
        let chains = socket.dump(
            |request| dump_request(request, Kind::GetChain, family),
            "read nftables chains",
        )?;
        for described in &chains {
            let attributes = described.attributes(HEAD_BYTES);
            let (Some(table), Some(chain)) = (attributes.text(1), attributes.text(3)) else {
                continue;
            };
            let hook = attributes.nested(4).and_then(|hook| hook.u32_be(1));
            // Other daemons of ours drop only what goes to their own bridges.
            if hook != Some(HOOK_FORWARD) || table == own || table.starts_with("shoal-") {
                continue;
            }
            let chain = ChainName { family, table, chain };
            if !except.contains(&chain.to_string())
                && (drops_by_policy(described) || chain.rules(&mut socket)?.last().is_some_and(drops_all))
            {
                return Ok(Some(chain.to_string()));
            }
        }
    }
    let legacy = !except.iter().any(|chain| chain == LEGACY_CHAIN) && super::legacy::drops_forwarded();
    Ok(legacy.then(|| LEGACY_CHAIN.to_owned()))
}

pub(crate) fn drops_by_policy(chain: &Message) -> bool {
    chain.attributes(HEAD_BYTES).u32_be(CHAIN_POLICY) == Some(DROP)
}

/// Whether the rule has no condition and ends in drop or reject.
pub(crate) fn drops_all(rule: &Message) -> bool {
    let mut drops = false;
    for (name, data) in expression::of_rule(rule) {
        // Extensions of iptables have their name first.
        match (name, data.text(1)) {
            ("counter" | "log", _) | ("match", Some("comment")) => {}
            ("reject", _) | ("target", Some("REJECT")) => drops = true,
            ("immediate", _) => drops = verdict(data).and_then(|verdict| verdict.u32_be(1)) == Some(DROP),
            _ => return false,
        }
    }
    drops
}

/// Returns the code (1) and target chain (2) in the data of an `immediate` expression.
pub(crate) fn verdict(immediate: Attributes<'_>) -> Option<Attributes<'_>> {
    immediate.nested(2)?.nested(2)
}
