//! The requests that the stack commands share, besides those of the applier.

use crate::leaf::Session;
use anyhow::{Result, ensure};
use shoal_api_types::access::Role;
use shoal_api_types::swarm::Service;
use shoal_node_core_compose::{STACK_LABEL, one_off};
use shoal_node_stacks::api;
pub use shoal_node_stacks::api::{
    POLL_INTERVAL, cluster, identity, is_unavailable, networks, objects, renew_login, roll_back,
    up_to_date_tasks, write,
};

/// Repeats `attempt` while the cluster is unavailable. An attempt that writes must read first: a lost response may hide a success.
pub async fn retry<T>(attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    api::retry(|text| eprintln!("{text}"), attempt).await
}

pub async fn is_admin(s: &Session) -> Result<bool> {
    Ok(api::role(&s.client).await? == Role::Admin)
}

pub fn filter(stack: &str) -> String {
    format!("label={STACK_LABEL}={stack}")
}

/// Without the temporary ones of `stack run`. Fails if there are none.
pub async fn services(s: &Session, stack: &str) -> Result<Vec<Service>> {
    let mut services: Vec<Service> = objects(&s.client, "/services", stack).await?;
    services.retain(|service| !one_off::is_one_off(&service.spec));
    ensure!(!services.is_empty(), "nothing found in stack: {stack}");
    Ok(services)
}
