//! Errors of a node's membership. The constants are Docker's texts, where it has one.

use shoal_api_backend::Error;
use shoal_raft_consensus::StartError;

pub(crate) use shoal_node_manager::error::{
    BAD_TOKEN, argument, certificate, no_leader, propose, refusal, rpc, status,
};

pub(crate) const NOT_A_MANAGER: &str = "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to \
                                        connect this node to swarm and try again.";
pub(crate) const WORKER: &str = "This node is not a swarm manager. Worker nodes can't be used to view or modify cluster state. \
                                 Please run this command on a manager node or promote the current node to a manager.";
pub(crate) const ALREADY: &str = "This node is already part of a swarm. Use \"docker swarm leave\" to leave this swarm and join another \
                                  one.";
pub(crate) const LEAVE_CLOSED_LOG: &str = "This node is a manager that could not open its Raft log. Leaving erases that log. Use `--force` \
                                           to ignore this message.";
pub(crate) const LEAVE_DEMOTING: &str = "This node was demoted, but is still a manager. Repeat the command when `shoal node ls` shows it \
                                         as a worker, which needs a majority of the managers.";
pub(crate) const NOT_PART: &str = "This node is not part of a swarm";

/// Why this node could not join or leave a cluster, or resume its membership.
#[derive(Debug, thiserror::Error)]
pub enum SwarmError {
    #[error("{path}: {source}", path = path.display())]
    File {
        path: std::path::PathBuf,
        source: std::io::Error,
    },
    #[error("invalid swarm state in {path}: {source}", path = path.display())]
    State {
        path: std::path::PathBuf,
        source: serde_json::Error,
    },
    #[error("this node's certificate is missing from {}", .0.display())]
    NoCertificate(std::path::PathBuf),
    #[error(transparent)]
    Certificates(#[from] shoal_node_drivers_certs::Error),
    #[error(transparent)]
    Autolock(#[from] shoal_node_manager::autolock::AutolockError),
    #[error(
        "Swarm is encrypted and needs to be unlocked before it can be used. Please use \"docker swarm unlock\" to unlock it."
    )]
    Locked,
    #[error("could not start the manager: {0}")]
    Consensus(#[from] StartError),
    #[error(
        "this manager's Raft log is damaged, so it runs as a worker: {0}; fix: start any other managers, whose quorum sends it a new log; without a quorum, run `shoal swarm init --force-new-cluster` on another manager, or recover from a backup with `shoal backup recover`"
    )]
    DamagedLog(String),
    #[error("cannot listen on {addr}: {source}")]
    Listen { addr: String, source: std::io::Error },
    #[error("could not start the agent: {0}")]
    Agent(#[source] std::io::Error),
    /// The managers' reason, formatted as Docker shows it.
    #[error("rpc error: code = PermissionDenied desc = {0}")]
    Removed(String),
    #[error(transparent)]
    Refused(#[from] Error),
}

impl SwarmError {
    pub fn is_disk_full(&self) -> bool {
        let full = |source: &std::io::Error| source.kind() == std::io::ErrorKind::StorageFull;
        match self {
            SwarmError::File { source, .. } | SwarmError::Agent(source) => full(source),
            SwarmError::Certificates(shoal_node_drivers_certs::Error::File { source, .. }) => full(source),
            SwarmError::Consensus(error) => error.is_disk_full(),
            _ => false,
        }
    }
}

impl From<SwarmError> for Error {
    fn from(error: SwarmError) -> Error {
        match error {
            SwarmError::Refused(error) => error,
            SwarmError::Locked => Error::unavailable(error.to_string()),
            other => Error::system(other.to_string()),
        }
    }
}
