//! What one rule of nftables or iptables-nft may do with a visitor's first packet: an IPv4 SYN to a known port, from an unknown
//! address and interface. A condition that is not understood may hold. Attribute numbers are those of `linux/netfilter/nf_tables.h`.

use crate::error::Result;
use crate::expression;
use crate::forwarding::verdict;
use crate::links::CONTAINERS_GROUP;
use crate::netlink::{Attributes, Message};
use crate::nft::{FAMILY_IP, HEAD_BYTES};

const TCP: u8 = 6;
const SYN: u8 = 2;
const STATE_NEW: u16 = 8;
const STATE_DNAT: u16 = 128;
const LOOPBACK_INDEX: u32 = 1;

pub(super) enum Action {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

pub(super) struct Branch {
    pub conditions: Conditions,
    pub action: Action,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Conditions {
    /// They may fail for some visitors.
    pub is_uncertain: bool,
    limit_source: bool,
    /// They name the port, or an interface that may be a VPN's.
    name_entrance: bool,
}

const ALWAYS: Conditions = Conditions {
    is_uncertain: false,
    limit_source: false,
    name_entrance: false,
};
const MAYBE: Conditions = Conditions {
    is_uncertain: true,
    ..ALWAYS
};
const SOURCE: Conditions = Conditions {
    limit_source: true,
    ..MAYBE
};
const PORT: Conditions = Conditions {
    name_entrance: true,
    ..ALWAYS
};
const ENTRANCE: Conditions = Conditions {
    name_entrance: true,
    ..MAYBE
};

impl Conditions {
    pub fn within(self, outer: Conditions) -> Conditions {
        Conditions {
            is_uncertain: self.is_uncertain || outer.is_uncertain,
            limit_source: self.limit_source || outer.limit_source,
            name_entrance: self.name_entrance || outer.name_entrance,
        }
    }

    /// Addresses that may use every port are those of nodes and administrators.
    pub fn admit_visitors(self) -> bool {
        self.name_entrance || !self.limit_source
    }
}

/// What a rule has loaded for its next comparison.
enum Field {
    /// The value, and what a match on it means.
    Known(Vec<u8>, Conditions),
    Source,
    InterfaceName,
    /// An index or a group, with the value that no visitor has.
    InterfaceNumber(u32),
    Unknown,
}

/// None if the rule cannot match or has no verdict, several for a verdict map. `read_set` dumps a set's elements.
pub(super) fn branches(
    rule: &Message,
    port: u16,
    mut read_set: impl FnMut(&str) -> Result<Vec<Message>>,
) -> Result<Vec<Branch>> {
    let (mut conditions, mut loaded) = (ALWAYS, Vec::new());
    let mut is_compared = false;
    for (name, data) in expression::of_rule(rule) {
        let end = move |action: Option<Action>| {
            Ok(Vec::from_iter(action.map(|action| Branch { conditions, action })))
        };
        // Several fields are a concatenation.
        let field = match &loaded[..] {
            [field] => field,
            _ => &Field::Unknown,
        };
        let matched = match (name, data.text(1)) {
            ("counter" | "log", _) | ("match", Some("comment")) => continue,
            ("reject", _) | ("target", Some("REJECT")) => return end(Some(Action::Drop)),
            ("queue" | "synproxy", _) | ("target", Some("NFQUEUE" | "SYNPROXY")) => {
                return end(Some(Action::Accept));
            }
            ("immediate", _) if verdict(data).is_some() => return end(action(data)),
            ("meta" | "payload" | "ct", _) => {
                if std::mem::take(&mut is_compared) {
                    loaded.clear();
                }
                loaded.push(load(name, data, port));
                continue;
            }
            ("bitwise", _) => {
                match (loaded.last_mut(), value(data, 4), value(data, 5)) {
                    (Some(Field::Known(bytes, _)), Some(mask), Some(xor)) => {
                        for ((byte, mask), xor) in bytes.iter_mut().zip(mask).zip(xor) {
                            *byte = (*byte & mask) ^ xor;
                        }
                    }
                    (Some(Field::Source), Some(mask), _) if mask.iter().any(|byte| *byte != 0) => {}
                    _ => loaded = vec![Field::Unknown],
                }
                continue;
            }
            ("cmp", _) => compare(field, data.u32_be(2), value(data, 3).unwrap_or_default()),
            ("range", _) => {
                let is_inverted = data.u32_be(2) == Some(1);
                match field {
                    Field::Known(bytes, meaning) => {
                        let is_inside = (value(data, 3)..=value(data, 4)).contains(&Some(&bytes[..]));
                        (is_inside != is_inverted).then_some(*meaning)
                    }
                    _ => Some(unread(field, is_inverted)),
                }
            }
            ("lookup", Some(set)) => {
                let is_inverted = data.u32_be(5) == Some(1);
                // Sets of addresses can be huge.
                let dump = match field {
                    Field::Source | Field::Unknown => None,
                    _ => Some(read_set(set)?),
                };
                match (data.u32_be(3), dump.as_deref().map(|dump| look_up(field, dump))) {
                    // Register 0 takes a verdict.
                    (Some(0), Some(found)) => {
                        let branches = found.into_iter().filter_map(|(own, element)| {
                            Some(Branch {
                                conditions: own.within(conditions),
                                action: action(element)?,
                            })
                        });
                        return Ok(branches.collect());
                    }
                    (Some(0), None) => {
                        let conditions = unread(field, false).within(conditions);
                        return Ok(vec![Branch {
                            conditions,
                            action: Action::Accept,
                        }]);
                    }
                    (Some(_), _) => {
                        loaded = vec![Field::Unknown];
                        Some(MAYBE)
                    }
                    (None, None) => Some(unread(field, is_inverted)),
                    (None, Some(found)) => {
                        let any = found.into_iter().map(|(own, _)| own).reduce(Conditions::within);
                        if is_inverted { invert(any) } else { any }
                    }
                }
            }
            ("match", Some(extension)) => {
                iptables_match(extension, data.u32_be(2), data.get(3).unwrap_or_default(), port)
            }
            _ => {
                // It may have loaded or changed a field.
                loaded = vec![Field::Unknown];
                conditions = MAYBE.within(conditions);
                is_compared = name == "limit";
                continue;
            }
        };
        let Some(matched) = matched else { break };
        (conditions, is_compared) = (matched.within(conditions), true);
    }
    Ok(Vec::new())
}

fn value(data: Attributes<'_>, attribute: u16) -> Option<&[u8]> {
    data.nested(attribute)?.get(1)
}

/// Of an `immediate` expression or a map's element.
fn action(data: Attributes<'_>) -> Option<Action> {
    let verdict = verdict(data)?;
    Some(match verdict.u32_be(1)?.cast_signed() {
        libc::NF_DROP => Action::Drop,
        libc::NFT_CONTINUE | libc::NFT_BREAK => return None,
        libc::NFT_JUMP => Action::Jump(verdict.text(2)?.into()),
        libc::NFT_GOTO => Action::Goto(verdict.text(2)?.into()),
        libc::NFT_RETURN => Action::Return,
        _ => Action::Accept,
    })
}

fn load(name: &str, data: Attributes<'_>, port: u16) -> Field {
    const IP: i32 = libc::NFT_PAYLOAD_NETWORK_HEADER;
    const TRANSPORT: i32 = libc::NFT_PAYLOAD_TRANSPORT_HEADER;
    let known = |bytes: &[u8]| Field::Known(bytes.into(), ALWAYS);
    let [key, offset, length] =
        [2, 3, 4].map(|attribute| data.u32_be(attribute).map_or(-1, u32::cast_signed));
    match (name, key, offset, length) {
        ("meta", libc::NFT_META_PROTOCOL, ..) => known(&(libc::ETH_P_IP as u16).to_be_bytes()),
        ("meta", libc::NFT_META_NFPROTO, ..) => known(&[FAMILY_IP]),
        ("meta", libc::NFT_META_PKTTYPE, ..) => known(&[0]),
        ("meta", libc::NFT_META_L4PROTO, ..) | ("payload", IP, 9, 1) => known(&[TCP]),
        ("meta", libc::NFT_META_IIFNAME, ..) => Field::InterfaceName,
        ("meta", libc::NFT_META_IIF, ..) => Field::InterfaceNumber(LOOPBACK_INDEX),
        ("meta", libc::NFT_META_IIFGROUP, ..) => Field::InterfaceNumber(CONTAINERS_GROUP),
        ("ct", libc::NFT_CT_STATE, ..) => known(&u32::from(STATE_NEW).to_ne_bytes()),
        ("payload", IP, 12, _) | ("payload", TRANSPORT, 0, 2) => Field::Source,
        ("payload", TRANSPORT, 2, 2) => Field::Known(port.to_be_bytes().into(), PORT),
        ("payload", TRANSPORT, 13, 1) => known(&[SYN]),
        _ => Field::Unknown,
    }
}

/// A comparison whose operand does not matter.
fn unread(field: &Field, is_inverted: bool) -> Conditions {
    match field {
        Field::Source if !is_inverted => SOURCE,
        _ => MAYBE,
    }
}

/// Here and below, `None` is a condition that no visitor meets.
fn invert(matched: Option<Conditions>) -> Option<Conditions> {
    matched.map_or(Some(ALWAYS), |matched| matched.is_uncertain.then_some(MAYBE))
}

fn equals(field: &Field, operand: &[u8]) -> Option<Conditions> {
    let begins = |prefixes: &[&str]| {
        prefixes
            .iter()
            .any(|prefix| operand.starts_with(prefix.as_bytes()))
    };
    match field {
        Field::Known(bytes, meaning) => bytes.starts_with(operand).then_some(*meaning),
        Field::InterfaceName if begins(&["lo\0", "docker", "br-", "virbr"]) => None,
        Field::InterfaceName if begins(&["en", "eth"]) => Some(MAYBE),
        Field::InterfaceName => Some(ENTRANCE),
        Field::InterfaceNumber(local) => (operand != local.to_ne_bytes()).then_some(ENTRANCE),
        Field::Source | Field::Unknown => Some(unread(field, false)),
    }
}

fn compare(field: &Field, operator: Option<u32>, operand: &[u8]) -> Option<Conditions> {
    match (operator.unwrap_or(0).cast_signed(), field) {
        (libc::NFT_CMP_EQ, _) => equals(field, operand),
        (libc::NFT_CMP_NEQ, _) => invert(equals(field, operand)),
        (operator, Field::Known(bytes, meaning)) => {
            let order = bytes[..].cmp(operand);
            let holds = match operator {
                libc::NFT_CMP_LT => order.is_lt(),
                libc::NFT_CMP_LTE => order.is_le(),
                libc::NFT_CMP_GT => order.is_gt(),
                _ => order.is_ge(),
            };
            holds.then_some(*meaning)
        }
        _ => Some(unread(field, false)),
    }
}

/// The elements that may match.
fn look_up<'m>(field: &Field, dump: &'m [Message]) -> Vec<(Conditions, Attributes<'m>)> {
    let lists = dump
        .iter()
        .filter_map(|message| message.attributes(HEAD_BYTES).nested(3));
    let elements = Vec::from_iter(
        lists
            .flat_map(Attributes::iter)
            .map(|(_, element)| Attributes(element)),
    );
    let ends_interval = |element: &Attributes<'_>| element.u32_be(3) == Some(1);
    let keys = elements.iter().filter_map(|element| value(*element, 1));
    // An interval reaches to the next key.
    let nearest = match field {
        Field::Known(bytes, _) if elements.iter().any(ends_interval) => {
            keys.filter(|key| *key <= &bytes[..]).max()
        }
        _ => None,
    };
    let matches = |key: &[u8]| match field {
        Field::Known(_, meaning) if nearest == Some(key) => Some(*meaning),
        _ => equals(field, key),
    };
    let starts = elements.iter().filter(|element| !ends_interval(element));
    // The catch-all element has no key.
    starts
        .filter_map(|element| Some((value(*element, 1).map_or(Some(MAYBE), matches)?, *element)))
        .collect()
}

/// `info` is a `struct xt_tcp`, `xt_multiport_v1` or `xt_conntrack_mtinfo2`.
fn iptables_match(name: &str, revision: Option<u32>, info: &[u8], port: u16) -> Option<Conditions> {
    let word = |at: usize| u16::from_ne_bytes([info[at], info[at + 1]]);
    match (name, revision, info.len()) {
        ("tcp", _, 12..) => {
            let [option, mask, flags, inverted] = [info[8], info[9], info[10], info[11]];
            let holds = (word(4)..=word(6)).contains(&port) == (inverted & 2 == 0)
                && (SYN & mask == flags) == (inverted & 4 == 0);
            let is_limited = |at: usize| (word(at), word(at + 2)) != (0, u16::MAX);
            holds.then_some(Conditions {
                is_uncertain: is_limited(0) || option != 0,
                limit_source: false,
                name_entrance: is_limited(4),
            })
        }
        // 1 stands for destination ports. A flag makes a port the start of a range.
        ("multiport", Some(1), 48..) if info[0] == 1 => {
            let covers = |index: usize| {
                let last = index + usize::from(info[32 + index] != 0);
                (word(2 + 2 * index)..=word(2 + 2 * last)).contains(&port)
            };
            ((0..usize::from(info[1].min(15))).any(covers) == (info[47] == 0)).then_some(PORT)
        }
        // Only the state is compared. The other flag marks the alias `-m state`.
        ("conntrack", Some(2 | 3), 152..) if word(146) & !(1 << 13) == 1 && word(150) & STATE_DNAT == 0 => {
            ((word(150) & STATE_NEW != 0) == (word(148) & 1 == 0)).then_some(ALWAYS)
        }
        ("multiport" | "conntrack" | "set", ..) => Some(ENTRANCE),
        _ => Some(MAYBE),
    }
}
