//! The form in which Raft's values are stored and sent. It is that of every release, and the names of the fields are part of it.
//!
//! openraft's feature `serde` is off, so no update of that crate can change a byte.

use crate::types::{self, CommittedLeaderId, Member, Payload};
use openraft::EntryPayload;
use openraft::errors::NodeNotFound;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Serialize, Deserialize)]
pub struct LogId {
    #[serde(rename = "leader_id")]
    term: u64,
    index: u64,
}

impl From<types::LogId> for LogId {
    fn from(id: types::LogId) -> Self {
        Self {
            term: id.leader_id.term,
            index: id.index,
        }
    }
}

impl From<LogId> for types::LogId {
    fn from(id: LogId) -> Self {
        Self::new(CommittedLeaderId::new(id.term), id.index)
    }
}

#[derive(Serialize, Deserialize)]
pub struct Vote {
    leader_id: LeaderId,
    committed: bool,
}

#[derive(Serialize, Deserialize)]
struct LeaderId {
    term: u64,
    voted_for: u64,
}

impl From<types::Vote> for Vote {
    fn from(vote: types::Vote) -> Self {
        let types::LeaderId { term, voted_for } = vote.leader_id;
        Self {
            leader_id: LeaderId { term, voted_for },
            committed: vote.committed,
        }
    }
}

impl From<Vote> for types::Vote {
    fn from(vote: Vote) -> Self {
        let LeaderId { term, voted_for } = vote.leader_id;
        Self {
            leader_id: types::LeaderId { term, voted_for },
            committed: vote.committed,
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Entry {
    log_id: LogId,
    payload: Content,
}

#[derive(Serialize, Deserialize)]
enum Content {
    Blank,
    Normal(Payload),
    Membership(Membership),
}

impl From<types::Entry> for Entry {
    fn from(entry: types::Entry) -> Self {
        Self {
            log_id: entry.log_id.into(),
            payload: match entry.payload {
                EntryPayload::Blank => Content::Blank,
                EntryPayload::Normal(payload) => Content::Normal(payload),
                EntryPayload::Membership(membership) => Content::Membership(Membership(membership)),
            },
        }
    }
}

impl From<Entry> for types::Entry {
    fn from(entry: Entry) -> Self {
        Self {
            log_id: entry.log_id.into(),
            payload: match entry.payload {
                Content::Blank => EntryPayload::Blank,
                Content::Normal(payload) => EntryPayload::Normal(payload),
                Content::Membership(membership) => EntryPayload::Membership(membership.0),
            },
        }
    }
}

/// Decoding fails if a voter is not among the nodes.
#[derive(Clone, Serialize, Deserialize)]
#[serde(into = "Members", try_from = "Members")]
struct Membership(types::Membership);

#[derive(Serialize, Deserialize)]
struct Members {
    /// The voters: two sets during a change.
    configs: Vec<BTreeSet<u64>>,
    nodes: BTreeMap<u64, Member>,
}

impl From<Membership> for Members {
    fn from(Membership(membership): Membership) -> Self {
        Self {
            configs: membership.get_joint_config().clone(),
            nodes: membership.nodes().map(|(id, node)| (*id, node.clone())).collect(),
        }
    }
}

impl TryFrom<Members> for Membership {
    type Error = NodeNotFound<u64>;

    fn try_from(members: Members) -> Result<Self, Self::Error> {
        types::Membership::new(members.configs, members.nodes).map(Self)
    }
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotMeta {
    last_log_id: Option<LogId>,
    last_membership: StoredMembership,
    /// Always empty.
    #[serde(default)]
    snapshot_id: String,
}

#[derive(Serialize, Deserialize)]
struct StoredMembership {
    log_id: Option<LogId>,
    membership: Membership,
}

impl From<types::SnapshotMeta> for SnapshotMeta {
    fn from(meta: types::SnapshotMeta) -> Self {
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: StoredMembership {
                log_id: meta.last_membership.log_id().map(Into::into),
                membership: Membership(meta.last_membership.membership().clone()),
            },
            snapshot_id: String::new(),
        }
    }
}

impl From<SnapshotMeta> for types::SnapshotMeta {
    fn from(meta: SnapshotMeta) -> Self {
        let StoredMembership { log_id, membership } = meta.last_membership;
        Self {
            last_log_id: meta.last_log_id.map(Into::into),
            last_membership: types::StoredMembership::new(log_id.map(Into::into), membership.0),
        }
    }
}
