//! Progress streams of pull and push.

use futures_util::stream;
use shoal_api_backend::{BoxStream, Result, user_agent, with_user_agent};
use shoal_api_types::message::{JsonMessage, ProgressDetail};
use shoal_node_core_image::manifest::Descriptor;
use tokio::sync::mpsc;

const MESSAGES_MAX: usize = 64;
/// Bytes between two reports of a transfer.
const REPORT_INTERVAL: u64 = 512 << 10;

#[derive(Clone)]
pub struct Progress(mpsc::Sender<Result<JsonMessage>>);

impl Progress {
    /// Runs `work` until it ends or the stream is dropped. Its error is the last item.
    pub fn stream<F>(work: impl FnOnce(Progress) -> F) -> BoxStream<Result<JsonMessage>>
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        let (sender, mut receiver) = mpsc::channel(MESSAGES_MAX);
        let work = with_user_agent(user_agent(), work(Progress(sender.clone())));
        shoal_node_spawn::spawn(async move {
            let outcome = tokio::select! {
                outcome = work => outcome,
                () = sender.closed() => return,
            };
            if let Err(error) = outcome {
                let _ = sender.send(Err(error)).await;
            }
        });
        Box::pin(stream::poll_fn(move |context| receiver.poll_recv(context)))
    }

    pub async fn send(&self, message: JsonMessage) {
        let _ = self.0.send(Ok(message)).await;
    }

    pub async fn status(&self, blob: &Descriptor, status: &str) {
        self.send(JsonMessage::with_id(blob.digest.short(), status)).await;
    }

    /// Reports that a transfer has moved from `before` to `now` bytes. A slow client misses reports and delays nothing.
    pub fn count(&self, blob: &Descriptor, status: &str, before: u64, now: u64) {
        if before / REPORT_INTERVAL == now / REPORT_INTERVAL {
            return;
        }
        let signed = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX);
        let _ = self.0.try_send(Ok(JsonMessage {
            progress_detail: Some(ProgressDetail {
                current: signed(now),
                total: signed(blob.size),
                ..ProgressDetail::default()
            }),
            ..JsonMessage::with_id(blob.digest.short(), status)
        }));
    }
}
