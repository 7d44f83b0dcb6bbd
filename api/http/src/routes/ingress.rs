//! The HTTPS ingress.

use super::handler::{Api, Routes};
use crate::body;
use crate::params::Params;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::State;
use axum::routing::{get, post};
use http::HeaderMap;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/shoal/ingress", get(status))
        .route("/shoal/ingress/ca", get(internal_root))
        .route("/shoal/ingress/enable", post(enable))
        .route("/shoal/ingress/disable", post(disable))
        .route("/shoal/ingress/resume", post(resume))
        .route("/shoal/ingress/retry", post(retry))
}

async fn status(State(api): Api) -> Answer {
    Ok(reply::json(
        &api.swarm.control()?.ingress()?.ingress_status().await?,
    ))
}

async fn internal_root(State(api): Api) -> Answer {
    Ok(reply::json(
        &api.swarm.control()?.ingress()?.internal_root().await?,
    ))
}

async fn enable(State(api): Api, headers: HeaderMap, body: Body) -> Answer {
    let request = body::json(&headers, body).await?;
    api.swarm.control()?.ingress()?.enable_ingress(request).await?;
    Ok(reply::no_content())
}

async fn disable(State(api): Api) -> Answer {
    api.swarm.control()?.ingress()?.disable_ingress().await?;
    Ok(reply::no_content())
}

async fn resume(State(api): Api) -> Answer {
    api.swarm.control()?.ingress()?.resume_ingress().await?;
    Ok(reply::no_content())
}

async fn retry(State(api): Api, params: Params) -> Answer {
    api.swarm
        .control()?
        .ingress()?
        .retry_certificates(params.text("host").as_deref())
        .await?;
    Ok(reply::no_content())
}
