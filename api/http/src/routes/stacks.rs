//! `/shoal/stacks`. The layer `rehearsal` has set the author of a change, and checked its requests.

use super::handler::{Api, Routes};
use crate::body;
use crate::params::Params;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::{Path, State};
use axum::routing::{get, post};

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/shoal/stacks/{stack}/revisions", get(history).delete(remove))
        .route("/shoal/stacks/{stack}/deploy", post(change))
        .route("/shoal/stacks/{stack}/rollback", post(change))
        .route("/shoal/stacks/{stack}/progress", get(progress))
}

async fn history(State(api): Api, Path(stack): Path<String>) -> Answer {
    let control = api.swarm.control()?;
    Ok(reply::json(&control.stacks()?.stack_history(&stack).await?))
}

async fn remove(State(api): Api, Path(stack): Path<String>) -> Answer {
    let control = api.swarm.control()?;
    control.stacks()?.remove_stack_history(&stack).await?;
    Ok(reply::no_content())
}

async fn change(State(api): Api, Path(stack): Path<String>, body: Body) -> Answer {
    let change = body::stack_change(body).await?;
    let control = api.swarm.control()?;
    Ok(reply::json(
        &control.stacks()?.change_stack(&stack, change).await?,
    ))
}

async fn progress(State(api): Api, Path(stack): Path<String>, params: Params) -> Answer {
    let control = api.swarm.control()?;
    let (token, cursor) = (params.get("token"), params.get("cursor"));
    let progress = control.stacks()?.stack_progress(&stack, token, cursor);
    Ok(reply::json(&progress.await?))
}
