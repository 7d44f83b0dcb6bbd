//! Checks a stack's deploy or rollback before the leader writes any of it.
//!
//! The leader returns the requests that it would make. Each passes this daemon's authorization plugins and the user's role as if
//! the client had sent it, but reaches no handler.

use super::next::{Layer, Next, Request};
use crate::connection::Origin;
use crate::reply::Answer;
use crate::{body, forward};
use axum::body::Body;
use axum::response::IntoResponse;
use http::header;
use shoal_api_backend::Error;
use shoal_api_types::access::{Grant, Identity, Role};
use shoal_api_types::swarm::{PlannedRequest, StackChange, StackChangeResponse};
use shoal_node_core_access::classify;
use std::sync::Arc;

/// `checks` are the layers that judge a request, and a last one that accepts it.
pub(super) async fn check(request: Request, next: Next<'_>, checks: &'static [Layer]) -> Answer {
    let rule = classify(request.method().as_str(), request.uri().path()).map(|found| found.rule);
    match rule.map(|rule| (rule.kind, rule.action)) {
        // Boxed, so that the future of other requests stays small.
        Some(("stack", action @ ("deploy" | "rollback"))) => {
            Box::pin(check_change(request, next, checks, action == "deploy")).await
        }
        _ => next.run(request).await,
    }
}

async fn check_change(request: Request, next: Next<'_>, checks: &'static [Layer], is_deploy: bool) -> Answer {
    let (head, content) = request.into_parts();
    let mut change = body::stack_change(content).await?;
    if change.deploy.is_some() != is_deploy {
        return Err(
            Error::invalid("a deploy needs the field Deploy, and a rollback must not have it").into(),
        );
    }
    // A rehearsal's response has whole specs, which the client may not be allowed to read.
    if next.origin.peer.is_none() {
        let admin = Identity {
            grant: Grant::of(Role::Admin),
            ..Identity::default()
        };
        let caller = next.origin.caller.as_ref();
        change.author = caller.map_or(admin, |caller| caller.identity.clone());
        change.rehearse = false;
    }
    let encode = |change: &StackChange| {
        let json = serde_json::to_vec(change).map_err(Error::internal)?;
        let mut head = head.clone();
        head.headers.remove(header::TRANSFER_ENCODING);
        head.headers.insert(header::CONTENT_LENGTH, json.len().into());
        Ok::<_, Error>(Request::from_parts(head, Body::from(json)))
    };
    let has_role = next.origin.peer.is_none() && change.author.grant.role < Role::Admin;
    let has_plugins = next.router.authorizer.as_ref().is_some_and(|it| it.is_enabled());
    if !change.rehearse && (has_role || has_plugins) {
        change.rehearse = true;
        let response = next.run(encode(&change)?).await?;
        if !response.status().is_success() {
            return Ok(response);
        }
        let planned: StackChangeResponse =
            serde_json::from_slice(&forward::whole(response.into_body()).await?).map_err(Error::internal)?;
        rehearse(
            planned.requests.into(),
            Next {
                layers: checks,
                ..next
            },
        )
        .await?;
        change.rehearse = false;
    }
    next.run(encode(&change)?).await
}

async fn rehearse(requests: Arc<[PlannedRequest]>, next: Next<'_>) -> Result<(), Error> {
    let origin = Origin {
        planned: Some(requests.clone()),
        ..next.origin.clone()
    };
    for planned in requests.iter() {
        let content = planned.body.as_ref().map(ToString::to_string);
        let request = http::Request::builder()
            .method(planned.method.as_str())
            .uri(&planned.path)
            .header(header::CONTENT_TYPE, "application/json")
            .body(Body::from(content.unwrap_or_default()))
            .map_err(Error::internal)?;
        let checks = Next {
            origin: &origin,
            ..next
        };
        let response = checks.run(request).await.into_response();
        if !response.status().is_success() {
            return Err(forward::refusal(response).await.context(&planned.subject));
        }
    }
    Ok(())
}
