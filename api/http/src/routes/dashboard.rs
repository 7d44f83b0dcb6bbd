//! `/shoal/ui`: links to the dashboard, and connections that carry a browser's requests to it.

use super::handler::{Api, Routes};
use crate::backends::Backends;
use crate::body;
use crate::connection::Origin;
use crate::hijack::Takeover;
use crate::reply::{self, Answer};
use axum::Extension;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::routing::post;
use http::HeaderMap;
use shoal_api_backend::{Caller, Dashboard, Error, Result};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/shoal/ui/links", post(create_link))
        .route("/shoal/ui/tunnel", post(open_tunnel))
        .route("/shoal/ui/sessions", post(sync_sessions))
}

async fn create_link(
    State(api): Api,
    Extension(origin): Extension<Origin>,
    headers: HeaderMap,
    body: Body,
) -> Answer {
    let request = body::json_or_default(&headers, body).await?;
    let link = dashboard(&api)?.create_link(caller(&origin)?, &request)?;
    Ok(reply::json(&link))
}

async fn open_tunnel(State(api): Api, mut request: Request) -> Answer {
    let takeover = Takeover::of(&mut request)?;
    let tunnel = dashboard(&api)?.open_tunnel(caller(takeover.origin())?)?;
    Ok(takeover.serve(move |connection| tunnel(Box::new(connection))))
}

async fn sync_sessions(State(api): Api, mut request: Request) -> Answer {
    let takeover = Takeover::of(&mut request)?;
    let serve = dashboard(&api)?.sync_sessions(caller(takeover.origin())?)?;
    Ok(takeover.serve(move |connection| serve(Box::new(connection))))
}

fn dashboard(api: &Backends) -> Result<&dyn Dashboard> {
    let dashboard = api.dashboard.as_deref();
    dashboard.ok_or_else(|| Error::not_implemented("the dashboard"))
}

fn caller(origin: &Origin) -> Result<&Caller> {
    let caller = origin.caller.as_deref();
    caller.ok_or_else(|| Error::forbidden("the dashboard is not available to other nodes"))
}
