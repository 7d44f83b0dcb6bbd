//! Responses to a manager that resolves the image name of a service, or looks for volumes.

use crate::executor::Executor;
use shoal_api_wire::dispatcher::{FromAgent, ImageQuery, ImageQueryKind, ImageResponse, from_agent};
use shoal_raft_objects::{Time, codec};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::mpsc::WeakSender;

/// Responds in the background, and gives up when the manager does.
pub(super) fn respond(executor: Arc<dyn Executor>, query: ImageQuery, session: WeakSender<FromAgent>) {
    let timeout = Duration::from_millis(query.timeout_ms.into());
    shoal_node_spawn::spawn(tokio::time::timeout(timeout, async move {
        let Some(report) = encoded_report(executor.as_ref(), &query).await else {
            return;
        };
        let response = from_agent::Message::ImageResponse(ImageResponse {
            id: query.id,
            report: report.into(),
        });
        if let Some(session) = session.upgrade() {
            // The manager asks again on the next session.
            let _ = session.send(super::wrap(response)).await;
        }
    }));
}

async fn encoded_report(executor: &dyn Executor, query: &ImageQuery) -> Option<Vec<u8>> {
    if query.kind() == ImageQueryKind::Volumes {
        let found = executor.query_volumes(&codec::decode(&query.volumes).ok()?).await;
        let found = found.inspect_err(|error| tracing::warn!(%error, "could not report volumes"));
        return codec::encode(&found.ok()?).ok();
    }
    let mut report = executor.query_image(query).await;
    report.now = Time::ZERO.after(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default());
    Some(codec::encode(&report).unwrap_or_default())
}
