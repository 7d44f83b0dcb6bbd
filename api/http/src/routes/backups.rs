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
use shoal_api_types::Timestamp;
use shoal_api_types::backup::RestoreData;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/shoal/data", get(data))
        .route("/shoal/data/versions", get(versions))
        .route("/shoal/data/suspend", post(suspend))
        .route("/shoal/backups", get(sources))
        .route("/shoal/backups/targets", get(targets).post(add_target))
        .route("/shoal/backups/targets/{name}", delete(remove_target))
        .route("/shoal/backups/targets/{name}/update", post(update_target))
        .route("/shoal/backups/targets/{name}/key", post(target_key))
        .route("/shoal/backups/pause", post(pause))
        .route("/shoal/backups/resume", post(resume))
        .route("/shoal/backups/snapshots", get(snapshots))
        .route("/shoal/backups/approve", post(approve))
        .route("/shoal/backups/run", post(run))
        .route("/shoal/backups/restore", post(restore))
        .route("/shoal/backups/recover", post(recover))
        .route("/shoal/backups/check", post(check))
        .route("/shoal/backups/repair", post(repair))
        .route("/shoal/backups/delete", post(delete_snapshots))
        .route("/shoal/backups/dump", get(dump))
        .route("/shoal/data/restore", post(restore_data))
        .route("/shoal/data/content", get(content))
        .route("/shoal/data/remove", post(remove_kept))
}

fn backups(api: &Backends) -> Result<&dyn Backups, Error> {
    api.backups
        .as_deref()
        .ok_or_else(|| Error::not_implemented("scheduling backups"))
}

async fn data(State(api): Api, params: Params) -> Answer {
    Ok(reply::json(
        &backups(&api)?.data(params.get("name"), false).await?,
    ))
}

async fn versions(State(api): Api, params: Params) -> Answer {
    let name = required(&params, "name")?;
    Ok(reply::json(&backups(&api)?.data(&name, true).await?))
}

async fn suspend(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let services = body::json(&headers, body).await?;
    reply::progress(backups(&api)?.suspend(services).await?, false).await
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

async fn target_key(State(api): Api, Path(name): Path<String>) -> Answer {
    Ok(reply::json(&backups(&api)?.target_key(&name).await?))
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

async fn restore_data(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    reply::progress(backups(&api)?.restore_data(request).await?, false).await
}

async fn content(State(api): Api, params: Params) -> Answer {
    let at = Some(params.get("at"))
        .filter(|at| !at.is_empty())
        .map(str::parse)
        .transpose();
    let at = at.map_err(|_| Error::invalid("invalid parameter at: expected Unix seconds"))?;
    let request = RestoreData {
        name: required(&params, "name")?,
        path: params.get("path").into(),
        version: params.get("version").into(),
        at: at.map(|seconds: i64| Timestamp::from_unix(seconds, 0)),
        ..RestoreData::default()
    };
    let output = backups(&api)?.content(request).await?;
    Ok(reply::bytes("application/octet-stream", output))
}

async fn remove_kept(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    Ok(reply::json(&backups(&api)?.remove_kept(request).await?))
}

async fn recover(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    Ok(reply::json(&backups(&api)?.recover(request).await?))
}

async fn repair(State(api): Api, params: Params) -> Answer {
    let name = required(&params, "name")?;
    reply::progress(backups(&api)?.repair(&name).await?, false).await
}

async fn delete_snapshots(State(api): Api, params: Params) -> Answer {
    let name = required(&params, "name")?;
    reply::progress(backups(&api)?.delete(&name).await?, false).await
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
