//! Checks whether a given manager is at an address.

use crate::swarm::raft::connect;
use shoal_api_wire::channel;
use shoal_api_wire::membership::membership_client::MembershipClient;
use shoal_api_wire::membership::{LocateRequest, LocateResponse};
use shoal_node_drivers_certs::Credentials;
use shoal_node_manager::serve::Candidate;
use std::time::Duration;

const CALL_TIMEOUT: Duration = Duration::from_secs(4);

/// The manager's response, if its certificate is shown at that address. `own` is the address of the asking manager, or empty.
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
    let request = LocateRequest {
        addr: own,
        dialed: candidate.addr.clone(),
    };
    let response = tokio::time::timeout(CALL_TIMEOUT, client.locate(request)).await;
    Some((candidate, response.ok()?.ok()?.into_inner()))
}
