//! Messages of nftables: tables, chains, rules, and the batch around them.

use super::ruleset::{Chain, Rule};
use crate::error::Result;
use crate::netlink::{Attributes, Message, Request, Socket};

const SUBSYSTEM: u16 = 10;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
pub(crate) const FAMILY_INET: u8 = 1;
pub(crate) const FAMILY_IP: u8 = 2;
pub(crate) const FAMILY_IP6: u8 = 10;
/// Length of `struct nfgenmsg`, which stands before every message's attributes.
pub(crate) const HEAD_BYTES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u16)]
pub(crate) enum Kind {
    NewTable = 0,
    GetTable = 1,
    DelTable = 2,
    NewChain = 3,
    GetChain = 4,
    DelChain = 5,
    NewRule = 6,
    GetRule = 7,
    DelRule = 8,
    NewSet = 9,
    DelSet = 11,
    NewElement = 12,
    GetElement = 13,
    DelElement = 14,
}

impl Kind {
    pub const fn number(self) -> u16 {
        SUBSYSTEM << 8 | self as u16
    }
}

pub(crate) const TABLE_NAME: u16 = 1;
pub(crate) const CHAIN_TABLE: u16 = 1;
pub(crate) const CHAIN_NAME: u16 = 3;
pub(crate) const CHAIN_HOOK: u16 = 4;
pub(crate) const CHAIN_POLICY: u16 = 5;
const CHAIN_TYPE: u16 = 7;
pub(crate) const HOOK_NUMBER: u16 = 1;
const HOOK_PRIORITY: u16 = 2;
pub(crate) const RULE_TABLE: u16 = 1;
pub(crate) const RULE_CHAIN: u16 = 2;
pub(crate) const RULE_EXPRESSIONS: u16 = 4;
const RULE_HANDLE: u16 = 3;
const RULE_POSITION: u16 = 6;
const RULE_USERDATA: u16 = 7;
/// The first kind of entry in a rule's user data is its comment, as the `nft` program shows it.
const USERDATA_COMMENT: u8 = 0;

const CREATE: u16 = libc::NLM_F_CREATE as u16;
pub(crate) const APPEND: u16 = libc::NLM_F_APPEND as u16;
pub(super) const ECHO: u16 = libc::NLM_F_ECHO as u16;

/// Identifies a chain of any table.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChainName<'n> {
    pub family: u8,
    pub table: &'n str,
    pub chain: &'n str,
}

impl ChainName<'_> {
    fn begin_rule(self, request: &mut Request, kind: Kind, flags: u16) {
        request.begin(kind.number(), flags, &chain_head(self.family));
        request
            .put_text(RULE_TABLE, self.table)
            .put_text(RULE_CHAIN, self.chain);
    }

    /// Adds a rule at the start of the chain, or with [`APPEND`] at its end.
    pub fn add_rule(self, request: &mut Request, flags: u16, expressions: &[u8]) {
        self.begin_rule(request, Kind::NewRule, CREATE | flags);
        request.put(RULE_EXPRESSIONS | 0x8000, expressions);
    }

    pub fn insert_rule_before(self, request: &mut Request, handle: u64, expressions: &[u8]) {
        self.add_rule(request, 0, expressions);
        request.put(RULE_POSITION, &handle.to_be_bytes());
    }

    pub fn delete_rule(self, request: &mut Request, handle: u64) {
        self.begin_rule(request, Kind::DelRule, 0);
        request.put(RULE_HANDLE, &handle.to_be_bytes());
    }

    /// Returns the chain's description, or `None` if it does not exist.
    pub fn get(self, socket: &mut Socket) -> Result<Option<Message>> {
        let mut request = Request::new();
        dump_request(&mut request, Kind::GetChain, self.family);
        request
            .put_text(CHAIN_TABLE, self.table)
            .put_text(CHAIN_NAME, self.chain);
        look_up(socket, request, |_| format!("look up nftables chain {self}"))
    }

    /// Returns the rule with this handle, or `None` if the chain does not have it.
    pub fn rule(self, socket: &mut Socket, handle: u64) -> Result<Option<Message>> {
        let mut request = Request::new();
        self.begin_rule(&mut request, Kind::GetRule, 0);
        request.put(RULE_HANDLE, &handle.to_be_bytes());
        look_up(socket, request, |_| {
            format!("read a rule of nftables chain {self}")
        })
    }

    /// Returns the chain's rules in order; none if it does not exist.
    pub fn rules(self, socket: &mut Socket) -> Result<Vec<Message>> {
        let build = |request: &mut Request| self.begin_rule(request, Kind::GetRule, 0);
        let mut rules = match socket.dump(build, "read nftables rules") {
            Err(e) if e.is_not_found() => Vec::new(),
            rules => rules?,
        };
        // Old kernels do not filter.
        rules.retain(|rule| {
            let attributes = rule.attributes(HEAD_BYTES);
            attributes.text(RULE_TABLE) == Some(self.table) && attributes.text(RULE_CHAIN) == Some(self.chain)
        });
        Ok(rules)
    }
}

fn look_up(
    socket: &mut Socket,
    mut request: Request,
    what: impl Fn(usize) -> String,
) -> Result<Option<Message>> {
    match socket.exchange(&mut request, what) {
        Ok(answers) => Ok(answers.into_iter().next().map(|(_, message)| message)),
        Err(e) if e.is_not_found() => Ok(None),
        Err(e) => Err(e),
    }
}

impl std::fmt::Display for ChainName<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let family = match self.family {
            FAMILY_IP => "ip",
            FAMILY_IP6 => "ip6",
            _ => "inet",
        };
        write!(f, "{family} {} {}", self.table, self.chain)
    }
}

/// Returns the number by which a rule is deleted or another is placed next to it.
pub(crate) fn rule_handle(rule: &Message) -> Option<u64> {
    let handle = rule.attributes(HEAD_BYTES).get(RULE_HANDLE)?;
    handle.try_into().ok().map(u64::from_be_bytes)
}

/// A rule of our own table, as the kernel has it.
#[derive(Debug)]
pub(super) struct WrittenRule {
    pub chain: String,
    pub comment: String,
    pub handle: u64,
}

impl WrittenRule {
    pub fn parse(message: &Message) -> Option<WrittenRule> {
        let attributes = message.attributes(HEAD_BYTES);
        (message.kind == Kind::NewRule.number()).then_some(())?;
        Some(WrittenRule {
            chain: attributes.text(RULE_CHAIN)?.to_owned(),
            comment: comment(attributes).unwrap_or_default(),
            handle: rule_handle(message)?,
        })
    }
}

pub(crate) fn chain_head(family: u8) -> [u8; HEAD_BYTES] {
    [family, 0, 0, 0]
}

pub(super) fn begin(request: &mut Request, kind: Kind, flags: u16) {
    request.begin(kind.number(), flags, &chain_head(FAMILY_INET));
}

pub(crate) fn begin_batch(request: &mut Request) {
    batch(request, BATCH_BEGIN);
}

pub(crate) fn end_batch(request: &mut Request) {
    batch(request, BATCH_END);
}

fn batch(request: &mut Request, kind: u16) {
    let [high, low] = SUBSYSTEM.to_be_bytes();
    request.begin(kind, 0, &[0, 0, high, low]);
}

pub(super) fn add_table(request: &mut Request, table: &str) {
    begin(request, Kind::NewTable, CREATE);
    request.put_text(TABLE_NAME, table).put_u32_be(2, 0);
}

pub(super) fn delete_table(request: &mut Request, table: &str) {
    begin(request, Kind::DelTable, 0);
    request.put_text(TABLE_NAME, table);
}

pub(super) fn add_chain(request: &mut Request, table: &str, chain: &Chain) {
    add_chain_of(FAMILY_INET, request, table, chain);
}

pub(super) fn add_chain_of(family: u8, request: &mut Request, table: &str, chain: &Chain) {
    const ACCEPT: u32 = 1;
    request.begin(Kind::NewChain.number(), CREATE, &chain_head(family));
    request
        .put_text(CHAIN_TABLE, table)
        .put_text(CHAIN_NAME, chain.name)
        .nest(CHAIN_HOOK, |hook| {
            hook.put_u32_be(HOOK_NUMBER, chain.hook)
                .put_u32_be(HOOK_PRIORITY, chain.priority as u32);
        })
        .put_u32_be(CHAIN_POLICY, ACCEPT)
        .put_text(CHAIN_TYPE, chain.kind);
}

/// Removes every rule of the chain.
pub(super) fn flush_chain(request: &mut Request, table: &str, chain: &str) {
    begin(request, Kind::DelRule, 0);
    request.put_text(RULE_TABLE, table).put_text(RULE_CHAIN, chain);
}

pub(super) fn add_rule(request: &mut Request, table: &str, rule: &Rule) {
    add_rule_with(request, table, rule, APPEND);
}

/// Completes the last rule. A port match of iptables is refused without the rule's protocol and inversion flags.
pub(crate) fn set_rule_protocol(request: &mut Request, protocol: u8) {
    const RULE_COMPAT: u16 = 5;
    request.nest(RULE_COMPAT, |compat| {
        compat.put_u32_be(1, protocol.into()).put_u32_be(2, 0);
    });
}

pub(super) fn add_rule_with(request: &mut Request, table: &str, rule: &Rule, flags: u16) {
    let chain = ChainName {
        family: FAMILY_INET,
        table,
        chain: rule.chain,
    };
    chain.add_rule(request, flags, &rule.expressions);
    let mut userdata = vec![USERDATA_COMMENT, rule.comment.len() as u8 + 1];
    userdata.extend_from_slice(rule.comment.as_bytes());
    userdata.push(0);
    request.put(RULE_USERDATA, &userdata);
}

/// Every rule of the table, in order. `None` when there is no such table.
pub(super) fn read_rules(socket: &mut Socket, table: &str) -> Result<Option<Vec<WrittenRule>>> {
    let build = |request: &mut Request| {
        begin(request, Kind::GetRule, 0);
        request.put_text(RULE_TABLE, table);
    };
    let messages = match socket.dump(build, &format!("read rules of nftables table {table}")) {
        Ok(messages) => messages,
        Err(e) if e.is_not_found() => return Ok(None),
        Err(e) => return Err(e),
    };
    // Old kernels do not filter by table.
    let ours = messages
        .iter()
        .filter(|m| m.attributes(HEAD_BYTES).text(RULE_TABLE) == Some(table));
    Ok(Some(ours.filter_map(WrittenRule::parse).collect()))
}

/// Whether all these base chains are there, each on its hook.
pub(super) fn has_chains(socket: &mut Socket, table: &str, chains: &[Chain]) -> Result<bool> {
    let messages = socket.dump(
        |request| dump_request(request, Kind::GetChain, FAMILY_INET),
        "read nftables chains",
    )?;
    let shown: Vec<(String, Option<u32>)> = messages
        .iter()
        .map(|message| message.attributes(HEAD_BYTES))
        .filter(|attributes| attributes.text(CHAIN_TABLE) == Some(table))
        .map(|attributes| {
            let hook = attributes
                .nested(CHAIN_HOOK)
                .and_then(|hook| hook.u32_be(HOOK_NUMBER));
            (attributes.text(CHAIN_NAME).unwrap_or_default().to_owned(), hook)
        })
        .collect();
    Ok(chains.iter().all(|c| {
        shown
            .iter()
            .any(|(name, hook)| name == c.name && *hook == Some(c.hook))
    }))
}

pub(crate) fn dump_request(request: &mut Request, kind: Kind, family: u8) {
    request.begin(kind.number(), 0, &chain_head(family));
}

fn comment(attributes: Attributes<'_>) -> Option<String> {
    let data = attributes.get(RULE_USERDATA)?;
    let (kind, length) = (*data.first()?, usize::from(*data.get(1)?));
    if kind != USERDATA_COMMENT {
        return None;
    }
    let text = data.get(2..2 + length)?;
    Some(String::from_utf8_lossy(text.strip_suffix(&[0]).unwrap_or(text)).into_owned())
}
