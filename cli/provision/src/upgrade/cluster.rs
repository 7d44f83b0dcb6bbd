//! The cluster's API, through whichever node responds: each of them restarts in turn.

use crate::api::Refused;
use crate::host::Host;
use anyhow::{Context, Error, Result, anyhow, ensure};
use futures_util::TryStreamExt;
use http::{HeaderMap, HeaderValue, Method};
use serde::de::DeserializeOwned;
use shoal_api_client::{Body, Client, query};
use shoal_api_types::swarm::{
    ClusterInfo, MoveStatus, Node, Service, ServiceExplanation, Spec, StandbyState, StandbyStatus,
};
use shoal_node_core_provision::upgrade::claim::{self, Claim};
use shoal_node_core_provision::upgrade::health::Workload;
use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

pub const POLL_INTERVAL: Duration = Duration::from_secs(2);
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
pub const RENEWAL_INTERVAL: Duration = Duration::from_secs(8);
/// Outlasts an election.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Outlasts a renewal that first tries a hung node.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(40);
const BACKUP_TIMEOUT: Duration = Duration::from_secs(600);
const KEY_HEADER: &str = "x-shoal-backup-key";

#[derive(Clone, Copy)]
pub enum Endpoint<'a> {
    Host(&'a Host),
    Context(&'a Client),
}

/// Requests go to the first endpoint. One that fails becomes the last.
pub struct Cluster<'a>(RefCell<VecDeque<Endpoint<'a>>>);

/// Repeats an attempt until it succeeds. The last one begins after the limit, so a slow attempt is not the only one.
pub async fn retry<T>(limit: Duration, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        let is_last = start.elapsed() >= limit;
        match attempt().await {
            Err(_) if !is_last => sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}

impl Endpoint<'_> {
    pub async fn get<T: DeserializeOwned>(self, path: &str) -> Result<T> {
        let body = self.send(Method::GET, path, None, &[]).await?;
        serde_json::from_slice(&body).with_context(|| format!("invalid response to GET {path}"))
    }

    async fn send(
        self,
        method: Method,
        path: &str,
        backup_key: Option<&str>,
        body: &[u8],
    ) -> Result<Vec<u8>> {
        let limit = backup_key.map_or(REQUEST_TIMEOUT, |_| BACKUP_TIMEOUT);
        let client = match self {
            Endpoint::Context(client) => client,
            Endpoint::Host(host) => {
                let header = backup_key.map(|key| (KEY_HEADER, key));
                return host
                    .request_within(limit, method.as_str(), path, header.as_slice(), body)
                    .await;
            }
        };
        let mut headers = HeaderMap::new();
        if let Some(key) = backup_key {
            headers.insert(KEY_HEADER, HeaderValue::from_str(key)?);
        }
        let body = if body.is_empty() {
            Body::Empty
        } else {
            Body::Json(body.into())
        };
        let response = async {
            client
                .stream(method, path, body, headers)
                .await?
                .1
                .map_ok(Vec::from)
                .try_concat()
                .await
        };
        // A login over ssh is part of each request.
        match timeout(limit * 4, response)
            .await
            .map_err(|_| anyhow!("no response from {}", client.target()))?
        {
            Err(shoal_api_client::Error::Daemon { status, message }) => {
                Err(Refused { status, message }.into())
            }
            result => Ok(result?),
        }
    }
}

impl<'a> Cluster<'a> {
    pub fn new(endpoints: impl IntoIterator<Item = Endpoint<'a>>) -> Self {
        Cluster(RefCell::new(endpoints.into_iter().collect()))
    }

    /// Prefers all other endpoints to a host that is about to restart.
    pub fn avoid(&self, host: &Host) {
        let is_it = |endpoint: &Endpoint<'_>| matches!(endpoint, Endpoint::Host(one) if one.destination == host.destination);
        self.0.borrow_mut().make_contiguous().sort_by_key(is_it);
    }

    async fn attempt<T>(&self, request: impl AsyncFn(Endpoint<'a>) -> Result<T>) -> Result<T> {
        let endpoint = *self.0.borrow().front().context("no node's daemon responds")?;
        request(endpoint)
            .await
            .inspect_err(|_| self.0.borrow_mut().rotate_left(1))
    }

    pub async fn get_once<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        self.attempt(async |endpoint| endpoint.get(path).await).await
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        ensure!(!self.0.borrow().is_empty(), "no node's daemon responds");
        retry(RETRY_TIMEOUT, async || self.get_once(path).await)
            .await
            .context("could not read the cluster's state")
    }

    pub async fn nodes(&self) -> Result<Vec<Node>> {
        self.get("/nodes").await
    }

    pub async fn workload(&self, node_id: &str) -> Result<Workload> {
        let filters = serde_json::json!({"node": [node_id], "desired-state": ["running"]}).to_string();
        Ok(Workload {
            tasks: self.get(&query("/tasks", &[("filters", &filters)])).await?,
            services: self.get("/services").await?,
        })
    }

    pub async fn backup(&self, key: &str) -> Result<Vec<u8>> {
        let request = async |endpoint: Endpoint<'a>| {
            endpoint
                .send(Method::POST, "/shoal/swarm/backup", Some(key), &[])
                .await
        };
        retry(RETRY_TIMEOUT, async || self.attempt(&request).await).await
    }

    /// Changes the swarm's spec, starting over after a concurrent change. `edit` may see its own result.
    pub async fn update(&self, edit: impl Fn(&mut Spec) -> Result<(), String>) -> Result<()> {
        retry(RETRY_TIMEOUT, async || self.update_once(&edit).await)
            .await?
            .map_err(Error::msg)
    }

    /// The inner error is that of `edit`.
    pub async fn update_once(
        &self,
        edit: impl Fn(&mut Spec) -> Result<(), String>,
    ) -> Result<Result<(), String>> {
        self.attempt(async |endpoint| {
            let swarm: ClusterInfo = endpoint.get("/swarm").await?;
            let mut spec = swarm.spec.clone();
            let edited = edit(&mut spec);
            if edited.is_ok() && spec != swarm.spec {
                let path = format!("/swarm/update?version={}", swarm.meta.version.index);
                endpoint
                    .send(Method::POST, &path, None, &serde_json::to_vec(&spec)?)
                    .await?;
            }
            Ok(edited)
        })
        .await
    }

    /// Fails if another client still renews the claim.
    pub async fn ensure_abandoned(&self, found: &Claim) -> Result<()> {
        println!(
            "Waiting up to {CLAIM_TIMEOUT:?} to see whether the upgrade from {} still runs.",
            found.holder.escape_debug()
        );
        let start = Instant::now();
        while start.elapsed() < CLAIM_TIMEOUT {
            sleep(POLL_INTERVAL).await;
            let swarm: ClusterInfo = self.get("/swarm").await?;
            ensure!(
                Claim::of(&swarm.spec).as_ref() == Some(found),
                claim::taken_by(&found.holder)
            );
        }
        Ok(())
    }

    /// Fails during a move or a promotion, whose downtime a restart would prolong.
    pub async fn ensure_no_move(&self) -> Result<()> {
        let moves = match self
            .list_if_supported::<MoveStatus>("/shoal/volume-records/moves")
            .await?
        {
            Some(moves) => moves,
            None => self.moves_by_service().await?,
        };
        for one in moves {
            ensure!(
                one.phase.is_over(),
                "{} is moving from {} to {}",
                one.volumes.join(", "),
                one.source,
                one.target
            );
        }
        for standby in self
            .list_if_supported::<StandbyStatus>("/shoal/standbys")
            .await?
            .unwrap_or_default()
        {
            let is_promoting = matches!(standby.state, StandbyState::Fencing | StandbyState::Activating);
            ensure!(
                !is_promoting,
                "the standby of {} is being promoted",
                standby.replica
            );
        }
        Ok(())
    }

    /// Before 0.4.0 there is no list of all moves.
    async fn moves_by_service(&self) -> Result<Vec<MoveStatus>> {
        let mut moves = Vec::new();
        for service in self.get_once::<Vec<Service>>("/services").await? {
            if service
                .spec
                .task_template
                .container_spec
                .as_ref()
                .is_some_and(|spec| !spec.mounts.is_empty())
            {
                moves.extend(
                    self.get_once::<ServiceExplanation>(&format!("/services/{}/explain", service.id))
                        .await?
                        .moves,
                );
            }
        }
        Ok(moves)
    }

    async fn list_if_supported<T: DeserializeOwned>(&self, path: &str) -> Result<Option<Vec<T>>> {
        self.attempt(async |endpoint| match endpoint.get(path).await {
            Err(error) if Refused::is_unsupported(&error) => Ok(None),
            result => result,
        })
        .await
    }
}
