//! The requests that the stack commands share.

use crate::exit::error_message;
use crate::leaf::Session;
use crate::parse::{filtered, print_warnings};
use anyhow::{Result, ensure};
use http::{HeaderMap, Method};
use serde::de::DeserializeOwned;
use shoal_api_client::{Body, Error};
use shoal_api_types::access::Role;
use shoal_api_types::labels::VOLUME_LEAVE;
use shoal_api_types::swarm::{Service, ServiceSpec, Task};
use shoal_node_core_compose::{Cluster, STACK_LABEL, one_off};
use std::time::{Duration, Instant};

/// Covers an election, and a restart of the daemon.
const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// Outlasts the 30 seconds for which the client leaves a host alone that has refused a login.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(50);
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Repeats `attempt` while the cluster is unavailable. An attempt that writes must read first: a lost response may hide a success.
pub async fn retry<T>(mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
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
                    eprintln!("{}; trying again", error_message(&error));
                    Instant::now()
                });
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

fn is_transient(error: &anyhow::Error) -> bool {
    match error.downcast_ref() {
        Some(Error::Daemon { message, .. }) if message.contains("not a swarm manager") => false,
        Some(Error::Daemon { status, message }) => {
            matches!(status, 409 | 500 | 502..) || message.contains("out of sequence")
        }
        other => matches!(other, Some(Error::Connect { .. } | Error::Http(_) | Error::Io(_))),
    }
}

/// Whether a daemon of an earlier release has refused a route of Shoal's own. To it, a route that it lacks is for admins.
pub fn is_unavailable(error: &Error) -> bool {
    matches!(error.status(), Some(403 | 404 | 501))
}

pub async fn is_admin(s: &Session) -> Result<bool> {
    match s.client.whoami().await {
        // A daemon without roles.
        Err(error) if error.status() == Some(404) => Ok(true),
        me => Ok(me?.grant.role == Role::Admin),
    }
}

pub async fn cluster(s: &Session) -> Result<Cluster> {
    let client = &s.client;
    let (nodes, services, networks, secrets, configs) = tokio::try_join!(
        client.get("/nodes"),
        client.get("/services"),
        client.get("/networks"),
        client.get("/secrets"),
        client.get("/configs")
    )?;
    Ok(Cluster {
        nodes,
        services,
        networks,
        secrets,
        configs,
    })
}

pub fn filter(stack: &str) -> String {
    format!("label={STACK_LABEL}={stack}")
}

/// The stack's objects in the list at `path`.
pub async fn objects<T: DeserializeOwned>(s: &Session, path: &str, stack: &str) -> Result<Vec<T>> {
    Ok(s.client.get(&filtered(path, &[filter(stack)])?).await?)
}

/// Without the temporary ones of `stack run`. Fails if there are none.
pub async fn services(s: &Session, stack: &str) -> Result<Vec<Service>> {
    let mut services: Vec<Service> = objects(s, "/services", stack).await?;
    services.retain(|service| !one_off::is_one_off(&service.spec));
    ensure!(!services.is_empty(), "nothing found in stack: {stack}");
    Ok(services)
}

pub async fn up_to_date_tasks(s: &Session, stack: &str) -> Result<Vec<Task>> {
    Ok(s.client
        .get(&filtered("/tasks", &[filter(stack), "_up-to-date=true".into()])?)
        .await?)
}

/// Creates the service, or updates `deployed`.
pub async fn write(
    s: &Session,
    deployed: Option<&Service>,
    spec: &ServiceSpec,
    login: HeaderMap,
) -> Result<()> {
    let path = deployed.map_or("/services/create".into(), update_path);
    let response = s
        .client
        .json_with(Method::POST, &path, Body::json(spec)?, login)
        .await?;
    print_warnings(&response, &format!("{}: ", spec.name));
    Ok(())
}

/// Stores a new login, and keeps the spec that a rollback returns to.
pub async fn renew_login(s: &Session, service: &Service, login: HeaderMap) -> Result<()> {
    let path = format!("{}&keepPrevious=1", update_path(service));
    let _: serde_json::Value = s
        .client
        .json_with(Method::POST, &path, Body::json(&service.spec)?, login)
        .await?;
    Ok(())
}

/// `leave_data` has the values of that flag.
pub async fn roll_back(s: &Session, service: &Service, leave_data: &[String]) -> Result<()> {
    Ok(s.client
        .post_json(
            &format!("{}&rollback=previous", update_path(service)),
            &confirmed(&service.spec, leave_data),
        )
        .await?)
}

/// The spec with only these confirmations. An earlier one was about the data as it was then.
pub fn confirmed(spec: &ServiceSpec, leave_data: &[String]) -> ServiceSpec {
    let mut spec = spec.clone();
    spec.labels.remove(VOLUME_LEAVE);
    shoal_node_core_host::data::confirm(&mut spec.labels, leave_data);
    spec
}

fn update_path(service: &Service) -> String {
    format!(
        "/services/{}/update?version={}",
        service.id, service.meta.version.index
    )
}
