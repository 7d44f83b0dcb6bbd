//! Two rules in the `FORWARD` chain of iptables, which ufw and Docker set to drop:
//!
//! ```text
//!   -m devgroup --src-group 0x5a5a -j ACCEPT
//!   -m devgroup --dst-group 0x5a5a -j ACCEPT
//! ```
//! They go directly before the chain's default. Rules that an administrator wrote (`ufw route deny`, `DOCKER-USER`) and those
//! that protect Docker's containers so keep their effect. They match only bridges of Shoal, and stay when the daemon stops.
//!
//! An `OUTPUT` chain that drops gets the second rule, because the ingress's proxy connects to tasks from the host.
//!
//! Docker 28 and later also drop new connections to their bridges by name, and leave those rules behind. The second rule goes
//! before them too, for a bridge of ours that has such a name.

use std::process::{Command, Stdio};

use shoal_node_os::netns::in_engine;

use crate::error::{Error, Result};
use crate::expression::{self, Expressions, GROUP_MATCH, Side, Verdict, group_match};
use crate::forwarding::{drops_all, drops_by_policy, verdict};
use crate::links::CONTAINERS_GROUP;
use crate::netlink::{Message, Request, Socket};
use crate::nft::{APPEND, ChainName, begin_batch, end_batch, rule_handle};

pub(super) const TABLE: &str = "filter";
const DOCKER_CHAIN: &str = "DOCKER";
const SIDES: [Side; 2] = [Side::Source, Side::Destination];

pub(super) fn forward_chain(family: u8) -> ChainName<'static> {
    ChainName {
        family,
        table: TABLE,
        chain: "FORWARD",
    }
}

pub(super) fn allow_forward(socket: &mut Socket, family: u8) -> Result<bool> {
    allow(socket, forward_chain(family), &SIDES)
}

pub(super) fn allow_output(socket: &mut Socket, family: u8) -> Result<()> {
    let chain = ChainName {
        family,
        table: TABLE,
        chain: "OUTPUT",
    };
    allow(socket, chain, &[Side::Destination]).map(drop)
}

/// Adds the rules, or moves them behind rules that were appended since. Returns whether the chain needs them.
fn allow(socket: &mut Socket, chain: ChainName<'_>, sides: &[Side]) -> Result<bool> {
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
    let present = before_default.rev().take(sides.len()).rev().map(own_side);
    if present.eq(sides.iter().copied().map(Some)) {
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
    for &side in sides {
        let rule = accept_rule(side);
        match default.and_then(|at| rule_handle(&rules[at])) {
            Some(handle) => chain.insert_rule_before(&mut request, handle, &rule),
            None => chain.add_rule(&mut request, APPEND, &rule),
        }
    }
    end_batch(&mut request);
    socket.transact(&mut request, |_| format!("add accept rules to chain {chain}"))?;
    Ok(true)
}

/// Accepts packets to our bridges in the chains where Docker's iptables and nftables backends drop those to unpublished ports.
pub(super) fn precede_dockers_drop(socket: &mut Socket, family: u8) -> Result<()> {
    for (table, chain) in [
        (TABLE, DOCKER_CHAIN),
        ("docker-bridges", "filter-forward-in__docker0"),
        ("docker-bridges", "filter-forward-in__docker_gwbridge"),
    ] {
        let chain = ChainName { family, table, chain };
        let rules = chain.rules(socket)?;
        // Docker appends its drops, so one before our rule is an administrator's.
        if !rules.iter().any(drops) || rules.iter().any(|rule| own_side(rule).is_some()) {
            continue;
        }
        let mut request = Request::new();
        begin_batch(&mut request);
        chain.add_rule(&mut request, 0, &accept_rule(Side::Destination));
        end_batch(&mut request);
        socket.transact(&mut request, |_| format!("add an accept rule to chain {chain}"))?;
    }
    Ok(())
}

fn accept_rule(side: Side) -> Vec<u8> {
    let rule = Expressions::new().iptables_group(side, CONTAINERS_GROUP);
    rule.count().verdict(Verdict::Accept).finish()
}

fn drops(rule: &Message) -> bool {
    expression::of_rule(rule)
        .filter(|(name, _)| *name == "immediate")
        .any(|(_, data)| verdict(data).and_then(|verdict| verdict.u32_be(1)) == Some(Verdict::Drop as u32))
}

/// Whether the rule jumps to the chain in which ufw logs a packet as blocked, before it applies its default.
pub(super) fn starts_default_of_ufw(rule: &Message) -> bool {
    let jumps = expression::of_rule(rule).filter(|(name, _)| *name == "immediate");
    jumps
        .filter_map(|(_, data)| verdict(data)?.text(2))
        .any(|target| target.starts_with("ufw-after-logging-") || target.starts_with("ufw6-after-logging-"))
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
    for program in legacy_programs(ip6tables) {
        for side in ["--src-group", "--dst-group"] {
            add_legacy(program, "--append", "FORWARD", side)?;
        }
    }
    let listed = run_legacy("iptables-legacy", &["--list-rules", "FORWARD"])?;
    Ok(reaches_own_rules(&listed))
}

/// As [`allow_output`], with `iptables-legacy`.
pub(super) fn allow_legacy_output(ip6tables: bool) -> Result<()> {
    for program in legacy_programs(ip6tables) {
        let listed = run_legacy(program, &["--list-rules", "OUTPUT"]).unwrap_or_default();
        if listed.starts_with("-P OUTPUT DROP") {
            add_legacy(program, "--append", "OUTPUT", "--dst-group")?;
        }
    }
    Ok(())
}

/// As [`precede_dockers_drop`], with `iptables-legacy`.
pub(super) fn precede_dockers_legacy_drop(ip6tables: bool) -> Result<()> {
    for program in legacy_programs(ip6tables) {
        // Fails on a host without the program or the chain.
        let listed = run_legacy(program, &["--list-rules", DOCKER_CHAIN]).unwrap_or_default();
        if listed.lines().any(|rule| rule.ends_with("-j DROP")) {
            add_legacy(program, "--insert", DOCKER_CHAIN, "--dst-group")?;
        }
    }
    Ok(())
}

/// Lists the programs whose table is loaded. Running another would load its table.
fn legacy_programs(ip6tables: bool) -> impl Iterator<Item = &'static str> {
    std::iter::once(("iptables-legacy", "ip"))
        .chain(ip6tables.then_some(("ip6tables-legacy", "ip6")))
        .filter_map(|(program, family)| {
            let tables =
                in_engine(|| std::fs::read_to_string(format!("/proc/thread-self/net/{family}_tables_names")))
                    .ok()?;
            tables.lines().any(|table| table == TABLE).then_some(program)
        })
}

/// Adds one of our rules, unless the chain has it.
fn add_legacy(program: &str, action: &str, chain: &str, side: &str) -> Result<()> {
    let group = CONTAINERS_GROUP.to_string();
    let run = |action: &str| {
        run_legacy(
            program,
            &[action, chain, "-m", GROUP_MATCH, side, &group, "-j", "ACCEPT"],
        )
    };
    run("--check").or_else(|_| run(action)).map(drop)
}

fn run_legacy(program: &str, arguments: &[&str]) -> Result<String> {
    let what = || format!("run {program} {}", arguments.join(" "));
    let output = Command::new(program)
        .args(["--wait", "2"])
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .map_err(|e| Error::io(what(), e))?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr);
        return Err(Error::Invalid(format!("{}: {}", what(), reason.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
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
