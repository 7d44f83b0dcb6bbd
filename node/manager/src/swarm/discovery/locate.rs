//! Asking one address whether a certain manager is there.

use crate::swarm::raft::connect;
use shoal_api_wire::channel;
use shoal_api_wire::membership::membership_client::MembershipClient;
use shoal_api_wire::membership::{LocateRequest, LocateResponse};
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::NodeId;
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// An address at which a manager may be.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Candidate {
    pub node: NodeId,
    /// `host:port`
    pub addr: String,
}

/// The manager's answer, if its certificate is shown at that address. `own` is the address of the asking manager, or empty.
pub(super) async fn locate(
    credentials: Credentials,
    candidate: Candidate,
    own: String,
) -> Option<(Candidate, LocateResponse)> {
    let node = candidate.node.clone();
    let channel = channel::lazy(&candidate.addr, move |addr| {
        let (credentials, node) = (credentials.clone(), node.clone());
        async move { connect(&credentials, &node, &addr).await }
    });
    let mut client = MembershipClient::new(channel.ok()?);
    let answer = tokio::time::timeout(CALL_TIMEOUT, client.locate(LocateRequest { addr: own })).await;
    Some((candidate, answer.ok()?.ok()?.into_inner()))
}
