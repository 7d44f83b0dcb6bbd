//! The requests about stacks that the applier and the CLI share.

use anyhow::{Result, ensure};
use http::{HeaderMap, HeaderValue, Method};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use shoal_api_client::{Body, Client, Error, query};
use shoal_api_types::access::{Grant, Identity, Role};
use shoal_api_types::ingress::IngressStatus;
use shoal_api_types::labels::VOLUME_LEAVE;
use shoal_api_types::network::Network;
use shoal_api_types::swarm::{
    STACK_CHANGE_BYTES_MAX, Service, ServiceSpec, Task, VolumePlan, VolumePlanRequest,
};
use shoal_node_core_compose::{Cluster, STACK_LABEL, confirmed};
use std::time::Duration;
use tokio::time::Instant;

/// Covers an election, and a restart of the daemon.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Outlasts the 30 seconds for which the client leaves a host alone that has refused a login.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(50);
const NO_LEADER: &str = "does not have a leader";
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a removal waits for a task beyond its grace period.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Repeats `attempt` while the cluster is unavailable, and reports the first failure. An attempt that writes must read first: a
/// lost response may hide a success.
pub async fn retry<T>(report: impl Fn(String), mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let mut first_failure: Option<Instant> = None;
    let limit = |error: &anyhow::Error| match error.downcast_ref() {
        Some(Error::Connect { .. }) => RECONNECT_TIMEOUT,
        _ => RETRY_TIMEOUT,
    };
    loop {
        match attempt().await {
            Err(error)
                if is_transient(&error) && first_failure.is_none_or(|at| at.elapsed() < limit(&error)) =>
            {
                first_failure.get_or_insert_with(|| {
                    // The rest of that error is about a lost quorum, and this may be an election.
                    let text = message(&error);
                    let end = text.find(NO_LEADER).map_or(text.len(), |at| at + NO_LEADER.len());
                    report(format!("{}; trying again", &text[..end]));
                    Instant::now()
                });
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

pub fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(Error::Daemon { message, .. }) if message.contains("not a swarm manager") => false,
        Some(Error::Daemon { status, message }) => {
            matches!(status, 409 | 500 | 502..) || message.contains("out of sequence")
        }
        other => matches!(other, Some(Error::Connect { .. } | Error::Http(_) | Error::Io(_))),
    }
}

/// The reason to refuse a change of this size.
pub fn too_large(bytes: usize) -> String {
    format!(
        "its settings, secrets and configs take {:.1} MiB, and the limit is {} MiB: mount a folder in place of large single files, or deploy some services at a time",
        bytes as f64 / f64::from(1 << 20),
        STACK_CHANGE_BYTES_MAX >> 20
    )
}

pub fn message(error: &anyhow::Error) -> String {
    shoal_api_types::os_error::message(error.as_ref())
}

/// Whether a daemon of an earlier release has refused a route of Shoal's own. To it, a route that it lacks is for admins.
pub fn is_unavailable(error: &Error) -> bool {
    matches!(error.status(), Some(403 | 404 | 501))
}

pub async fn identity(client: &Client) -> Result<Identity> {
    match client.whoami().await {
        // A daemon without roles.
        Err(error) if error.status() == Some(404) => Ok(Identity {
            grant: Grant::of(Role::Admin),
            ..Identity::default()
        }),
        me => Ok(me?),
    }
}

pub async fn role(client: &Client) -> Result<Role> {
    Ok(identity(client).await?.grant.role)
}

pub async fn cluster(client: &Client) -> Result<Cluster> {
    let lists = async {
        Ok(tokio::try_join!(
            client.get("/nodes"),
            client.get("/services"),
            networks(client, None),
            client.get("/secrets"),
            client.get("/configs")
        )?)
    };
    let ((nodes, services, networks, secrets, configs), role, proxy_ports) =
        tokio::try_join!(lists, role(client), proxy_ports(client))?;
    Ok(Cluster {
        nodes,
        services,
        networks,
        secrets,
        configs,
        proxy_ports,
        is_partial: role != Role::Admin,
    })
}

async fn proxy_ports(client: &Client) -> Result<Vec<u16>> {
    match client.get::<IngressStatus>("/shoal/ingress").await {
        Ok(ingress) if ingress.enabled => Ok(vec![ingress.settings.http_port, ingress.settings.https_port]),
        // The daemon checks again at the write, and the other lists report a cluster that is unavailable.
        _ => Ok(Vec::new()),
    }
}

/// The stack's objects in the list at `path`.
pub async fn objects<T: DeserializeOwned>(client: &Client, path: &str, stack: &str) -> Result<Vec<T>> {
    let filters = json!({"label": [format!("{STACK_LABEL}={stack}")]}).to_string();
    Ok(client.get(&query(path, &[("filters", &filters)])).await?)
}

/// The networks of the cluster and of the connected node. One list of both would omit the cluster's while the leader is slow.
pub async fn networks(client: &Client, stack: Option<&str>) -> Result<Vec<Network>, Error> {
    let of = async |scope: &str| {
        let mut filters = json!({"scope": [scope]});
        if let Some(stack) = stack {
            filters["label"] = json!([format!("{STACK_LABEL}={stack}")]);
        }
        let path = query("/networks", &[("filters", &filters.to_string())]);
        client.get::<Vec<Network>>(&path).await
    };
    let (mut all, mut own) = tokio::try_join!(of("swarm"), of("local"))?;
    // A node has its own instance of the cluster's networks.
    own.retain(|own| {
        !all.iter()
            .any(|it| it.name == own.name && it.driver == own.driver)
    });
    all.extend(own);
    Ok(all)
}

pub async fn up_to_date_tasks(client: &Client, stack: &str) -> Result<Vec<Task>> {
    let filters = json!({"label": [format!("{STACK_LABEL}={stack}")], "_up-to-date": ["true"]}).to_string();
    Ok(client.get(&query("/tasks", &[("filters", &filters)])).await?)
}

pub async fn plan_volumes(
    client: &Client,
    stack: &str,
    request: &VolumePlanRequest,
) -> Result<VolumePlan, Error> {
    let path = query("/shoal/volume-records/plan", &[("stack", stack)]);
    client.submit(&path, request).await
}

/// Creates the service, or updates `deployed`. Returns the daemon's warnings.
pub async fn write(
    client: &Client,
    deployed: Option<&Service>,
    spec: &ServiceSpec,
    login: HeaderMap,
) -> Result<Vec<String>> {
    send(client, &write_path(deployed), spec, login).await
}

pub(crate) async fn send(
    client: &Client,
    path: &str,
    spec: &ServiceSpec,
    login: HeaderMap,
) -> Result<Vec<String>> {
    let mut response: Value = client
        .json_with(Method::POST, path, Body::json(spec)?, login)
        .await?;
    Ok(serde_json::from_value(response["Warnings"].take()).unwrap_or_default())
}

/// Stores a new login, and keeps the spec that a rollback returns to.
pub async fn renew_login(client: &Client, service: &Service, login: HeaderMap) -> Result<()> {
    let (path, body) = (renewal_path(service), Body::json(&service.spec)?);
    let _: Value = client.json_with(Method::POST, &path, body, login).await?;
    Ok(())
}

/// `leave_data` has the values of that flag. Returns the daemon's warnings.
pub async fn roll_back(client: &Client, service: &Service, leave_data: &[String]) -> Result<Vec<String>> {
    let spec = confirmed(&service.spec, leave_data);
    send(client, &rollback_path(service), &spec, HeaderMap::new()).await
}

pub(crate) fn needs_confirmation(error: &anyhow::Error) -> bool {
    error.to_string().contains(VOLUME_LEAVE)
}

/// The daemon does not know that the previous spec has worked before.
pub(crate) fn doubts_previous(error: &anyhow::Error) -> bool {
    error.to_string().contains("also waited for dependencies")
}

pub(crate) fn write_path(deployed: Option<&Service>) -> String {
    deployed.map_or("/services/create".into(), |service| {
        format!(
            "/services/{}/update?version={}",
            service.id, service.meta.version.index
        )
    })
}

pub(crate) fn renewal_path(service: &Service) -> String {
    format!("{}&keepPrevious=1", write_path(Some(service)))
}

pub(crate) fn rollback_path(service: &Service) -> String {
    format!("{}&rollback=previous", write_path(Some(service)))
}

pub(crate) fn start_path(service: &Service) -> String {
    format!("/shoal/services/{}/start", service.id)
}

pub(crate) fn stop_path(service: &Service) -> String {
    format!("/shoal/services/{}/stop", service.id)
}

pub const LOGIN_HEADER: &str = "x-registry-auth";

/// No header for an empty `value`.
pub(crate) fn login(value: &str) -> HeaderMap {
    let value = HeaderValue::from_str(value)
        .ok()
        .filter(|value| !value.is_empty());
    let name = http::HeaderName::from_static(LOGIN_HEADER);
    value.map(|value| (name, value)).into_iter().collect()
}

/// Waits for the tasks of removed services, so that no second database starts on the same volume.
pub async fn await_stopped(
    client: &Client,
    stack: &str,
    report: impl Fn(String),
    is_removed: impl Fn(&Task) -> bool,
) -> Result<()> {
    let began = Instant::now();
    loop {
        let mut tasks: Vec<Task> = retry(&report, async || objects(client, "/tasks", stack).await).await?;
        tasks.retain(|task| is_removed(task) && matches!(task.status.state.as_str(), "starting" | "running"));
        if tasks.is_empty() {
            return Ok(());
        }
        let grace = tasks
            .iter()
            .filter_map(|task| task.spec.container_spec.as_ref()?.stop_grace_period)
            .max();
        let timeout = STOP_TIMEOUT + Duration::from_nanos(grace.unwrap_or(0).unsigned_abs());
        ensure!(
            began.elapsed() < timeout,
            "{} tasks of removed services have not stopped: their nodes may be down",
            tasks.len()
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether a role or an authorization plugin has refused the request.
pub fn is_denied(error: &anyhow::Error) -> bool {
    error.downcast_ref().and_then(shoal_api_client::Error::status) == Some(403)
}
