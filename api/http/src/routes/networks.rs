//! `/networks`.

use super::handler::{Api, Routes};
use crate::body;
use crate::bounds;
use crate::filters;
use crate::gates;
use crate::params::{Params, Version};
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};
use http::{HeaderMap, HeaderValue, StatusCode};
use shoal_api_backend::Error;
use shoal_api_types::go::parse_bool;
use shoal_api_types::network::{
    MISSING_SCOPE_HEADER, NetworkConnectRequest, NetworkCreateRequest, NetworkDisconnectRequest,
};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/networks", get(list))
        .route("/networks/", get(list))
        .route("/networks/create", post(create))
        .route("/networks/prune", post(prune))
        .route("/shoal/networks/doctor", get(examine))
        .route("/networks/{id}", get(inspect).delete(remove))
        .route("/networks/{id}/connect", post(connect))
        .route("/networks/{id}/disconnect", post(disconnect))
}

async fn list(State(api): Api, Version(version): Version, params: Params) -> Answer {
    let filters = filters::read(&params, filters::NETWORKS)?;
    let (mut list, is_incomplete) = match filters.matches("scope", "local") {
        true => api.networks.list_available(filters).await?,
        false => (api.networks.list(filters).await?, false),
    };
    if !version.at_least(28) {
        // Those clients see the containers of a network here.
        for network in &mut list {
            if let Ok(whole) = api.networks.inspect(&network.id, false, "").await {
                *network = whole;
            }
        }
    }
    let mut response = reply::json(&list);
    if is_incomplete {
        response
            .headers_mut()
            .insert(MISSING_SCOPE_HEADER, HeaderValue::from_static("swarm"));
    }
    Ok(response)
}

async fn examine(State(api): Api, params: Params) -> Answer {
    if params.flag("all") {
        return Ok(reply::json(
            &serde_json::json!({ "Nodes": api.networks.examine_all().await? }),
        ));
    }
    Ok(reply::json(
        &serde_json::json!({ "Differences": api.networks.examine().await? }),
    ))
}

async fn inspect(State(api): Api, Path(id): Path<String>, params: Params) -> Answer {
    let verbose = params.get("verbose");
    if !verbose.is_empty() && parse_bool(verbose).is_none() {
        let reason = format!("strconv.ParseBool: parsing {verbose:?}: invalid syntax");
        return Err(Error::invalid(format!("invalid value for verbose: {verbose}: {reason}")).into());
    }
    Ok(reply::json(
        &api.networks
            .inspect(&id, params.flag("verbose"), params.get("scope"))
            .await?,
    ))
}

async fn create(State(api): Api, Version(version): Version, headers: HeaderMap, body: Body) -> Answer {
    let mut request: NetworkCreateRequest = body::json_or_default(&headers, body).await?;
    gates::network(&mut request, version);
    bounds::check_subnets(&request)?;
    Ok(reply::json_with(
        StatusCode::CREATED,
        &api.networks.create(request).await?,
    ))
}

async fn remove(State(api): Api, Path(id): Path<String>) -> Answer {
    api.networks.remove(&id).await?;
    Ok(reply::no_content())
}

async fn connect(State(api): Api, Path(id): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request: NetworkConnectRequest = body::json_or_default(&headers, body).await?;
    named(&request.container)?;
    api.networks.connect(&id, request).await?;
    Ok(reply::ok())
}

async fn disconnect(State(api): Api, Path(id): Path<String>, headers: HeaderMap, body: Body) -> Answer {
    let request: NetworkDisconnectRequest = body::json_or_default(&headers, body).await?;
    named(&request.container)?;
    api.networks.disconnect(&id, request).await?;
    Ok(reply::ok())
}

fn named(container: &str) -> Result<(), Error> {
    match container.is_empty() {
        true => Err(Error::invalid("invalid name or ID supplied: \"\"")),
        false => Ok(()),
    }
}

async fn prune(State(api): Api, params: Params) -> Answer {
    let filters = filters::read(&params, filters::PRUNE)?;
    Ok(reply::json(&api.networks.prune(filters).await?))
}
