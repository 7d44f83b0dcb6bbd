//! The move of a container or a replica to another node, and a container's data. Docker has none of these.

use super::handler::{Api, Routes};
use super::volume_records::required;
use crate::body;
use crate::params::Params;
use crate::remote::OtherNodes;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::HeaderMap;
use shoal_api_backend::{Error, MoveContainer, Remote};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/containers/{id}/move", post(move_container))
        .route("/containers/{id}/move-out", post(move_out))
        .route("/containers/{id}/data", get(export_data).put(import_data))
        .route(
            "/shoal/services/{id}/move",
            post(move_replica).delete(cancel_move),
        )
        .route("/shoal/nodes/{id}/move-volumes", post(evacuate_node))
        .route("/shoal/nodes/{id}/bound-replicas", get(bound_replicas))
        .route("/shoal/nodes/{id}/drain-plan", get(plan_drain))
        .route(
            "/shoal/volume-records/moves",
            get(list_moves).post(move_volume).delete(cancel_volume_move),
        )
}

async fn move_replica(State(api): Api, Path(id): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    Ok(reply::json(
        &api.swarm.control()?.moves()?.move_replica(&id, request).await?,
    ))
}

async fn cancel_move(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let slot = params.get("slot").parse();
    let slot = slot.map_err(|_| Error::invalid("missing or invalid parameter: slot"))?;
    Ok(reply::json(
        &api.swarm
            .control()?
            .moves()?
            .cancel_move(&id, slot, params.flag("force"))
            .await?,
    ))
}

async fn evacuate_node(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let force = params.flag("force");
    Ok(reply::json(
        &api.swarm.control()?.moves()?.evacuate_node(&id, force).await?,
    ))
}

async fn bound_replicas(State(api): Api, Path(id): Path<String>) -> Answer {
    Ok(reply::json(
        &api.swarm.control()?.moves()?.bound_replicas(&id).await?,
    ))
}

async fn plan_drain(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let (move_volumes, force) = (params.flag("moveVolumes"), params.flag("force"));
    Ok(reply::json(
        &api.swarm
            .control()?
            .moves()?
            .plan_drain(&id, move_volumes, force)
            .await?,
    ))
}

async fn list_moves(State(api): Api) -> Answer {
    Ok(reply::json(&api.swarm.control()?.moves()?.list_moves().await?))
}

async fn move_volume(State(api): Api, params: Params) -> Answer {
    let (name, node) = (required(&params, "name")?, required(&params, "node")?);
    let (target, force) = (required(&params, "target")?, params.flag("force"));
    let control = api.swarm.control()?;
    Ok(reply::json(
        &control.moves()?.move_volume(&name, &node, &target, force).await?,
    ))
}

async fn cancel_volume_move(State(api): Api, params: Params) -> Answer {
    let (name, node) = (required(&params, "name")?, required(&params, "node")?);
    let control = api.swarm.control()?;
    Ok(reply::json(
        &control
            .moves()?
            .cancel_volume_move(&name, &node, params.flag("force"))
            .await?,
    ))
}

async fn move_container(OtherNodes(remote): OtherNodes, Path(id): Path<String>, params: Params) -> Answer {
    begin(remote.as_deref(), &id, &params, false).await
}

/// The node that the client talks to has passed the move on to this one, which has the container.
async fn move_out(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    begin(api.remote.as_deref(), &id, &params, true).await
}

async fn begin(remote: Option<&dyn Remote>, id: &str, params: &Params, delegated: bool) -> Answer {
    let remote = remote.ok_or_else(|| Error::unavailable("This node is not part of a swarm"))?;
    let node = params.text("node");
    let options = MoveContainer {
        node: node.ok_or_else(|| Error::invalid("missing required parameter: node"))?,
        keep: params.flag("keep"),
        shared_mounts: params.flag("sharedMounts"),
        delegated,
    };
    reply::progress(remote.move_container(id, options).await?, false).await
}

async fn export_data(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let tar = api.containers.export_data(&id, params.get("mount")).await?;
    Ok(reply::bytes("application/x-tar", tar))
}

async fn import_data(State(api): Api, Path(id): Path<String>, params: Params, body: Body) -> Answer {
    api.containers
        .import_data(&id, params.get("mount"), body::upload(body))
        .await?;
    Ok(reply::no_content())
}
