//! Two rules in the `FORWARD` chain of iptables, which ufw and Docker set to drop:
//!
//! ```text
//!   -m devgroup --src-group 0x5a5a -j ACCEPT
//!   -m devgroup --dst-group 0x5a5a -j ACCEPT
//! ```
//! They go directly before the chain's default. Rules that an administrator wrote (`ufw route deny`, `DOCKER-USER`) and those
//! that protect Docker's containers so keep their effect. They match only bridges of Shoal, and stay when the daemon stops.

use std::process::{Command, Stdio};

use crate::error::{Error, Result};
use crate::expression::{self, Expressions, GROUP_MATCH, Side, Verdict, group_match};
use crate::forwarding::{drops_all, drops_by_policy, verdict};
use crate::links::CONTAINERS_GROUP;
use crate::netlink::{Message, Request, Socket};
use crate::nft::{APPEND, ChainName, begin_batch, end_batch, rule_handle};

pub(super) const TABLE: &str = "filter";
const SIDES: [Side; 2] = [Side::Source, Side::Destination];

pub(super) fn forward_chain(family: u8) -> ChainName<'static> {
    ChainName {
        family,
        table: TABLE,
        chain: "FORWARD",
    }
}

/// Adds the rules, or moves them behind rules that were appended since. Returns whether the chain needs them.
pub(super) fn allow(socket: &mut Socket, chain: ChainName<'_>) -> Result<bool> {
    let Some(described) = chain.get(socket)? else {
        return Ok(false);
    };
    let rules = chain.rules(socket)?;
    if !drops_by_policy(&described) && !rules.iter().any(drops_all) {
        return Ok(false);
    }
    let default = rules
        .iter()
        .position(|rule| drops_all(rule) || starts_default_of_ufw(rule));
    let before_default = rules.iter().take(default.unwrap_or(rules.len()));
    let present = before_default.rev().take(SIDES.len()).rev().map(own_side);
    if present.eq(SIDES.map(Some)) {
        return Ok(true);
    }
    let mut request = Request::new();
    begin_batch(&mut request);
    for handle in rules
        .iter()
        .filter(|rule| own_side(rule).is_some())
        .filter_map(rule_handle)
    {
        chain.delete_rule(&mut request, handle);
    }
    for side in SIDES {
        let rule = Expressions::new().iptables_group(side, CONTAINERS_GROUP);
        let rule = rule.count().verdict(Verdict::Accept).finish();
        match default.and_then(|at| rule_handle(&rules[at])) {
            Some(handle) => chain.insert_rule_before(&mut request, handle, &rule),
            None => chain.add_rule(&mut request, APPEND, &rule),
        }
    }
    end_batch(&mut request);
    socket.transact(&mut request, |_| format!("add accept rules to chain {chain}"))?;
    Ok(true)
}

/// Whether the rule jumps to the chain in which ufw logs a packet as blocked, before it applies its default.
fn starts_default_of_ufw(rule: &Message) -> bool {
    let jumps = expression::of_rule(rule).filter(|(name, _)| *name == "immediate");
    jumps
        .filter_map(|(_, data)| verdict(data)?.text(2))
        .any(|target| matches!(target, "ufw-after-logging-forward" | "ufw6-after-logging-forward"))
}

/// Recognizes our rules by their content, which `iptables-save` and `iptables-restore` preserve.
fn own_side(rule: &Message) -> Option<Side> {
    const ACCEPT: u32 = Verdict::Accept as u32;
    let expressions: Vec<_> = expression::of_rule(rule)
        .filter(|(name, _)| *name != "counter")
        .collect();
    let [("match", matched), ("immediate", action)] = expressions[..] else {
        return None;
    };
    if matched.text(1) != Some(GROUP_MATCH) || verdict(action)?.u32_be(1) != Some(ACCEPT) {
        return None;
    }
    let info = matched.get(3)?;
    SIDES
        .into_iter()
        .find(|side| info.starts_with(&group_match(*side, CONTAINERS_GROUP)))
}

/// Appends the rules with the host's `iptables-legacy`: that kernel interface can only replace a whole table, under a lock file
/// that belongs to the program. Returns whether IPv4 packets reach the rules.
pub(super) fn allow_legacy(ip6tables: bool) -> Result<bool> {
    let tables6 = std::fs::read_to_string("/proc/thread-self/net/ip6_tables_names").unwrap_or_default();
    let six = ip6tables && tables6.lines().any(|table| table == TABLE);
    for program in std::iter::once("iptables-legacy").chain(six.then_some("ip6tables-legacy")) {
        for side in ["--src-group", "--dst-group"] {
            let run = |action: &str| {
                Command::new(program)
                    .args(["--wait", "2", action, "FORWARD", "-m", GROUP_MATCH, side])
                    .args([&CONTAINERS_GROUP.to_string(), "-j", "ACCEPT"])
                    .stdin(Stdio::null())
                    .output()
                    .map_err(|e| Error::io(format!("run {program}"), e))
            };
            if run("--check")?.status.success() {
                continue;
            }
            let appended = run("--append")?;
            if !appended.status.success() {
                let reason = String::from_utf8_lossy(&appended.stderr);
                return Err(Error::Invalid(format!(
                    "add an accept rule with {program}: {}",
                    reason.trim()
                )));
            }
        }
    }
    let listed = Command::new("iptables-legacy")
        .args(["--wait", "2", "--list-rules", "FORWARD"])
        .stdin(Stdio::null())
        .output()
        .map_err(|e| Error::io("run iptables-legacy", e))?;
    if !listed.status.success() {
        let reason = String::from_utf8_lossy(&listed.stderr);
        return Err(Error::Invalid(format!(
            "list rules with iptables-legacy: {}",
            reason.trim()
        )));
    }
    Ok(reaches_own_rules(&String::from_utf8_lossy(&listed.stdout)))
}

/// Whether both of our rules come before any that drops everything, in the output of `iptables --list-rules FORWARD`.
fn reaches_own_rules(listed: &str) -> bool {
    ["-m devgroup --src-group ", "-m devgroup --dst-group "]
        .into_iter()
        .all(|own| {
            listed
                .lines()
                .filter_map(|line| line.strip_prefix("-A FORWARD "))
                .take_while(|rule| !listed_rule_drops_all(rule))
                .any(|rule| rule.starts_with(own))
        })
}

fn listed_rule_drops_all(rule: &str) -> bool {
    let after_comment = rule
        .strip_prefix("-m comment --comment ")
        .and_then(|comment| comment.split_once(if comment.starts_with('"') { "\" " } else { " " }));
    let rule = after_comment.map_or(rule, |(_, rest)| rest);
    let mut words = rule.split_whitespace();
    words.next() == Some("-j") && matches!(words.next(), Some("DROP" | "REJECT"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn legacy_rules_behind_a_final_reject_are_not_reached() {
        let own = "-A FORWARD -m devgroup --src-group 0x5a5a -j ACCEPT\n-A FORWARD -m devgroup --dst-group 0x5a5a -j ACCEPT\n";
        for (rule, reached) in [
            ("-j REJECT --reject-with icmp-host-prohibited", false),
            ("-m comment --comment \"all others\" -j DROP", false),
            ("-m comment --comment rest -j DROP", false),
            ("-i eth1 -j DROP", true),
            ("-j DOCKER-USER", true),
        ] {
            let listed = format!("-P FORWARD DROP\n-A FORWARD {rule}\n{own}");
            assert_eq!(reaches_own_rules(&listed), reached, "{rule}");
            assert!(reaches_own_rules(&format!("{own}-A FORWARD {rule}\n")));
        }
    }
}
