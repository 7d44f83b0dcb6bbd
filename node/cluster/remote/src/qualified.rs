//! `NODE/NAME` where it is not the subject of a request, and hints for references that find no container.

use crate::client::Client;
use shoal_api_backend::{Class, ClusterNode, Containers, Engines, Error, Result};
use shoal_api_types::container::HostConfig;
use std::sync::Arc;
use std::time::Duration;

/// A manager answers from memory. A hint is not worth waiting for one that has died.
const HINT_TIMEOUT: Duration = Duration::from_millis(500);

/// The node and the name of `NODE/NAME` or `NAME@NODE`.
pub(crate) fn split(reference: &str) -> Option<(&str, &str)> {
    let reference = reference.trim_start_matches('/');
    let by_at = || reference.split_once('@').map(|(name, node)| (node, name));
    reference.split_once('/').or_else(by_at)
}

/// None for a word that is no node: the engine then answers as Docker does.
async fn find_node(engines: &Arc<dyn Engines>, name: &str) -> Result<Option<ClusterNode>> {
    match Client::named(engines, name).await {
        Err(error) if error.class == Class::NotFound => Ok(None),
        found => found.map(|client| Some(client.node)),
    }
}

pub(crate) async fn resolve_shared(
    engines: &Arc<dyn Engines>,
    local: &dyn Containers,
    chosen: Option<&str>,
    host: &mut HostConfig,
) -> Result<Option<ClusterNode>> {
    let modes = [&mut host.network_mode, &mut host.pid_mode, &mut host.ipc_mode];
    let modes = modes.into_iter().map(|mode| ("container:", mode));
    let volumes = host.volumes_from.iter_mut().map(|from| ("", from));
    let options: Vec<(&str, &mut String)> = modes.chain(volumes).collect();
    let mut home: Option<ClusterNode> = None;
    for (prefix, option) in options {
        let Some(reference) = option.strip_prefix(prefix) else {
            continue;
        };
        // `container/alias` of a legacy link has the same form.
        let Some((node, name)) = split(reference).filter(|_| !local.contains(reference)) else {
            continue;
        };
        // Not "not found": clients would take that for the image.
        let unknown = || Error::invalid(format!("No such container: {reference}: node {node} not found"));
        let node = find_node(engines, node).await?.ok_or_else(unknown)?;
        if let (None, Some(chosen)) = (&home, chosen) {
            home = find_node(engines, chosen).await?;
        }
        let home = home.get_or_insert_with(|| node.clone());
        if home.id != node.id {
            return Err(Error::invalid(format!(
                "a container on node {} cannot share a namespace or volumes with {reference}, which is on another node",
                home.name
            )));
        }
        *option = format!("{prefix}{name}");
    }
    Ok(home)
}

pub(crate) async fn local_name(engines: &Arc<dyn Engines>, given: &str) -> Result<String> {
    let Some((node, name)) = split(given) else {
        return Ok(given.to_owned());
    };
    let Some(node) = find_node(engines, node).await? else {
        return Err(Error::invalid(format!(
            "Invalid container name ({given}): node {node} not found"
        )));
    };
    let own = Client::named(engines, "self").await?.node;
    if own.id != node.id {
        return Err(Error::invalid(format!(
            "cannot rename a container on node {} to {given}; `shoal container move` takes it to another node",
            own.name
        )));
    }
    Ok(name.to_owned())
}

pub(crate) async fn explain_missing(engines: &Arc<dyn Engines>, reference: &str) -> Option<String> {
    let hint = async {
        match split(reference) {
            Some((node, _)) => Client::named(engines, node)
                .await
                .err()
                .map(|error| error.message),
            None => service_hint(engines, reference).await,
        }
    };
    tokio::time::timeout(HINT_TIMEOUT, hint).await.ok()?
}

async fn service_hint(engines: &Arc<dyn Engines>, name: &str) -> Option<String> {
    if name.contains('.') {
        return None;
    }
    let replicated = async { engines.task(&format!("{name}.1")).await.map(|_| "1".to_owned()) };
    let global = async {
        let own = Client::named(engines, "self").await?.node;
        engines
            .task(&format!("{name}.{}", own.id))
            .await
            .map(|_| own.name)
    };
    let (replicated, global) = tokio::join!(replicated, global);
    let slot = replicated.or(global).ok()?;
    Some(format!(
        "that is a service; name one of its tasks, such as {name}.{slot}"
    ))
}
