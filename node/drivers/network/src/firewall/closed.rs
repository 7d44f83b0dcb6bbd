//! Finds the input chains in which no visitor can connect to a TCP port over IPv4. It changes nothing, and in doubt a port is open.

use std::collections::HashMap;
use std::rc::Rc;

use super::visitor::{Action, Branch, Conditions, branches};
use super::{firewalld, iptables};
use crate::error::Result;
use crate::forwarding::drops_by_policy;
use crate::netlink::{Family, Socket};
use crate::nft::{ChainName, FAMILY_INET, FAMILY_IP, HEAD_BYTES, Kind, dump_request};

const HOOK_INPUT: u32 = 1;
const TABLE_DORMANT: u32 = 1;
/// Bounds the work for one base chain, and the recursion.
const JUMPS_MAX: usize = 256;

/// Ports that one chain drops or rejects.
#[derive(Debug, PartialEq, Eq)]
pub struct ClosedPorts {
    /// As `inet filter input`.
    pub chain: String,
    pub ports: Vec<u16>,
    /// The command that opens them.
    pub command: String,
}

pub(super) fn find(ports: &[u16]) -> Result<Vec<ClosedPorts>> {
    let (mut socket, mut found) = (Socket::open(Family::Netfilter)?, Vec::new());
    for family in [FAMILY_IP, FAMILY_INET] {
        let mut dump = |kind| {
            socket.dump(
                |request| dump_request(request, kind, family),
                "read nftables chains",
            )
        };
        let (tables, chains) = (dump(Kind::GetTable)?, dump(Kind::GetChain)?);
        let active: Vec<&str> = tables
            .iter()
            .map(|table| table.attributes(HEAD_BYTES))
            .filter(|table| table.u32_be(2).unwrap_or(0) & TABLE_DORMANT == 0)
            .filter_map(|table| table.text(1))
            .filter(|table| *table != firewalld::CHAIN.table && !table.starts_with("shoal-"))
            .collect();
        for described in &chains {
            let attributes = described.attributes(HEAD_BYTES);
            let hook = attributes.nested(4).and_then(|hook| hook.u32_be(1));
            let table = attributes.text(1).filter(|table| active.contains(table));
            let (Some(HOOK_INPUT), Some(table), Some(chain)) = (hook, table, attributes.text(3)) else {
                continue;
            };
            let (base, mut closed) = (ChainName { family, table, chain }, Vec::new());
            for &port in ports {
                let mut walk = Walk {
                    socket: &mut socket,
                    port,
                    read: HashMap::new(),
                    jumps: 0,
                };
                match walk.follow(base, Conditions::default())? {
                    Outcome::Accepted => {}
                    Outcome::Returned if !drops_by_policy(described) => {}
                    _ => closed.push(port),
                }
            }
            if !closed.is_empty() {
                found.push(ClosedPorts {
                    chain: base.to_string(),
                    command: command(base, &closed),
                    ports: closed,
                });
            }
        }
    }
    Ok(found)
}

fn command(chain: ChainName<'_>, ports: &[u16]) -> String {
    let ports = Vec::from_iter(ports.iter().map(u16::to_string)).join(",");
    match (chain.family, chain.table, chain.chain) {
        // iptables cannot read a chain that has a rule with one of nft's sets.
        (FAMILY_IP, iptables::TABLE, "INPUT") => {
            format!("iptables -I INPUT -p tcp -m multiport --dports {ports} -j ACCEPT")
        }
        _ => format!("nft insert rule {chain} tcp dport '{{ {ports} }}' accept"),
    }
}

/// The best that can happen to a visitor in a chain.
#[derive(PartialEq, Eq)]
enum Outcome {
    Accepted,
    Returned,
    Dropped,
}

struct Walk<'s> {
    socket: &'s mut Socket,
    port: u16,
    read: HashMap<String, Rc<[Branch]>>,
    jumps: usize,
}

impl Walk<'_> {
    /// `outer` are the conditions of the jumps that led here.
    fn follow(&mut self, name: ChainName<'_>, outer: Conditions) -> Result<Outcome> {
        self.jumps += 1;
        if self.jumps > JUMPS_MAX {
            return Ok(Outcome::Accepted);
        }
        let mut best = Outcome::Dropped;
        for Branch { conditions, action } in self.branches(name)?.iter() {
            let all = conditions.within(outer);
            let outcome = match action {
                Action::Accept if all.admit_visitors() => Outcome::Accepted,
                Action::Accept | Action::Drop => Outcome::Dropped,
                Action::Return => Outcome::Returned,
                Action::Jump(chain) | Action::Goto(chain) => self.follow(ChainName { chain, ..name }, all)?,
            };
            match outcome {
                Outcome::Accepted => return Ok(outcome),
                Outcome::Returned if matches!(action, Action::Jump(_)) => continue,
                Outcome::Returned => best = outcome,
                Outcome::Dropped => {}
            }
            if !conditions.is_uncertain {
                return Ok(best);
            }
        }
        Ok(Outcome::Returned)
    }

    fn branches(&mut self, name: ChainName<'_>) -> Result<Rc<[Branch]>> {
        if !self.read.contains_key(name.chain) {
            let mut all = Vec::new();
            for rule in name.rules(self.socket)? {
                all.extend(branches(&rule, self.port, |set| {
                    self.socket.dump(
                        |request| {
                            dump_request(request, Kind::GetElement, name.family);
                            request.put_text(1, name.table).put_text(2, set);
                        },
                        "read an nftables set",
                    )
                })?);
            }
            self.read.insert(name.chain.into(), all.into());
        }
        Ok(self.read[name.chain].clone())
    }
}
