//! A parsed template and its dialect.

use gotmpl::parse::{DefineNode, ListNode};

/// Decides the cases in which Go's result differs from that of released versions of `shoal`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Dialect {
    Docker,
    /// Structs, times, durations, file modes and bytes print as they are in the JSON.
    Shoal,
}

pub struct Template {
    pub(super) root: ListNode,
    pub(super) defined: Vec<DefineNode>,
    pub(super) dialect: Dialect,
}
