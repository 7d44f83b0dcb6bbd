//! `/shoal/backups`.

use super::handler::{Api, Routes};
use super::volume_records::required;
use crate::backends::Backends;
use crate::body;
use crate::params::Params;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{delete, get, post};
use http::{HeaderMap, StatusCode};
use shoal_api_backend::{Backups, Error};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/shoal/backups", get(sources))
        .route("/shoal/backups/targets", get(targets).post(add_target))
        .route("/shoal/backups/targets/{name}", delete(remove_target))
        .route("/shoal/backups/targets/{name}/update", post(update_target))
        .route("/shoal/backups/pause", post(pause))
        .route("/shoal/backups/resume", post(resume))
        .route("/shoal/backups/snapshots", get(snapshots))
        .route("/shoal/backups/approve", post(approve))
        .route("/shoal/backups/run", post(run))
        .route("/shoal/backups/restore", post(restore))
        .route("/shoal/backups/recover", post(recover))
        .route("/shoal/backups/check", post(check))
        .route("/shoal/backups/dump", get(dump))
}

fn backups(api: &Backends) -> Result<&dyn Backups, Error> {
    api.backups
        .as_deref()
        .ok_or_else(|| Error::not_implemented("scheduling backups"))
}

async fn sources(State(api): Api) -> Answer {
    Ok(reply::json(&backups(&api)?.sources().await?))
}

async fn targets(State(api): Api) -> Answer {
    Ok(reply::json(&backups(&api)?.targets().await?))
}

async fn add_target(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    let added = backups(&api)?.add_target(request).await?;
    Ok(reply::json_with(StatusCode::CREATED, &added))
}

async fn update_target(State(api): Api, Path(name): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    backups(&api)?.update_target(&name, request).await?;
    Ok(reply::no_content())
}

async fn remove_target(State(api): Api, Path(name): Path<String>, params: Params) -> Answer {
    backups(&api)?.remove_target(&name, params.flag("force")).await?;
    Ok(reply::no_content())
}

async fn pause(State(api): Api, params: Params) -> Answer {
    let target = params.text("target");
    Ok(reply::json(
        &backups(&api)?.set_paused(target.as_deref(), true).await?,
    ))
}

async fn resume(State(api): Api, params: Params) -> Answer {
    let target = params.text("target");
    Ok(reply::json(
        &backups(&api)?.set_paused(target.as_deref(), false).await?,
    ))
}

async fn snapshots(State(api): Api, params: Params) -> Answer {
    let name = required(&params, "name")?;
    Ok(reply::json(&backups(&api)?.snapshots(&name).await?))
}

async fn approve(State(api): Api, params: Params) -> Answer {
    let name = required(&params, "name")?;
    Ok(reply::json(&backups(&api)?.approve(&name).await?))
}

async fn run(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    reply::progress(backups(&api)?.run(request).await?, false).await
}

async fn restore(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    reply::progress(backups(&api)?.restore(request).await?, false).await
}

async fn recover(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    Ok(reply::json(&backups(&api)?.recover(request).await?))
}

async fn check(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    reply::progress(backups(&api)?.check(request).await?, false).await
}

async fn dump(State(api): Api, params: Params) -> Answer {
    let name = required(&params, "name")?;
    let output = backups(&api)?.dump(&name, params.get("snapshot")).await?;
    Ok(reply::bytes("application/octet-stream", output))
}
