//! Attaches containers of users' own to the cluster's networks: managers are asked, one after the other.

use crate::managers::Managers;
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_api_wire::dispatcher::{AttachRequest, DetachRequest, FindRequest};
use shoal_node_drivers_certs::Credentials;
use shoal_raft_objects::{AttachedContainer, Attachment, Network, codec};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// One manager has so long to answer; it may wait for a leader itself.
const CALL_TIMEOUT: Duration = Duration::from_secs(12);

/// Why a manager's answer is not what was asked for.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// There is no such network.
    #[error("{0}")]
    NotFound(String),
    /// The managers' words: it takes no containers, it has no address left.
    #[error("rpc error: code = {code:?} desc = {message}")]
    Refused { code: Code, message: String },
    #[error("could not reach a manager: {0}")]
    Unreachable(String),
    #[error("could not decode a manager's response: {0}")]
    Unreadable(#[from] codec::Error),
}

/// Cheap to clone.
#[derive(Clone)]
pub struct Attachments {
    credentials: Credentials,
    managers: Arc<Managers>,
    own: watch::Receiver<Option<String>>,
}

impl Attachments {
    pub(crate) fn new(
        credentials: Credentials,
        managers: Arc<Managers>,
        own: watch::Receiver<Option<String>>,
    ) -> Self {
        Self {
            credentials,
            managers,
            own,
        }
    }

    /// A network of the cluster, by id, name or the start of its id.
    pub async fn find(&self, network: &str) -> Result<Network, CallError> {
        let request = FindRequest {
            network: network.to_owned(),
        };
        let ask = |mut client: DispatcherClient<Channel>| {
            let request = request.clone();
            async move { client.find(request).await }
        };
        Ok(codec::decode(&self.call(ask).await?.network)?)
    }

    /// Attaches a container of this node. One that is attached keeps its addresses.
    pub async fn attach(&self, container: &AttachedContainer) -> Result<Attachment, CallError> {
        let request = AttachRequest {
            network: container.network.to_string(),
            container: container.container.clone(),
            name: container.name.clone(),
            aliases: container.aliases.clone(),
            address: container.address.map(|a| a.to_string()).unwrap_or_default(),
            address6: container.address6.map(|a| a.to_string()).unwrap_or_default(),
        };
        let ask = |mut client: DispatcherClient<Channel>| {
            let request = request.clone();
            async move { client.attach(request).await }
        };
        Ok(codec::decode(&self.call(ask).await?.attachment)?)
    }

    /// The container's addresses are free again. One that is not attached is no error.
    pub async fn detach(&self, network: &str, container: &str) -> Result<(), CallError> {
        let request = DetachRequest {
            boot: self.managers.boot.clone(),
            network: network.to_owned(),
            container: container.to_owned(),
        };
        let ask = |mut client: DispatcherClient<Channel>| {
            let request = request.clone();
            async move { client.detach(request).await }
        };
        self.call(ask).await.map(drop)
    }

    /// What one manager says counts, unless it says that it cannot say.
    pub(crate) async fn call<T, F>(
        &self,
        ask: impl Fn(DispatcherClient<Channel>) -> F,
    ) -> Result<T, CallError>
    where
        F: Future<Output = Result<tonic::Response<T>, Status>>,
    {
        let mut last = String::from("no manager is known");
        let own = self.own.borrow().clone();
        for addr in self.managers.candidates_for_call(own) {
            let channel = match crate::session::channel(&self.credentials, &addr) {
                Ok(channel) => channel,
                Err(error) => {
                    last = format!("{addr}: {error}");
                    continue;
                }
            };
            match tokio::time::timeout(CALL_TIMEOUT, ask(DispatcherClient::new(channel))).await {
                Ok(Ok(answer)) => return Ok(answer.into_inner()),
                Ok(Err(status)) if is_absence(status.code()) => {
                    last = format!("{addr}: {}", status.message());
                }
                Ok(Err(status)) if status.code() == Code::NotFound => {
                    return Err(CallError::NotFound(status.message().to_owned()));
                }
                Ok(Err(status)) => {
                    return Err(CallError::Refused {
                        code: status.code(),
                        message: status.message().to_owned(),
                    });
                }
                Err(_) => last = format!("{addr} did not respond in time"),
            }
        }
        Err(CallError::Unreachable(last))
    }
}

fn is_absence(code: Code) -> bool {
    matches!(
        code,
        Code::Unavailable
            | Code::DeadlineExceeded
            | Code::Cancelled
            | Code::Unimplemented
            | Code::Unauthenticated
    )
}
