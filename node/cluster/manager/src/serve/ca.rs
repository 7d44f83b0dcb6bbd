//! Certificates for those who may have them.

use super::{ServerState, to_status};
use crate::authority::{self, Granted};
use crate::convert::node::{availability_from, role};
use shoal_api_wire::ca::ca_client::CaClient;
use shoal_api_wire::ca::ca_server::Ca;
use shoal_api_wire::ca::{IssueRequest, IssueResponse, RenewRequest, RootRequest, RootResponse};
use shoal_api_wire::removed;
use shoal_node_drivers_certs::{Identity, Peer};
use shoal_raft_objects::{NodeDescription, NodeId, Role, codec};
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub struct Service(pub Arc<ServerState>);

#[tonic::async_trait]
impl Ca for Service {
    async fn root(&self, _: Request<RootRequest>) -> Result<Response<RootResponse>, Status> {
        Ok(Response::new(RootResponse {
            root_pem: self.0.credentials.root_pem(),
        }))
    }

    async fn issue(&self, request: Request<IssueRequest>) -> Result<Response<IssueResponse>, Status> {
        let manager = self.0.manager()?;
        let addr = ServerState::addr(request.extensions());
        let request = request.into_inner();
        let (leader, is_self) = manager.ledger.leader().await.map_err(to_status)?;
        if !is_self {
            let channel = manager.ledger.peers.channel(&leader.addr)?;
            return CaClient::new(channel).issue(request).await;
        }
        let availability = availability_from(&request.availability).map_err(to_status)?;
        let mut description: NodeDescription = if request.description.is_empty() {
            NodeDescription::default()
        } else {
            codec::decode(&request.description).map_err(|e| Status::invalid_argument(e.to_string()))?
        };
        // They are stored from the node's session, which bounds them.
        description.conditions = Vec::new();
        description.boot = None;
        let granted = authority::admit(
            &manager.ledger,
            &request.csr_pem,
            &request.token,
            availability,
            description,
            addr.map(|a| a.ip().to_string()).unwrap_or_default(),
        )
        .await
        .map_err(to_status)?;
        Ok(Response::new(answer(granted, manager.ledger.managers())))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<IssueResponse>, Status> {
        // A node that was demoted still shows its manager's certificate, which is revoked: it may fetch the next one
        // with it, and nothing else. A node that was removed may not even that.
        let expired = request
            .extensions()
            .get::<Peer>()
            .and_then(|peer| peer.expired.clone());
        let caller = match &expired {
            Some(identity) => self.recognize(identity).await?,
            None => self.0.named(request.extensions())?,
        };
        let manager = self.0.manager()?;
        let mut request = request.into_inner();
        let node = if request.on_behalf_of.is_empty() {
            if expired.is_none() {
                self.check_not_replaced(&caller).await?;
            }
            request.shown_serial = caller.serial;
            caller.node
        } else if caller.role == Role::Manager && expired.is_none() && !self.0.is_revoked(&caller) {
            NodeId::from(request.on_behalf_of.as_str())
        } else {
            return Err(Status::permission_denied(
                "only a manager may ask on behalf of another node",
            ));
        };
        let (leader, is_self) = manager.ledger.leader().await.map_err(to_status)?;
        if !is_self {
            request.on_behalf_of = node.to_string();
            let channel = manager.ledger.peers.channel(&leader.addr)?;
            return CaClient::new(channel).renew(request).await;
        }
        match authority::renew(&manager.ledger, &request.csr_pem, &node, &request.shown_serial).await {
            Ok(Some(granted)) => Ok(Response::new(answer(granted, manager.ledger.managers()))),
            Ok(None) => Err(removed::status(node.as_str())),
            Err(error) => Err(to_status(error)),
        }
    }
}

impl Service {
    async fn check_not_replaced(&self, caller: &Identity) -> Result<(), Status> {
        let manager = self.0.manager()?;
        let state = manager.ledger.current().await.map_err(to_status)?;
        match state.node(&caller.node) {
            Some(node) if !authority::may_renew(node, caller) => Err(Status::permission_denied(format!(
                "this certificate of node {} was replaced: leave the swarm and join it again",
                caller.node
            ))),
            _ => Ok(()),
        }
    }

    /// The holder of an expired certificate, if the cluster still knows it by that one.
    async fn recognize(&self, expired: &Identity) -> Result<Identity, Status> {
        let identity = self.0.of_this_swarm(expired.clone())?;
        let state = self.0.manager()?.ledger.current().await.map_err(to_status)?;
        match state.node(&identity.node) {
            None => Err(removed::status(identity.node.as_str())),
            Some(node) if authority::may_renew_expired(node, &identity) => Ok(identity),
            Some(_) => Err(Status::permission_denied(format!(
                "this certificate of node {} has expired and was replaced: leave the swarm and join it again",
                identity.node
            ))),
        }
    }
}

fn answer(Granted { certificate, cluster }: Granted, managers: Vec<(String, String)>) -> IssueResponse {
    let holder = certificate.identity;
    let unlock_key = cluster
        .unlock_key
        .clone()
        .filter(|_| holder.role == Role::Manager);
    IssueResponse {
        certificate_pem: certificate.chain_pem,
        root_pem: cluster.ca.trusted_pem(),
        node_id: holder.node.to_string(),
        cluster_id: cluster.id.to_string(),
        role: role(holder.role).to_owned(),
        managers: managers.into_iter().map(|(_, addr)| addr).collect(),
        unlock_key: unlock_key.map(|key| key.0).unwrap_or_default(),
    }
}
