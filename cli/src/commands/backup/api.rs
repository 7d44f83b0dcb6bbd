//! The requests that several `backup` commands make.

use crate::leaf::Session;
use anyhow::{Error, Result};
use shoal_api_types::backup::{PauseReason, SourceStatus, TargetSummary};

pub const BACKUPS: &str = "/shoal/backups";
pub const TARGETS: &str = "/shoal/backups/targets";

pub async fn targets(s: &Session) -> Result<Vec<TargetSummary>> {
    s.client.get(TARGETS).await.map_err(explain)
}

pub async fn sources(s: &Session) -> Result<Vec<SourceStatus>> {
    s.client.get(BACKUPS).await.map_err(explain)
}

pub fn paused(reason: PauseReason) -> &'static str {
    match reason {
        PauseReason::User => "paused",
        PauseReason::Existing => "paused (added with existing backups)",
        PauseReason::Restored => "paused (recovered)",
    }
}

/// For the lists, where 404 means that the route is missing.
fn explain(error: shoal_api_client::Error) -> Error {
    match error.status() {
        Some(404) => Error::msg(
            "could not manage backups: the daemon or its leader is not Shoal, or is an older version",
        ),
        _ => error.into(),
    }
}
