//! `/swarm/networks`: the cluster's networks alone. Docker has no such path; nodes ask each other by it. `/networks`
//! shows both kinds.

use super::handler::{Api, Routes};
use crate::body;
use crate::bounds;
use crate::filters;
use crate::params::Params;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::{HeaderMap, StatusCode};
use shoal_api_types::network::NetworkCreateRequest;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/swarm/networks", get(list))
        .route("/swarm/networks/create", post(create))
        .route("/swarm/doctor", get(examine))
        .route("/swarm/networks/{id}", get(inspect).delete(remove))
        .route("/shoal/networks/{id}/update", post(update))
}

async fn list(State(api): Api, params: Params) -> Answer {
    let filters = filters::read(&params, filters::NETWORKS)?;
    Ok(reply::json(&api.swarm.control()?.networks(filters).await?))
}

async fn examine(State(api): Api) -> Answer {
    Ok(reply::json(&api.swarm.control()?.examine_networks().await?))
}

async fn inspect(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    Ok(reply::json(
        &api.swarm.control()?.network(&id, params.flag("verbose")).await?,
    ))
}

async fn create(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request: NetworkCreateRequest = body::json(&headers, body).await?;
    bounds::check_subnets(&request)?;
    let created = api.swarm.control()?.create_network(request).await?;
    Ok(reply::json_with(StatusCode::CREATED, &created))
}

async fn update(State(api): Api, Path(id): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    Ok(reply::json(
        &api.swarm.control()?.update_network(&id, request).await?,
    ))
}

async fn remove(State(api): Api, Path(id): Path<String>) -> Answer {
    api.swarm.control()?.remove_network(&id).await?;
    Ok(reply::no_content())
}
