//! What Raft stores and sends has the bytes that the releases use.
//!
//! `released.txt` holds these values as openraft 0.10.0-alpha.37 encodes them, which is in all releases up to 0.4.0. It never changes.

use openraft::EntryPayload;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft_rt_tokio::TokioRuntime;
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_raft_consensus::engine::{self, Body};
use shoal_raft_log::records;
use shoal_raft_log::types::{
    CommittedLeaderId, Entry, LogId, Member, Membership, Payload, SnapshotMeta, StoredMembership, TypeConfig,
    Vote,
};
use shoal_raft_objects::{NodeId, codec};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

type C = TypeConfig<TokioRuntime>;

/// A Raft id of the second epoch.
const LATE: u64 = 1_000_000_000_007;

fn id(index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(3), index)
}

fn leader() -> Vote {
    Vote::new_committed(4, LATE)
}

fn candidate() -> Vote {
    Vote::new(5, 11)
}

/// In the middle of a change, and with a learner.
fn membership() -> Membership {
    let member = |n: u64| Member {
        node: NodeId::new(format!("node{n}")),
        addr: format!("host{n}:2377"),
    };
    let nodes = BTreeMap::from([(1, member(1)), (11, member(2)), (LATE, member(3))]);
    Membership::new(vec![BTreeSet::from([1]), BTreeSet::from([1, LATE])], nodes).unwrap()
}

fn entries() -> Vec<Entry> {
    let payloads = [
        EntryPayload::Blank,
        EntryPayload::Normal(Payload(vec![1, 0x80].into())),
        EntryPayload::Membership(membership()),
    ];
    let entry = |(payload, index)| Entry {
        log_id: id(index),
        payload,
    };
    payloads.into_iter().zip(300..).map(entry).collect()
}

fn meta() -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(id(LATE)),
        last_membership: StoredMembership::new(Some(id(302)), membership()),
    }
}

fn assert_released(name: &str, bytes: &[u8]) {
    let mut lines = include_str!("released.txt").lines();
    let released = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    assert_eq!(Some(&*bytes.escape_ascii().to_string()), released, "{name}");
}

fn stored<R, T>(name: &str, value: T)
where
    R: Serialize + DeserializeOwned + From<T> + Into<T>,
    T: Clone + PartialEq + Debug,
{
    let bytes = codec::encode(&R::from(value.clone())).unwrap();
    assert_released(name, &bytes);
    let read: T = codec::decode::<R>(&bytes).unwrap().into();
    assert_eq!(read, value, "{name}");
}

fn sent<T: Body>(name: &str, value: T) {
    let bytes = engine::encode(value).unwrap();
    assert_released(name, &bytes);
    let received: T = engine::decode(&bytes).unwrap();
    assert_eq!(engine::encode(received).unwrap(), bytes, "{name}");
}

#[test]
fn records_have_the_released_bytes() {
    stored::<records::LogId, _>("log id", id(300));
    stored::<records::Vote, _>("leader's vote", leader());
    stored::<records::Vote, _>("candidate's vote", candidate());
    for (name, entry) in ["blank entry", "proposal", "membership"]
        .into_iter()
        .zip(entries())
    {
        stored::<records::Entry, _>(name, entry);
    }
    stored::<records::SnapshotMeta, _>("snapshot", meta());
    stored::<records::SnapshotMeta, _>("empty snapshot", SnapshotMeta::default());
}

#[test]
fn messages_have_the_released_bytes() {
    let append = |prev_log_id, entries, leader_commit| AppendEntriesRequest::<C> {
        vote: leader(),
        prev_log_id,
        entries,
        leader_commit,
    };
    sent("entries", append(Some(id(299)), entries(), Some(id(298))));
    sent("first heartbeat", append(None, Vec::new(), None));
    sent::<AppendResult<C>>("appended", Ok(Some(id(302))));
    sent::<AppendResult<C>>("nothing appended", Ok(None));
    sent::<AppendResult<C>>(
        "conflict",
        Err(AppendError::Conflict {
            log_id: id(299),
            hint: None,
        }),
    );
    sent::<AppendResult<C>>("higher vote", Err(AppendError::HigherVote(candidate())));

    sent("vote request", VoteRequest::<C>::new(candidate(), None));
    let mut request = VoteRequest::<C>::new(candidate(), Some(id(302)));
    request.leadership_transfer_from = Some(leader());
    sent("vote request after a transfer", request);
    sent(
        "vote granted",
        VoteResponse::<C>::new(candidate(), Some(id(302)), true),
    );
    sent("vote refused", VoteResponse::<C>::new(leader(), None, false));

    sent("snapshot header", (leader(), meta()));
    sent("snapshot installed", SnapshotResponse::<C>::new(leader()));

    sent(
        "transfer",
        TransferLeaderRequest::<C>::new(leader(), 11, Some(id(302))),
    );
    sent::<TransferLeaderResponse<C>>("transferred", Ok(()));
    let (expected, actual) = (leader(), candidate());
    sent::<TransferLeaderResponse<C>>(
        "vote changed",
        Err(TransferLeaderError::VoteChanged { expected, actual }),
    );
    let (expected, actual) = (Some(id(302)), None);
    sent::<TransferLeaderResponse<C>>(
        "log not flushed",
        Err(TransferLeaderError::LogNotFlushed { expected, actual }),
    );
}
