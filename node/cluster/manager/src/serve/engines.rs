//! Nodes that look for another node's engine, and nodes that dial back.

use super::ServerState;
use super::forward::may_forward;
use crate::convert;
use crate::engines::{self, find};
use crate::manager::Manager;
use futures_util::StreamExt;
use futures_util::stream::BoxStream;
use shoal_api_wire::engines::engines_server::Engines;
use shoal_api_wire::engines::{
    EventBatch, FindNodesRequest, FindNodesResponse, FindTaskRequest, FindTaskResponse, Segment,
    WatchEventsRequest,
};
use shoal_api_wire::pipe::{self, Call};
use shoal_node_drivers_certs::Identity;
use std::sync::Arc;
use tonic::{Extensions, Request, Response, Status, Streaming};

type Segments = BoxStream<'static, Result<Segment, Status>>;

pub struct Service(pub Arc<ServerState>);

impl Service {
    async fn admit(
        &self,
        extensions: &Extensions,
        relayed: bool,
    ) -> Result<(Identity, Arc<Manager>), Status> {
        let (caller, manager) = self.0.known_caller(extensions).await?;
        may_forward(&caller, &manager, relayed)?;
        Ok((caller, manager))
    }
}

#[tonic::async_trait]
impl Engines for Service {
    type ConnectEngineStream = Segments;
    type ConnectClusterStream = Segments;
    type DialBackStream = Segments;
    type WatchEventsStream = BoxStream<'static, Result<EventBatch, Status>>;

    async fn find_nodes(
        &self,
        request: Request<FindNodesRequest>,
    ) -> Result<Response<FindNodesResponse>, Status> {
        let (caller, manager) = self.admit(request.extensions(), false).await?;
        let (state, names) = (manager.ledger.state(), request.into_inner().names);
        let mut nodes = Vec::new();
        for name in &names {
            let name = if name == "self" {
                caller.node.as_str()
            } else {
                name
            };
            let node = find::shown(find::node(&state, name)?);
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        if names.is_empty() {
            nodes = engines::known_nodes(&manager);
        }
        Ok(Response::new(FindNodesResponse { nodes }))
    }

    async fn find_task(
        &self,
        request: Request<FindTaskRequest>,
    ) -> Result<Response<FindTaskResponse>, Status> {
        let (_, manager) = self.admit(request.extensions(), false).await?;
        let (state, asked) = (manager.ledger.state(), request.into_inner().reference);
        let found = find::task(&state, &asked).and_then(|task| Some((task, state.node(&task.node_id)?)));
        let (task, node) = found.ok_or_else(|| Status::not_found(format!("task {asked} not found")))?;
        let container = task.name();
        let json = match asked == container || find::abbreviates(&asked, task.id.as_str()) {
            true => serde_json::to_vec(&convert::task::task(&state, task)),
            false => Ok(Vec::new()),
        };
        Ok(Response::new(FindTaskResponse {
            node: Some(find::shown(node)),
            container,
            task: json.map_err(|e| Status::internal(e.to_string()))?.into(),
        }))
    }

    async fn watch_events(
        &self,
        request: Request<WatchEventsRequest>,
    ) -> Result<Response<Self::WatchEventsStream>, Status> {
        let (_, manager) = self.admit(request.extensions(), false).await?;
        Ok(Response::new(crate::watch_events(&manager, request.into_inner())))
    }

    async fn connect_engine(
        &self,
        request: Request<Streaming<Segment>>,
    ) -> Result<Response<Segments>, Status> {
        let mut wanted = pipe::connect_request(request.metadata())?;
        let relayed = !wanted.caller.is_empty();
        let (caller, manager) = self.admit(request.extensions(), relayed).await?;
        let far = if relayed {
            engines::connect_here(&manager, &wanted).await?
        } else {
            wanted.caller = caller.node.to_string();
            engines::connect(&manager, &wanted).await?
        };
        let (near, answer) = Call::accept(request.into_inner());
        shoal_node_spawn::spawn(manager.stop.clone().run_until_cancelled_owned(near.splice(far)));
        Ok(Response::new(answer.map(Ok).boxed()))
    }

    async fn connect_cluster(
        &self,
        request: Request<Streaming<Segment>>,
    ) -> Result<Response<Segments>, Status> {
        let (caller, manager) = self.admit(request.extensions(), false).await?;
        if !manager.heartbeats.is_led() {
            return Err(Status::unavailable(
                "this manager is not in contact with the leader",
            ));
        }
        let (call, answer) = Call::accept(request.into_inner());
        let pipes = self.0.pipes.clone();
        shoal_node_spawn::spawn(async move {
            if let Some(pipe) = pipes.accept(call, caller.node.as_str(), &manager.stop).await {
                manager.serve_http(Box::new(pipe), caller.node.to_string());
            }
        });
        Ok(Response::new(answer.map(Ok).boxed()))
    }

    async fn dial_back(&self, request: Request<Streaming<Segment>>) -> Result<Response<Segments>, Status> {
        let (caller, manager) = self.0.known_caller(request.extensions()).await?;
        let ticket = pipe::ticket(request.metadata())?;
        let (call, answer) = Call::accept(request.into_inner());
        manager.tickets.redeem(caller.node, ticket, call)?;
        Ok(Response::new(answer.map(Ok).boxed()))
    }
}
