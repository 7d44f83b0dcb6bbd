//! A container's move to another node, and the data that it carries. Docker has neither.

use super::{Api, Routes};
use crate::body;
use crate::params::Params;
use crate::remote::OtherNodes;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use shoal_api_backend::{Error, MoveContainer, Remote};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/containers/{id}/move", post(move_container))
        .route("/containers/{id}/move-out", post(move_out))
        .route("/containers/{id}/data", get(export_data).put(import_data))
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
