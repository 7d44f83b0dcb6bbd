//! Names the kernel module that a refused request needed. The kernel reports only ENOENT, EOPNOTSUPP or EINVAL.

use super::decode::{Attributes, Message};

const HEADER_BYTES: usize = 16;
const LINK_HEAD_BYTES: usize = 16;
const NETFILTER_HEAD_BYTES: usize = 4;
const BATCH_BEGIN: u16 = 0x10;
const CONNTRACK: u16 = 1;
const NFTABLES: u16 = 10;
const NEW_CHAIN: u16 = NFTABLES << 8 | 3;
const NEW_RULE: u16 = NFTABLES << 8 | 6;
const CHAIN_TYPE: u16 = 7;
const RULE_EXPRESSIONS: u16 = 4;
const DUMP: u16 = libc::NLM_F_DUMP as u16;

pub(super) fn advice(module: &str) -> String {
    format!("the kernel module {module} is missing: load it with modprobe, or boot a kernel that has it")
}

/// `text` is the kernel's own explanation.
pub(super) fn of_link(request: &Message, text: Option<&str>) -> Option<String> {
    if request.kind != libc::RTM_NEWLINK || text != Some("Unknown device type") {
        return None;
    }
    let info = request.attributes(LINK_HEAD_BYTES).nested(libc::IFLA_LINKINFO)?;
    let kind = info.text(libc::IFLA_INFO_KIND)?;
    Some(if kind == "vlan" { "8021q" } else { kind }.to_owned())
}

/// `offset` is where the refused attribute starts in the request. Older kernels omit it, and then all candidates are named.
pub(super) fn of_netfilter(request: &Message, errno: i32, offset: Option<u32>) -> Option<String> {
    let attributes = request.attributes(NETFILTER_HEAD_BYTES);
    let refused = offset.and_then(|offset| {
        let rest = request.body.get((offset as usize).checked_sub(HEADER_BYTES)?..)?;
        Attributes(rest).iter().next().map(|(_, value)| value)
    });
    let is_refused = |value: &[u8]| refused.is_none_or(|refused| refused == value);
    match (request.kind, errno) {
        (BATCH_BEGIN, libc::EOPNOTSUPP) => Some("nf_tables".into()),
        (NEW_CHAIN, libc::ENOENT) => {
            let kind = attributes.get(CHAIN_TYPE)?;
            (kind == b"nat\0" && is_refused(kind)).then(|| "nft_chain_nat".into())
        }
        (NEW_RULE, libc::ENOENT) => {
            let expressions = attributes.nested(RULE_EXPRESSIONS)?.iter();
            let modules: Vec<String> = expressions
                .filter(|(_, value)| is_refused(value))
                .filter_map(|(_, value)| of_expression(Attributes(value)))
                .collect();
            (!modules.is_empty()).then(|| modules.join(" or "))
        }
        (kind, libc::EINVAL) if request.flags & DUMP == DUMP => match kind >> 8 {
            CONNTRACK => Some("nf_conntrack_netlink".into()),
            NFTABLES => Some("nf_tables".into()),
            _ => None,
        },
        _ => None,
    }
}

/// `None` for the expressions that are part of `nf_tables`.
fn of_expression(expression: Attributes<'_>) -> Option<String> {
    Some(match expression.text(1)? {
        name @ ("ct" | "masq" | "nat" | "numgen") => format!("nft_{name}"),
        name @ ("fib" | "reject") => format!("nft_{name}_inet"),
        "fwd" => "nft_fwd_netdev".into(),
        "match" | "target" => format!("nft_compat or xt_{}", expression.nested(2)?.text(1)?),
        _ => return None,
    })
}
