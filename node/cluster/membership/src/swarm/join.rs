//! `docker swarm join`: membership in a cluster that exists.

use super::Swarm;
use super::membership::Membership;
use super::raft::{self, RunningManager};
use crate::SwarmError;
use crate::address;
use crate::error;
use crate::listener::Server;
use crate::state_file::{Saved, blocking};
use shoal_api_backend::{Class, Error, Result};
use shoal_api_types::swarm::JoinRequest;
use shoal_api_wire::ca::ca_client::CaClient;
use shoal_api_wire::ca::{IssueRequest, IssueResponse, RootRequest};
use shoal_api_wire::channel;
use shoal_node_agent::ManagerPeer;
use shoal_node_drivers_certs::{Credentials, Files, Issued, Request, Root, Token, connect_unverified};
use shoal_node_manager::autolock;
use shoal_node_manager::convert::node::availability_from;
use shoal_raft_objects::{Role, codec};
use std::sync::Arc;
use std::time::Duration;

/// Timeout for one call to a remote.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);
/// The leader may be in the middle of an election when it is asked for a certificate.
const ISSUE_TIMEOUT: Duration = Duration::from_secs(12);
/// Timeout for the agent's first session; the join succeeds without one.
const SESSION_TIMEOUT: Duration = Duration::from_secs(5);
/// A manager routes its replies to such a host into the ingress network, so it cannot report that cause itself.
const NO_RESPONSE: &str = "it did not respond in time. Check that firewalls let this port pass, and that this host's address is \
    outside the subnets of the managers' bridges (such as docker0) and of the ingress network (usually 10.255.0.0/16). To move that \
    network, run on a manager: shoal network update ingress --subnet auto";

impl Swarm {
    pub(super) async fn join_cluster(&self, request: JoinRequest) -> Result<()> {
        let _guard = self.inner.changing.lock().await;
        self.check_free()?;
        let availability = request.availability.clone();
        availability_from(&availability)?;
        let mut remotes = Vec::new();
        for remote in request.remote_addrs.iter() {
            remotes.push(address::remote(remote)?);
        }
        if remotes.is_empty() {
            return Err(Error::invalid("at least 1 RemoteAddr is required to join"));
        }
        if request.join_token.is_empty() {
            return Err(error::argument(error::BAD_TOKEN));
        }
        let token = Token::parse(&request.join_token).map_err(|e| Error::invalid(e.to_string()))?;
        let listen = address::listen(&request.listen_addr)?;
        let advertise = address::advertise(
            &request.advertise_addr,
            &self.inner.default_advertise_addr,
            listen,
            remotes.first().map(String::as_str),
        )?;
        let data_path = address::data_path(&request.data_path_addr)?;
        let issued = self.certificate(&token, &remotes, &availability).await?;
        let mut saved = Saved {
            listen_addr: listen.to_string(),
            advertise_addr: advertise.to_string(),
            advertise_asked: Some(request.advertise_addr.clone()),
            data_path_addr: data_path,
            raft_id: None,
            ..Default::default()
        };
        let managers = issued
            .0
            .managers
            .iter()
            .chain(&remotes)
            .map(|addr| (String::new(), addr.clone()));
        saved.managers = managers.collect();
        match self.enter(issued.1, saved, &issued.0, remotes).await {
            Ok(membership) => {
                self.inner.users.enter(&Default::default());
                self.inner.files.set_aside();
                *self.inner.membership.write() = Some(membership);
                Ok(())
            }
            Err(error) => {
                self.remove_files().await;
                Err(error.into())
            }
        }
    }

    /// Tries the remotes in turn: fetches the root, which must match the token, and then requests a certificate.
    async fn certificate(
        &self,
        token: &Token,
        remotes: &[String],
        availability: &str,
    ) -> Result<(IssueResponse, Issued)> {
        let request = Request::new().map_err(|e| Error::system(e.to_string()))?;
        let description =
            codec::encode(&self.inner.description().await).map_err(|e| Error::system(e.to_string()))?;
        let mut last = None;
        for remote in remotes {
            let root_pem = match root(remote).await {
                Ok(root_pem) => root_pem,
                Err(error) => {
                    last = Some(error);
                    continue;
                }
            };
            // Nothing vouches for the response, so only the one root in it that the token names is trusted.
            let mut roots = Root::split(&root_pem).map_err(error::certificate)?.into_iter();
            let Some(root_pem) =
                roots.find(|root| Root::digest(root).is_ok_and(|digest| token.is_for(&digest)))
            else {
                // No other remote is asked: the user must learn that the token is for another cluster.
                return Err(Error::invalid(format!(
                    "remote CA does not match fingerprint. Expected: {}",
                    token.text().split('-').nth(2).unwrap_or_default()
                )));
            };
            let issue_request = IssueRequest {
                csr_pem: request.csr_pem.clone(),
                token: token.text(),
                description: description.clone().into(),
                availability: availability.to_owned(),
            };
            match issue(remote, &root_pem, issue_request).await {
                Ok(response) => {
                    let issued = Issued {
                        certificate_pem: response.certificate_pem.clone(),
                        key_pem: request.key_pem,
                        root_pem: response.root_pem.clone(),
                    };
                    return Ok((response, issued));
                }
                Err(error) if error.class == Class::Unavailable => last = Some(error),
                Err(error) => return Err(error),
            }
        }
        Err(last.unwrap_or_else(error::no_leader))
    }

    async fn enter(
        &self,
        issued: Issued,
        saved: Saved,
        response: &IssueResponse,
        remotes: Vec<String>,
    ) -> std::result::Result<Arc<Membership>, SwarmError> {
        let parts = &self.inner;
        let home = parts.home.clone();
        blocking(move || home.clear()).await?;
        let files = Files::new(parts.home.certificates());
        if !response.unlock_key.is_empty() {
            files.lock_next(autolock::parse(&response.unlock_key)?);
        }
        let credentials = Credentials::new(&issued)?;
        let membership = Membership::new(parts, credentials, files.clone(), saved);
        let home = parts.home.clone();
        blocking(move || -> std::result::Result<(), SwarmError> {
            home.create().map_err(|source| SwarmError::File {
                path: home.certificates(),
                source,
            })?;
            Ok(files.save(&issued)?)
        })
        .await?;
        if response.role == "manager" {
            let listener = Server::listen(&membership.saved().listen_addr)?;
            let server = membership.serve(listener, parts, Role::Manager);
            match raft::join(&membership, parts, &server, &remotes).await {
                Ok(consensus) => {
                    membership.set_manager(RunningManager::start(&membership, server, consensus, parts))
                }
                Err(error) => {
                    server.close().await;
                    return Err(error);
                }
            }
        } else {
            membership.serve_images(parts).await;
        }
        membership.save(|_| {}).await?;
        let managers: Vec<ManagerPeer> = membership.saved().known_managers();
        membership.start_agent(parts, managers, None)?;
        if let Some(agent) = membership.agent() {
            let mut connected = agent.connected();
            let session = connected.wait_for(|connected| *connected);
            if tokio::time::timeout(SESSION_TIMEOUT, session).await.is_err() {
                tracing::warn!(
                    "joined the swarm, but not connected to a manager yet; retrying in the background"
                );
            }
        }
        membership.follow();
        Ok(membership)
    }
}

async fn root(remote: &str) -> Result<String> {
    let asked = async {
        let channel = channel::with_keepalive(remote, CALL_TIMEOUT, |addr| async move {
            connect_unverified(&addr).await
        })
        .map_err(|e| unreachable(remote, e))?;
        let response = CaClient::new(channel).root(RootRequest {}).await;
        response
            .map(|a| a.into_inner().root_pem)
            .map_err(|s| unreachable(remote, cause(&s)))
    };
    match tokio::time::timeout(CALL_TIMEOUT, asked).await {
        Ok(response) => response,
        Err(_) => Err(unreachable(remote, NO_RESPONSE)),
    }
}

async fn issue(remote: &str, root_pem: &str, issue_request: IssueRequest) -> Result<IssueResponse> {
    let credentials = Credentials::joiner(root_pem).map_err(|e| Error::system(e.to_string()))?;
    let channel = channel::with_keepalive(remote, ISSUE_TIMEOUT, move |addr| {
        let credentials = credentials.clone();
        async move { credentials.connect(&addr).await }
    })
    .map_err(|e| unreachable(remote, e))?;
    let mut client = CaClient::new(channel);
    match tokio::time::timeout(ISSUE_TIMEOUT, client.issue(issue_request)).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(error::status(&status)),
        Err(_) => Err(unreachable(remote, "it did not respond in time")),
    }
}

fn unreachable(remote: &str, why: impl std::fmt::Display) -> Error {
    error::rpc(
        Class::Unavailable,
        "Unavailable",
        format!("connection error: desc = \"transport: Error while dialing: dial tcp {remote}: {why}\""),
    )
}

/// The innermost reason, which says more than "transport error".
fn cause(status: &tonic::Status) -> String {
    let mut error: Option<&dyn std::error::Error> = std::error::Error::source(status);
    let mut text = status.message().to_owned();
    while let Some(inner) = error {
        if inner.downcast_ref().map(std::io::Error::kind) == Some(std::io::ErrorKind::TimedOut) {
            return NO_RESPONSE.into();
        }
        text = inner.to_string();
        error = inner.source();
    }
    text
}
