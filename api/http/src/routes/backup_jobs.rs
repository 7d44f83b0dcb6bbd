//! The backup jobs that the leader sends to a volume's node.

use super::handler::{Api, Routes};
use crate::body;
use crate::reply::{self, Answer};
use axum::body::Body;
use axum::extract::State;
use axum::routing::post;
use shoal_api_backend::Error;

pub(super) fn routes() -> Routes {
    Routes::new().route("/shoal/backup-jobs", post(run))
}

async fn run(State(api): Api, body: Body) -> Answer {
    let jobs = api.backup_jobs.as_ref();
    let jobs = jobs.ok_or_else(|| Error::not_implemented("running backup jobs"))?;
    // The parser's own message could quote a key.
    let job = serde_json::from_slice(&body::read_any_type(body).await?)
        .map_err(|e| Error::invalid(format!("invalid backup job at column {}", e.column())))?;
    Ok(reply::bytes("application/octet-stream", jobs.serve(job).await?))
}
