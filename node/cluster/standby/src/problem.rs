//! Errors as named problems, and their way from the standby to the owner.

use shoal_api_backend::{Class, Error};
use shoal_api_types::swarm::{StandbyProblem, StandbyProblemKind as Kind};
use shoal_node_points::Error as PointError;
use shoal_raft_objects::codec;
use std::fmt::Display;
use tonic::{Code, Status};

/// Messages are stored in Raft.
const MESSAGE_CHARS_MAX: usize = 1000;

pub type Result<T> = std::result::Result<T, StandbyProblem>;

pub fn new(kind: Kind, message: impl Display) -> StandbyProblem {
    let message = message.to_string().chars().take(MESSAGE_CHARS_MAX).collect();
    StandbyProblem { kind, message }
}

pub fn failed(message: impl Display) -> StandbyProblem {
    new(Kind::Failed, message)
}

pub fn unreachable(why: impl Display) -> StandbyProblem {
    new(Kind::Unreachable, format!("could not send to the standby: {why}"))
}

pub fn no_access(role: &str) -> StandbyProblem {
    new(
        Kind::NoNode,
        format!("the {role} has cluster-access off: turn it on, or exclude the node with a constraint"),
    )
}

pub fn daemon_stopped() -> StandbyProblem {
    new(
        Kind::DaemonStopped,
        "the replica keeps running, but nothing is copied while its node's daemon is stopped: start shoald there",
    )
}

pub fn of_store(error: Error) -> StandbyProblem {
    let kind = if shoal_node_volumes::is_full(&error) {
        Kind::StandbyFull
    } else {
        Kind::Failed
    };
    new(kind, format!("the standby could not store the copy: {error}"))
}

pub fn of_capture(error: PointError) -> StandbyProblem {
    let kind = match &error {
        PointError::Missing(_) => Kind::SourceMissing,
        PointError::Recreated(_) => Kind::SourceRecreated,
        PointError::TooSlow { .. } => Kind::FreezeTimeout,
        PointError::NoSpace { .. } => Kind::SourceFull,
        PointError::Other(error) if error.class == Class::NotImplemented => Kind::RestartNeeded,
        _ => Kind::Failed,
    };
    new(kind, error)
}

pub fn to_status(problem: &StandbyProblem) -> Status {
    let details = codec::encode(problem).unwrap_or_default();
    Status::with_details(Code::FailedPrecondition, problem.kind.name(), details.into())
}

pub fn of_status(status: Status) -> StandbyProblem {
    match codec::decode(status.details()) {
        Ok(StandbyProblem { kind, message }) => new(kind, message),
        Err(_) => unreachable(status.message()),
    }
}
