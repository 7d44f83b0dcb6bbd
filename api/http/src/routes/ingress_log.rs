//! The log of a node's ingress proxy.

use super::handler::{Api, Routes};
use super::volume_data::call;
use crate::params::Params;
use crate::remote::OtherNodes;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::State;
use axum::routing::get;
use http::{Method, StatusCode};
use shoal_api_backend::Error;

const TEXT: &str = "text/plain; charset=utf-8";

pub(super) fn routes() -> Routes {
    Routes::new().route("/shoal/ingress/logs", get(read))
}

async fn read(State(api): Api, others: OtherNodes, params: Params) -> Answer {
    let (tail, follow) = (params.int("tail")?.unwrap_or(-1), params.flag("follow"));
    if let Some(node) = params.text("node") {
        let target = format!("/shoal/ingress/logs?tail={tail}&follow={follow}");
        let body = call(others, &node, Method::GET, &target, Body::empty()).await?;
        return Ok(reply::typed(StatusCode::OK, TEXT, body));
    }
    let log = api.ingress_log.as_ref();
    let log = log.ok_or_else(|| Error::not_implemented("reading the ingress's log"))?;
    Ok(reply::bytes(
        TEXT,
        log.ingress_log(tail.try_into().ok(), follow).await?,
    ))
}
