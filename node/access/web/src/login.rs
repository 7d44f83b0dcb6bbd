//! `/login` and `/logout`, and the check of a token. There are no cookies: they ignore ports, so every container that
//! publishes a port on the same host would receive them.

use crate::connection::Visitor;
use crate::reply::{self, Refusal, Reply, Request, Response, header_text, set_header};
use crate::sessions::Session;
use crate::{gzip, preload};
use axum::body::Body;
use http::{HeaderMap, StatusCode, header};
use serde::Deserialize;
use serde_json::json;
use shoal_api_types::access::Identity;
use shoal_api_types::audit::AuditRecord;
use std::sync::Arc;
use std::time::Duration;

const BODY_BYTES_MAX: usize = 1024;
const BODY_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Login {
    code: String,
    /// Paths of the API, whose responses are returned as `Preloaded`.
    #[serde(default)]
    preload: Vec<String>,
}

pub(crate) async fn log_in(visitor: &Visitor, request: Request) -> Reply {
    let accepts_gzip = gzip::is_accepted(request.headers());
    let body = axum::body::to_bytes(request.into_body(), BODY_BYTES_MAX);
    let body = tokio::time::timeout(BODY_TIMEOUT, body)
        .await
        .ok()
        .and_then(Result::ok);
    let login: Login = body
        .and_then(|body| serde_json::from_slice(&body).ok())
        .ok_or_else(|| {
            Refusal::new(
                StatusCode::BAD_REQUEST,
                r#"invalid login: expected {"Code": "…"}"#,
            )
        })?;
    let sessions = &visitor.server.sessions;
    let (token, session) = sessions
        .log_in(&login.code, &visitor.entrance)
        .map_err(|denial| {
            visitor.audit_refusal(denial.action, &denial.user);
            Refusal::new(
                StatusCode::UNAUTHORIZED,
                "this link was already used or has expired: get a new one from `shoal ui`",
            )
        })?;
    let identity = session.caller(&visitor.address).identity;
    audit(visitor, &identity, "login", StatusCode::OK);
    let preloaded = preload::read_all(visitor, &session, &login.preload).await;
    let (token, identity) = (json!(token), json!(identity));
    let mut body = format!(r#"{{"Token":{token},"Identity":{identity},"Preloaded":"#).into_bytes();
    body.extend_from_slice(&preloaded);
    body.push(b'}');
    let mut response = Response::new(Body::from(body));
    set_header(&mut response, header::CONTENT_TYPE, "application/json");
    // The compressed length cannot give the token away: each token is sent only once.
    if accepts_gzip {
        set_header(&mut response, header::CONTENT_ENCODING, "gzip");
        response = response.map(gzip::compress_body);
    }
    Ok(response)
}

pub(crate) fn log_out(visitor: &Visitor, headers: &HeaderMap) -> Reply {
    let session = authenticate(visitor, bearer_token(headers))?;
    session.ended.cancel();
    let identity = session.caller(&visitor.address).identity;
    audit(visitor, &identity, "logout", StatusCode::NO_CONTENT);
    Ok(reply::empty(StatusCode::NO_CONTENT))
}

pub(crate) fn bearer_token(headers: &HeaderMap) -> &str {
    let token = header_text(headers, header::AUTHORIZATION).strip_prefix("Bearer ");
    token.unwrap_or_default()
}

pub(crate) fn authenticate(visitor: &Visitor, token: &str) -> Result<Arc<Session>, Refusal> {
    let session = visitor.server.sessions.authenticate(token, &visitor.entrance);
    session.map_err(|denial| {
        visitor.audit_refusal(denial.action, &denial.user);
        session_ended()
    })
}

pub(crate) fn session_ended() -> Refusal {
    Refusal::new(
        StatusCode::UNAUTHORIZED,
        "the session has ended: get a new link from `shoal ui`",
    )
}

pub(crate) fn audit(visitor: &Visitor, identity: &Identity, action: &str, status: StatusCode) {
    if let Some(audit) = &visitor.server.config.audit {
        audit.record(AuditRecord {
            kind: "session".to_owned(),
            action: action.to_owned(),
            status: status.as_u16(),
            ..AuditRecord::by(identity)
        });
    }
}
