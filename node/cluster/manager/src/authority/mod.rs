//! The cluster's certificate authority at work: who may have which certificate.

mod expiry;
mod replacement;
mod revocation;
pub mod rotation;
mod signer;

pub(crate) use expiry::{is_manager_on_record, may_renew_expired};
pub(crate) use replacement::{confirms, is_retired, may_renew, retire_previous};
pub use revocation::revoke;
pub(crate) use revocation::{banish, is_refused};
pub use signer::{Signed, sign_locally};

use crate::ids::{Ids, now};
use crate::ledger::{Ledger, WriteError};
use crate::{error, feature_level};
use shoal_api_backend::{Error, Result};
use shoal_node_drivers_certs::Token;
use shoal_raft_objects::node::NodeStatus;
use shoal_raft_objects::{Availability, Cluster, Node, NodeDescription, NodeId, NodeSpec, Refusal, Write};
use std::sync::Arc;

/// A certificate that was made, and the cluster as it was then.
pub(crate) struct Granted {
    pub certificate: Signed,
    pub cluster: Arc<Cluster>,
}

/// Gives a newcomer that shows a valid token a certificate, and the cluster its node. On the leader.
pub(crate) async fn admit(
    ledger: &Ledger,
    csr_pem: &str,
    token: &str,
    availability: Availability,
    description: NodeDescription,
    addr: String,
) -> Result<Granted> {
    loop {
        let state = ledger.current().await?;
        let cluster = state.cluster().ok_or_else(error::not_ready)?;
        let grant = Token::parse(token)
            .ok()
            .and_then(|token| token.grants(&cluster.tokens));
        let (role, claims) = grant.ok_or_else(|| error::argument(error::BAD_TOKEN))?;
        if claims.expires.is_some_and(|expires| expires < now()) {
            return Err(error::argument(format!(
                "{}: this one has expired",
                error::BAD_TOKEN
            )));
        }
        feature_level::admits(cluster, &description, role)?;
        let mut node = Node {
            id: NodeId::draw(&mut Ids),
            spec: NodeSpec {
                role,
                availability,
                labels: claims.labels,
                ..Default::default()
            },
            role,
            description: description.clone(),
            status: NodeStatus {
                addr: addr.clone(),
                since: ledger.now().clock,
                ..Default::default()
            },
            ..Default::default()
        };
        // `addr` may be that of a forwarding manager, whose encrypted traffic would go to this key. The first session reports both.
        node.description.data_path_key.clear();
        let certificate = signer::sign(cluster, ledger.peers.credentials(), csr_pem, &node.id, role).await?;
        certificate.record(&mut node);
        if let Some(granted) = commit(ledger, cluster, certificate, Write::Create(node.into())).await? {
            return Ok(granted);
        }
    }
}

/// Gives a node a new certificate in the role that it has now; none to one that is not part of the cluster. `shown_serial` is
/// of the certificate that it asks with. On the leader.
pub(crate) async fn renew(
    ledger: &Ledger,
    csr_pem: &str,
    node: &NodeId,
    shown_serial: &str,
) -> Result<Option<Granted>> {
    let mut first_seen: Option<String> = None;
    loop {
        let state = ledger.current().await?;
        let cluster = state.cluster().ok_or_else(error::not_ready)?;
        let Some(known) = state.node(node) else {
            return Ok(None);
        };
        // A request that timed out must not displace the certificate that its retry has obtained.
        let last = known.certificate_serial.as_str();
        let overtaken = first_seen.get_or_insert_with(|| last.to_owned()).as_str() != last;
        let retired = known.previous_retired && known.previous_serial == shown_serial && shown_serial != last;
        if overtaken || retired {
            return Err(Error::unavailable(format!(
                "another request has renewed the certificate of node {node}"
            )));
        }
        let certificate =
            signer::sign(cluster, ledger.peers.credentials(), csr_pem, node, known.role).await?;
        let mut changed = Node::clone(known);
        changed.previous_serial = shown_serial.to_owned();
        changed.previous_retired = false;
        certificate.record(&mut changed);
        let write = Write::Update {
            object: changed.into(),
            touched: known.meta.touched,
        };
        if let Some(granted) = commit(ledger, cluster, certificate, write).await? {
            return Ok(Some(granted));
        }
    }
}

/// Writes the node, unless it or the cluster's root changed while the certificate was signed.
async fn commit(
    ledger: &Ledger,
    cluster: &Arc<Cluster>,
    certificate: Signed,
    node: Write,
) -> Result<Option<Granted>> {
    // Changes nothing, but is refused if the cluster object has changed.
    let unchanged = Write::Update {
        object: Cluster::clone(cluster).into(),
        touched: cluster.meta.touched,
    };
    match ledger.write(vec![unchanged, node]).await {
        Ok(_) => Ok(Some(Granted {
            certificate,
            cluster: cluster.clone(),
        })),
        Err(WriteError::Refused(Refusal::Stale { .. })) => Ok(None),
        Err(other) => Err(other.into()),
    }
}
