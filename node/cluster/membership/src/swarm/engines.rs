//! Connections between engines: this node connects to others, and dials back when a manager requests it. Both use the
//! channel of its agent's session, whose manager is alive. Without a session every call fails at once.

use super::{Inner, Swarm};
use crate::error;
use async_trait::async_trait;
use futures_util::StreamExt;
use shoal_api_backend::{
    BoxStream, Class, ClusterNode, Duplex, Engines, Error, Location, Result, SwarmEvents,
};
use shoal_api_wire::channel::MESSAGE_BYTES_MAX;
use shoal_api_wire::engines::engines_client::EnginesClient;
use shoal_api_wire::engines::{
    ConnectRequest, EventBatch, FindNodesRequest, FindTaskRequest, Node, WatchEventsRequest,
};
use shoal_api_wire::pipe::{Acceptor, Call, Pipe, Reconnect};
use shoal_node_agent::OnDialBack;
use shoal_node_core_cluster::keys::{Key, may_receive};
use shoal_node_manager::host::Caller;
use shoal_node_manager::{DIAL_TIMEOUT, DOWN, Manager, known_nodes, watch_events};
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// A manager responds from memory. If it has just died, "No such container" is delayed by this timeout.
const FIND_TIMEOUT: Duration = Duration::from_secs(2);
/// Connections of other nodes to this engine, as many as one listener of the API takes.
const CONNECTIONS_MAX: usize = 4096;

#[async_trait]
impl Engines for Swarm {
    fn is_member(&self) -> bool {
        self.inner.membership.read().is_some()
    }

    fn is_manager(&self) -> bool {
        self.manager().is_some()
    }

    fn is_restricted(&self, node_id: &str) -> bool {
        self.manager()
            .is_some_and(|manager| !may_receive(&manager.ledger.state(), &node_id.into(), Key::Control))
    }

    fn known_nodes(&self) -> (ClusterNode, Vec<ClusterNode>) {
        let id = self.own_id();
        let known = self.manager().map(|manager| known_nodes(&manager));
        let known = known.into_iter().flatten().map(node);
        let (mut own, others): (Vec<_>, Vec<_>) = known.partition(|node| node.id == id);
        let own = own.pop().unwrap_or_else(|| ClusterNode {
            id,
            name: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            down: false,
        });
        (own, others)
    }

    async fn swarm_events(&self, from: Option<u64>, tasks: bool) -> Result<BoxStream<Result<SwarmEvents>>> {
        let request = WatchEventsRequest { from, tasks };
        let batches = match self.manager() {
            Some(manager) => watch_events(&manager, request),
            None => self.watch_events_over_session(request).await?,
        };
        let batches = batches.take_while(|batch| {
            let is_lost = matches!(batch, Err(status) if status.code() != Code::OutOfRange);
            std::future::ready(!is_lost)
        });
        Ok(Box::pin(batches.map(|batch| -> Result<SwarmEvents> {
            let batch = batch.map_err(|status| Error::unavailable(status.message()))?;
            Ok(SwarmEvents {
                events: serde_json::from_slice(&batch.events).map_err(Error::internal)?,
                next: batch.next,
            })
        })))
    }

    async fn nodes(&self, names: &[&str]) -> Result<Vec<ClusterNode>> {
        let names = names.iter().map(ToString::to_string).collect();
        let mut client = EnginesClient::new(self.session()?);
        let found = within(FIND_TIMEOUT, client.find_nodes(FindNodesRequest { names })).await?;
        Ok(found.into_inner().nodes.into_iter().map(node).collect())
    }

    async fn task(&self, reference: &str) -> Result<Location> {
        let reference = reference.to_owned();
        let mut client = EnginesClient::new(self.session()?);
        let found = within(FIND_TIMEOUT, client.find_task(FindTaskRequest { reference }))
            .await?
            .into_inner();
        Ok(Location {
            node: node(found.node.unwrap_or_default()),
            reference: found.container,
            task: Some(found.task).filter(|json| !json.is_empty()),
        })
    }

    async fn connect(&self, node: &ClusterNode) -> Result<Box<dyn Duplex>> {
        if node.id == self.own_id()
            && let Some(http) = self.inner.http.get()
        {
            let (near, far) = Pipe::pair();
            http.serve_engine(far, Caller::ThisNode(node.id.clone()));
            return Ok(Box::new(near));
        }
        let membership = self
            .membership()
            .ok_or_else(|| Error::unavailable(error::NOT_PART))?;
        let failed = |e: Error| Error::new(e.class, format!("could not reach node {}: {e}", node.name));
        let call = self.call_engine(&node.id).await.map_err(failed)?;
        let (swarm, node) = (self.clone(), node.id.clone());
        let reconnect = move || {
            let (swarm, node) = (swarm.clone(), node.clone());
            async move {
                match swarm.call_engine(&node).await {
                    Ok(call) => Reconnect::Connected(Box::new(call)),
                    Err(error) if error.class == Class::Unavailable && error.message != DOWN => {
                        Reconnect::Later
                    }
                    Err(_) => Reconnect::Never,
                }
            }
        };
        let id = NonZeroU64::new(rand::random()).unwrap_or(NonZeroU64::MIN);
        Ok(Box::new(Pipe::resumable(call, id, &membership.stop, reconnect)))
    }
}

impl Swarm {
    /// Empty outside a swarm.
    fn own_id(&self) -> String {
        let identity = self
            .membership()
            .map(|membership| membership.credentials.identity());
        identity.map_or_else(String::new, |identity| identity.node.to_string())
    }

    fn manager(&self) -> Option<Arc<Manager>> {
        self.membership()?.manager()
    }

    /// Ends with the session, which notices a silent manager sooner than the channel does.
    async fn watch_events_over_session(
        &self,
        request: WatchEventsRequest,
    ) -> Result<BoxStream<Result<EventBatch, Status>>> {
        let connected = self
            .membership()
            .and_then(|membership| Some(membership.agent()?.connected()));
        let mut connected = connected.ok_or_else(|| Error::unavailable(error::NOT_PART))?;
        connected.mark_unchanged();
        let mut client = EnginesClient::new(self.session()?).max_decoding_message_size(MESSAGE_BYTES_MAX);
        let batches = within(FIND_TIMEOUT, client.watch_events(request)).await?;
        let session_ended = async move { connected.changed().await };
        Ok(Box::pin(batches.into_inner().take_until(session_ended)))
    }

    async fn call_engine(&self, node_id: &str) -> Result<Call> {
        let request = ConnectRequest {
            node_id: node_id.to_owned(),
            ..ConnectRequest::default()
        };
        within(
            DIAL_TIMEOUT + FIND_TIMEOUT,
            Call::connect(self.session()?, &request),
        )
        .await
    }

    pub(super) fn session(&self) -> Result<Channel> {
        let channel = self
            .membership()
            .and_then(|membership| membership.agent()?.channel());
        channel.ok_or_else(|| Error::unavailable("this node is not connected to a manager that has a leader"))
    }
}

/// The agent's handler for a manager's request to dial back. `stop` ends all connections.
pub(super) fn dial_back(parts: &Inner, stop: CancellationToken) -> OnDialBack {
    let (http, permits) = (parts.http.clone(), Arc::new(Semaphore::new(CONNECTIONS_MAX)));
    let acceptor = Acceptor::default();
    Arc::new(move |channel, request| {
        let (Some(http), Ok(permit)) = (http.get().cloned(), permits.clone().try_acquire_owned()) else {
            tracing::warn!(
                caller = request.caller,
                "refused a node's connection: the API is not ready or the connection limit is reached"
            );
            return;
        };
        let (stop, acceptor) = (stop.clone(), acceptor.clone());
        shoal_node_spawn::spawn(async move {
            let call = match within(DIAL_TIMEOUT, Call::dial_back(channel, request.ticket)).await {
                Ok(call) => call,
                Err(error) => {
                    return tracing::debug!(%error, "could not open a reverse connection to a manager");
                }
            };
            let Some(pipe) = acceptor.accept(call, &request.caller, &stop).await else {
                return;
            };
            let closed = pipe.closed();
            let caller = match request.task_logs {
                true => Caller::LogReader(request.caller),
                false => Caller::OtherNode(request.caller),
            };
            http.serve_engine(pipe, caller);
            closed.cancelled().await;
            drop(permit);
        });
    })
}

pub(super) async fn within<T>(limit: Duration, call: impl Future<Output = Result<T, Status>>) -> Result<T> {
    let late = |_| Error::unavailable(format!("no manager responded within {limit:?}"));
    let response = tokio::time::timeout(limit, call).await.map_err(late)?;
    response.map_err(|status| match (status.code(), status.message()) {
        (Code::Unimplemented, "") => Error::new(
            Class::NotImplemented,
            "this node's manager runs an older version of Shoal",
        ),
        (Code::Unimplemented, why) => Error::new(Class::NotImplemented, why),
        (Code::PermissionDenied, why) => Error::forbidden(why),
        (Code::NotFound, why) => Error::not_found(why),
        (Code::InvalidArgument, why) => Error::invalid(why),
        (_, why) => Error::unavailable(why),
    })
}

fn node(Node { id, name, down, .. }: Node) -> ClusterNode {
    ClusterNode { id, name, down }
}
