//! The form of the messages between managers. It is that of every release, and the names of the fields are part of it.

use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use openraft::type_config::AsyncRuntime;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_raft_log::records::{Entry, LogId, SnapshotMeta, Vote};
use shoal_raft_log::types::{self, TypeConfig};
use shoal_raft_objects::codec;

/// A request or a response of openraft that travels as `Form`.
pub trait Body {
    type Form: Serialize + DeserializeOwned;

    fn into_form(self) -> Self::Form;
    fn from_form(form: Self::Form) -> Self;
}

pub fn encode(body: impl Body) -> Result<Vec<u8>, codec::Error> {
    codec::encode(&body.into_form())
}

pub fn decode<T: Body>(bytes: &[u8]) -> Result<T, codec::Error> {
    codec::decode(bytes).map(T::from_form)
}

/// Entries, or a heartbeat.
#[derive(Serialize, Deserialize)]
pub struct Append {
    vote: Vote,
    prev_log_id: Option<LogId>,
    entries: Vec<Entry>,
    leader_commit: Option<LogId>,
}

impl<RT: AsyncRuntime> Body for AppendEntriesRequest<TypeConfig<RT>> {
    type Form = Append;

    fn into_form(self) -> Append {
        Append {
            vote: self.vote.into(),
            prev_log_id: self.prev_log_id.map(Into::into),
            entries: self.entries.into_iter().map(Into::into).collect(),
            leader_commit: self.leader_commit.map(Into::into),
        }
    }

    fn from_form(form: Append) -> Self {
        Self {
            vote: form.vote.into(),
            prev_log_id: form.prev_log_id.map(Into::into),
            entries: form.entries.into_iter().map(Into::into).collect(),
            leader_commit: form.leader_commit.map(Into::into),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub enum AppendRefusal {
    /// Without openraft's hint, so the leader searches for the end of the common log.
    Conflict(LogId),
    HigherVote(Vote),
}

impl<RT: AsyncRuntime> Body for Result<Option<types::LogId>, AppendError<TypeConfig<RT>>> {
    type Form = Result<Option<LogId>, AppendRefusal>;

    fn into_form(self) -> Self::Form {
        match self {
            Ok(last) => Ok(last.map(Into::into)),
            Err(AppendError::Conflict { log_id, .. }) => Err(AppendRefusal::Conflict(log_id.into())),
            Err(AppendError::HigherVote(vote)) => Err(AppendRefusal::HigherVote(vote.into())),
        }
    }

    fn from_form(form: Self::Form) -> Self {
        match form {
            Ok(last) => Ok(last.map(Into::into)),
            Err(AppendRefusal::Conflict(at)) => Err(AppendError::Conflict {
                log_id: at.into(),
                hint: None,
            }),
            Err(AppendRefusal::HigherVote(vote)) => Err(AppendError::HigherVote(vote.into())),
        }
    }
}

/// Asks for a vote or a pre-vote.
#[derive(Serialize, Deserialize)]
pub struct Candidacy {
    vote: Vote,
    last_log_id: Option<LogId>,
    #[serde(default)]
    leadership_transfer: bool,
}

impl<RT: AsyncRuntime> Body for VoteRequest<TypeConfig<RT>> {
    type Form = Candidacy;

    fn into_form(self) -> Candidacy {
        Candidacy {
            vote: self.vote.into(),
            last_log_id: self.last_log_id.map(Into::into),
            leadership_transfer: self.leadership_transfer_from.is_some(),
        }
    }

    fn from_form(form: Candidacy) -> Self {
        let vote: types::Vote = form.vote.into();
        Self {
            vote,
            last_log_id: form.last_log_id.map(Into::into),
            // The message does not name the leader that hands over. `Node::vote` replaces this value.
            leadership_transfer_from: form.leadership_transfer.then_some(vote),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct Ballot {
    vote: Vote,
    vote_granted: bool,
    last_log_id: Option<LogId>,
}

impl<RT: AsyncRuntime> Body for VoteResponse<TypeConfig<RT>> {
    type Form = Ballot;

    fn into_form(self) -> Ballot {
        Ballot {
            vote: self.vote.into(),
            vote_granted: self.vote_granted,
            last_log_id: self.last_log_id.map(Into::into),
        }
    }

    fn from_form(form: Ballot) -> Self {
        Self {
            vote: form.vote.into(),
            vote_granted: form.vote_granted,
            last_log_id: form.last_log_id.map(Into::into),
        }
    }
}

/// Precedes the chunks of a snapshot.
impl Body for (types::Vote, types::SnapshotMeta) {
    type Form = (Vote, SnapshotMeta);

    fn into_form(self) -> Self::Form {
        (self.0.into(), self.1.into())
    }

    fn from_form((vote, meta): Self::Form) -> Self {
        (vote.into(), meta.into())
    }
}

#[derive(Serialize, Deserialize)]
pub struct SnapshotReceipt {
    vote: Vote,
}

impl<RT: AsyncRuntime> Body for SnapshotResponse<TypeConfig<RT>> {
    type Form = SnapshotReceipt;

    fn into_form(self) -> SnapshotReceipt {
        SnapshotReceipt {
            vote: self.vote.into(),
        }
    }

    fn from_form(form: SnapshotReceipt) -> Self {
        Self::new(form.vote.into())
    }
}

#[derive(Serialize, Deserialize)]
pub struct Transfer {
    from_leader: Vote,
    to_node_id: u64,
    last_log_id: Option<LogId>,
}

impl<RT: AsyncRuntime> Body for TransferLeaderRequest<TypeConfig<RT>> {
    type Form = Transfer;

    fn into_form(self) -> Transfer {
        Transfer {
            from_leader: (*self.from_leader()).into(),
            to_node_id: *self.to_node_id(),
            last_log_id: self.last_log_id().copied().map(Into::into),
        }
    }

    fn from_form(form: Transfer) -> Self {
        Self::new(
            form.from_leader.into(),
            form.to_node_id,
            form.last_log_id.map(Into::into),
        )
    }
}

#[derive(Serialize, Deserialize)]
pub enum TransferRefusal {
    VoteChanged {
        expected: Vote,
        actual: Vote,
    },
    LogNotFlushed {
        expected: Option<LogId>,
        actual: Option<LogId>,
    },
}

impl<RT: AsyncRuntime> Body for Result<(), TransferLeaderError<TypeConfig<RT>>> {
    type Form = Result<(), TransferRefusal>;

    fn into_form(self) -> Self::Form {
        self.map_err(|error| match error {
            TransferLeaderError::VoteChanged { expected, actual } => TransferRefusal::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            TransferLeaderError::LogNotFlushed { expected, actual } => TransferRefusal::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        })
    }

    fn from_form(form: Self::Form) -> Self {
        form.map_err(|refusal| match refusal {
            TransferRefusal::VoteChanged { expected, actual } => TransferLeaderError::VoteChanged {
                expected: expected.into(),
                actual: actual.into(),
            },
            TransferRefusal::LogNotFlushed { expected, actual } => TransferLeaderError::LogNotFlushed {
                expected: expected.map(Into::into),
                actual: actual.map(Into::into),
            },
        })
    }
}
