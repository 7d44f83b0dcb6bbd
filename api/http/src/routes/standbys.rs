//! Standby copies of replicas' volumes.

use super::handler::{Api, Routes};
use crate::body;
use crate::params::Params;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::HeaderMap;
use shoal_api_backend::Error;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/shoal/standbys", get(list))
        .route("/shoal/services/{id}/promote", post(promote))
        .route("/shoal/services/{id}/reset-standby", post(reset))
}

async fn list(State(api): Api) -> Answer {
    Ok(reply::json(
        &api.swarm.control()?.standbys()?.list_standbys().await?,
    ))
}

async fn promote(State(api): Api, Path(id): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    Ok(reply::json(
        &api.swarm.control()?.standbys()?.promote(&id, request).await?,
    ))
}

async fn reset(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let slot = params.text("slot").map(|slot| slot.parse()).transpose();
    let slot = slot.map_err(|_| Error::invalid("invalid parameter: slot"))?;
    api.swarm.control()?.standbys()?.reset_standby(&id, slot).await?;
    Ok(reply::no_content())
}
