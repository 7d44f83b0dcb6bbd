//! `/volumes`.

use super::handler::{Api, Routes};
use crate::body;
use crate::filters::{self, VOLUMES};
use crate::other_nodes;
use crate::params::{Params, Version};
use crate::remote::OtherNodes;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::{HeaderMap, StatusCode};
use shoal_api_backend::{Class, Error};
use shoal_api_types::volume::{NO_CLUSTER_VOLUMES, VolumeCreateRequest, VolumeListResponse};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/volumes", get(list))
        .route("/volumes/create", post(create))
        .route("/volumes/prune", post(prune))
        .route("/volumes/{name}", get(inspect).delete(remove).put(update))
        .route(
            "/volumes/{name}/{volume}",
            get(inspect_on_node).delete(remove_on_node),
        )
}

async fn list(State(api): Api, OtherNodes(remote): OtherNodes, params: Params) -> Answer {
    let filters =
        filters::any(&params).map_err(|_| Error::invalid("error reading volume filters: invalid filter"))?;
    let Some(remote) = other_nodes::selected(remote, &filters, VOLUMES)? else {
        return Ok(reply::json(&api.volumes.list(filters).await?));
    };
    let found = remote.volumes(filters).await?;
    let warnings = found
        .missing
        .iter()
        .map(|node| format!("the volumes of node {node} are not listed: it is unreachable"));
    let list = VolumeListResponse {
        volumes: found.items,
        warnings: warnings.collect::<Vec<_>>().into(),
    };
    Ok(other_nodes::with_missing(reply::json(&list), &found.missing))
}

async fn inspect_on_node(
    OtherNodes(remote): OtherNodes,
    Path((node, name)): Path<(String, String)>,
) -> Answer {
    match remote {
        Some(remote) => Ok(reply::json(&remote.inspect_volume(&node, &name).await?)),
        None => Ok(reply::page_not_found()),
    }
}

async fn remove_on_node(
    OtherNodes(remote): OtherNodes,
    Path((node, name)): Path<(String, String)>,
    params: Params,
) -> Answer {
    let Some(remote) = remote else {
        return Ok(reply::page_not_found());
    };
    remote.remove_volume(&node, &name, params.flag("force")).await?;
    Ok(reply::no_content())
}

async fn inspect(State(api): Api, Path(name): Path<String>) -> Answer {
    Ok(reply::json(&api.volumes.inspect(&name).await?))
}

async fn create(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let mut request: VolumeCreateRequest = body::json_or_default(&headers, body).await?;
    api.windows_drives.map_volume(&mut request.driver_opts);
    if request.cluster_volume_spec.is_some() {
        refuse_cluster_volumes(&api.swarm.info().await)?;
        // Outside a swarm, Docker's text.
        return Err(Error::unavailable(
            "This node is not a swarm manager. Use \"docker swarm init\" or \"docker swarm join\" to connect this node to swarm and try again.",
        )
        .into());
    }
    Ok(reply::json_with(
        StatusCode::CREATED,
        &api.volumes.create(request).await?,
    ))
}

async fn remove(State(api): Api, Path(name): Path<String>, params: Params) -> Answer {
    api.volumes.remove(&name, params.flag("force")).await?;
    Ok(reply::no_content())
}

async fn update(State(api): Api, Path(_): Path<String>) -> Answer {
    refuse_cluster_volumes(&api.swarm.info().await)?;
    Err(Error::unavailable("volume update only valid for cluster volumes, but swarm is unavailable").into())
}

async fn prune(State(api): Api, Version(version): Version, params: Params) -> Answer {
    let mut filters = filters::read(&params, filters::PRUNE_VOLUMES)?;
    if !version.at_least(42) && !filters.contains("all") {
        // Named volumes were pruned too until then.
        filters.add("all", "true");
    }
    Ok(reply::json(&api.volumes.prune(filters).await?))
}

fn refuse_cluster_volumes(swarm: &shoal_api_types::swarm::Info) -> Result<(), Error> {
    match swarm.local_node_state.as_str() {
        "inactive" => Ok(()),
        _ => Err(Error::new(Class::NotImplemented, NO_CLUSTER_VOLUMES)),
    }
}
