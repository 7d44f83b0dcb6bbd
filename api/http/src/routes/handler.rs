//! Types and middleware that the handlers share.

use crate::backends::Backends;
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use std::sync::Arc;

/// A longer one is not passed on to registries.
const USER_AGENT_BYTES_MAX: usize = 1024;

/// The state that handlers receive.
pub(crate) type Api = State<Arc<Backends>>;

/// Middleware for routes that call a registry, or whose response depends on the client.
pub(super) async fn on_behalf_of_client(request: Request, next: Next) -> Response {
    let user_agent = request.headers().get(http::header::USER_AGENT);
    let user_agent = user_agent.and_then(|value| value.to_str().ok());
    let user_agent = user_agent.filter(|text| (1..=USER_AGENT_BYTES_MAX).contains(&text.len()));
    shoal_api_backend::with_user_agent(user_agent.map(Arc::from), next.run(request)).await
}

pub(crate) type Routes = Router<Arc<Backends>>;
