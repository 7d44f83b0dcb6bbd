//! `/grpc` and `/session`: connections that BuildKit's clients take over to speak HTTP/2.

use super::{Api, Routes};
use crate::hijack::Takeover;
use crate::reply::{Answer, Failure};
use axum::extract::{Request, State};
use axum::routing::post;
use shoal_api_backend::{ClientSession, Error};

const PROTOCOL: &str = "h2c";

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/grpc", post(control))
        .route("/session", post(session))
}

async fn control(State(api): Api, mut request: Request) -> Answer {
    let takeover = http2(&mut request)?;
    Ok(takeover.serve(async move |connection| {
        if let Err(reason) = api.buildkit.control(Box::new(connection)).await {
            tracing::debug!(%reason, "BuildKit connection closed early");
        }
    }))
}

async fn session(State(api): Api, mut request: Request) -> Answer {
    let headers = request.headers().iter();
    let offer = ClientSession::from_headers(headers.map(|(name, value)| (name.as_str(), value.as_bytes())));
    let takeover = http2(&mut request)?;
    Ok(takeover.serve(async move |connection| {
        if let Err(reason) = api.buildkit.session(offer, Box::new(connection)).await {
            tracing::debug!(%reason, "BuildKit session closed early");
        }
    }))
}

fn http2(request: &mut Request) -> Result<Takeover, Failure> {
    let takeover = Takeover::of(request)?;
    match takeover.protocol().eq_ignore_ascii_case(PROTOCOL) {
        true => Ok(takeover),
        false => Err(Error::invalid(format!("no upgrade proposal in request, or not to {PROTOCOL}")).into()),
    }
}
