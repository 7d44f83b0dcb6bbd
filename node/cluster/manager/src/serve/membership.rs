//! Managers among themselves.

use super::{Candidate, ServerState, Sighting, to_status};
use crate::error;
use crate::manager::Manager;
use crate::peers::LEADER;
use shoal_api_wire::membership::membership_server::Membership;
use shoal_api_wire::membership::{
    ExamineRequest, ExamineResponse, HeardRequest, HeardResponse, JoinRequest, JoinResponse, LeaveRequest,
    LeaveResponse, LocateRequest, LocateResponse, Member, PokeRequest, PokeResponse, ProbeHostsRequest,
    ProbeHostsResponse, ProbeRequest, ProbeResponse, ProposeRequest, ProposeResponse, QueryImageRequest,
    QueryImageResponse,
};
use shoal_api_wire::removed;
use shoal_raft_consensus::ProposeError;
use shoal_raft_objects::{NodeId, Proposal, RaftId, codec};
use std::net::SocketAddr;
use std::sync::Arc;
use tonic::{Request, Response, Status};

pub struct Service(pub Arc<ServerState>);

#[tonic::async_trait]
impl Membership for Service {
    async fn examine(&self, request: Request<ExamineRequest>) -> Result<Response<ExamineResponse>, Status> {
        self.0.manager_caller(request.extensions())?;
        let manager = self.0.manager()?;
        let nodes = manager.examiner.ask(&manager.sessions, *request.get_ref()).await;
        Ok(Response::new(ExamineResponse { nodes }))
    }

    async fn probe_hosts(
        &self,
        request: Request<ProbeHostsRequest>,
    ) -> Result<Response<ProbeHostsResponse>, Status> {
        self.0.manager_caller(request.extensions())?;
        let manager = self.0.manager()?;
        let responds = manager
            .witnesses
            .query_own_session(request.get_ref())
            .await
            .unwrap_or_default();
        Ok(Response::new(ProbeHostsResponse { responds }))
    }

    async fn query_image(
        &self,
        request: Request<QueryImageRequest>,
    ) -> Result<Response<QueryImageResponse>, Status> {
        self.0.manager_caller(request.extensions())?;
        let manager = self.0.manager()?;
        let reports = manager.images.query_own_sessions(request.get_ref()).await;
        Ok(Response::new(QueryImageResponse { reports }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        let caller = self.0.manager_caller(request.extensions())?;
        let (_, manager) = self.0.known_caller(request.extensions()).await?;
        let from = ServerState::addr(request.extensions());
        let request = request.into_inner();
        let (leader, is_self) = manager.ledger.leader().await.map_err(to_status)?;
        if !is_self {
            // The leader must see the candidate's own certificate, so it is not asked on its behalf.
            return Err(leads(&leader.addr));
        }
        let addr = match (request.addr.strip_prefix(':'), from) {
            (Some(port), Some(from)) => match port.parse() {
                Ok(port) => std::net::SocketAddr::new(from.ip(), port).to_string(),
                Err(_) => return Err(Status::invalid_argument("invalid port")),
            },
            _ => request.addr,
        };
        let admitted = manager.admit(&caller.node, &addr).await.map_err(to_status)?;
        let members = admitted.members.iter().map(|m| Member {
            raft_id: m.peer.id.0,
            addr: m.peer.addr.clone(),
        });
        Ok(Response::new(JoinResponse {
            raft_id: admitted.id.0,
            members: members.collect(),
            addr,
        }))
    }

    async fn leave(&self, request: Request<LeaveRequest>) -> Result<Response<LeaveResponse>, Status> {
        let caller = self.0.manager_caller(request.extensions())?;
        let manager = self.0.manager()?;
        let (leader, is_self) = manager.ledger.leader().await.map_err(to_status)?;
        if !is_self {
            return Err(leads(&leader.addr));
        }
        manager.dismiss(&caller.node).await.map_err(to_status)?;
        Ok(Response::new(LeaveResponse {}))
    }

    async fn locate(&self, request: Request<LocateRequest>) -> Result<Response<LocateResponse>, Status> {
        // A revoked certificate is answered too: that is how a former manager learns of a recovery.
        let node = self.0.named(request.extensions())?.node;
        let manager = self.0.manager()?;
        let by_manager = self.0.manager_caller(request.extensions()).is_ok();
        let source = ServerState::addr(request.extensions());
        let LocateRequest { addr, dialed } = request.into_inner();
        // Nobody listens while the node starts or stops; the caller asks again.
        let report = |sighting| drop(self.0.callers.send(sighting));
        if !dialed.is_empty() && dialed != manager.ledger.consensus().me().addr {
            report(Sighting::Dialed {
                addr: dialed,
                by_manager,
            });
        }
        if by_manager {
            // Behind NAT, the caller may not know that its address was replaced.
            let observed = source
                .zip(addr.parse::<SocketAddr>().ok())
                .map(|(source, own)| SocketAddr::new(source.ip().to_canonical(), own.port()).to_string());
            for addr in observed.into_iter().chain([addr]) {
                report(Sighting::Reported(Candidate {
                    node: node.clone(),
                    addr,
                }));
            }
        }
        let (consensus, hints) = (manager.ledger.consensus(), &manager.ledger.peers.hints);
        let peers = consensus.members().into_iter().map(|member| member.peer);
        let managers = peers
            .chain([consensus.me().clone()])
            .map(|peer| (peer.node.to_string(), hints.get(&peer).unwrap_or(peer.addr)));
        Ok(Response::new(LocateResponse {
            raft_id: consensus.me().id.0,
            managers: managers.collect(),
        }))
    }

    async fn probe(&self, request: Request<ProbeRequest>) -> Result<Response<ProbeResponse>, Status> {
        self.0.manager_caller(request.extensions())?;
        Ok(Response::new(ProbeResponse {
            node_id: self.0.me().to_string(),
        }))
    }

    async fn propose(&self, request: Request<ProposeRequest>) -> Result<Response<ProposeResponse>, Status> {
        self.0.manager_caller(request.extensions())?;
        let manager = self.0.manager()?;
        let mut proposal: Proposal = codec::decode(&request.into_inner().proposal)
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        proposal.clock = manager.ledger.now().clock;
        match manager.ledger.consensus().propose(&proposal).await {
            Ok(applied) => Ok(Response::new(ProposeResponse {
                index: applied.index,
                refusal: Default::default(),
            })),
            Err(ProposeError::Refused(refusal)) => Ok(Response::new(ProposeResponse {
                index: 0,
                refusal: codec::encode(&refusal)
                    .map_err(|e| Status::internal(e.to_string()))?
                    .into(),
            })),
            // The one code that says that nothing was done, so that the caller may safely ask another manager.
            Err(e @ ProposeError::NotLeader { .. }) => Err(Status::failed_precondition(e.to_string())),
            Err(other) => Err(match to_status(error::propose(&other)) {
                status if status.code() == tonic::Code::FailedPrecondition => {
                    Status::unknown(status.message())
                }
                status => status,
            }),
        }
    }

    async fn heard(&self, request: Request<HeardRequest>) -> Result<Response<HeardResponse>, Status> {
        let caller = self.0.manager_caller(request.extensions())?;
        let manager = self.0.manager()?;
        let request = request.into_inner();
        manager.calls.lock().record(&caller.node);
        self.may_speak(&manager, &caller.node, RaftId(request.raft_id))
            .await?;
        let known = manager.ledger.state();
        let mut strangers = request.alive.clone();
        strangers.retain(|node| known.node(&NodeId::from(node.as_str())).is_none());
        let removed = match strangers.is_empty() {
            true => Vec::new(),
            // Nobody is told that it was removed on the word of a leader that may not know that it was deposed.
            false => match manager.ledger.current().await {
                Ok(current) => {
                    strangers.retain(|node| current.node(&NodeId::from(node.as_str())).is_none());
                    strangers
                }
                Err(_) => Vec::new(),
            },
        };
        let state = manager.ledger.state();
        manager.heartbeats.receive_report(&caller.node, request, &state);
        Ok(Response::new(HeardResponse {
            applied: state.applied(),
            cold_start: manager.heartbeats.is_cold_start(),
            removed,
        }))
    }

    async fn poke(&self, request: Request<PokeRequest>) -> Result<Response<PokeResponse>, Status> {
        self.0.manager_caller(request.extensions())?;
        (self.0.poke)();
        Ok(Response::new(PokeResponse {}))
    }
}

impl Service {
    /// Whether the manager `caller` may speak for its agents here: this one leads with a majority behind it, and counts
    /// the caller among the members of Raft.
    async fn may_speak(&self, manager: &Manager, caller: &NodeId, raft_id: RaftId) -> Result<(), Status> {
        let leadership = manager.ledger.leadership().borrow().clone();
        if !leadership.is_self {
            let me = manager.ledger.consensus().me().id;
            return Err(match leadership.leader.filter(|leader| leader.id != me) {
                Some(leader) => leads(&leader.addr),
                None => Status::unavailable("the swarm has no known leader"),
            });
        }
        if !manager.heartbeats.is_led() {
            return Err(Status::unavailable(
                "this manager is not in contact with the leader",
            ));
        }
        let state = manager.ledger.state();
        let known = state.node(caller).and_then(|node| node.manager.as_ref());
        let members = manager.ledger.consensus().members();
        if known.is_some_and(|known| known.raft_id == raft_id) && members.iter().any(|m| m.peer.id == raft_id)
        {
            return Ok(());
        }
        match manager.ledger.current().await {
            Ok(current) if current.node(caller).is_none() => Err(removed::status(caller.as_str())),
            Ok(_) => Err(Status::permission_denied(format!(
                "node {caller} is not a Raft member with id {raft_id}"
            ))),
            Err(error) => Err(Status::unavailable(error.message)),
        }
    }
}

fn leads(addr: &str) -> Status {
    let mut status =
        Status::failed_precondition(format!("this manager is not the leader; the leader is {addr}"));
    if let Ok(value) = addr.parse() {
        status.metadata_mut().insert(LEADER, value);
    }
    status
}
