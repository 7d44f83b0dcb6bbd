//! Sending a snapshot: a few chunks in memory at a time, for as long as the receiver takes them.

use crate::machine::CHUNK_BYTES;
use shoal_api_wire::raft::Message;
use shoal_raft_store::{State, snapshot};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Gives `call` the head and then the chunks. Fails when no chunk is taken for `stall`. A limit on the whole would keep a
/// manager behind a slow link out for ever, since each attempt starts from the first chunk.
pub(super) async fn send<T, F: Future<Output = Result<T, Status>>>(
    head: Message,
    state: State,
    stall: Duration,
    call: impl FnOnce(ReceiverStream<Message>) -> F,
) -> Result<T, Status> {
    let (chunks, stream) = mpsc::channel(2);
    let taken = Arc::new(Notify::new());
    let took = taken.clone();
    // Encoding and checksums take time; the channel holds it back to the speed of the network.
    let cutting = shoal_node_spawn::spawn_blocking(move || {
        let to = head.to;
        let rest = snapshot::encode(&state, CHUNK_BYTES).map(|chunk| chunk.map(Into::into));
        for body in std::iter::once(Ok(head.body)).chain(rest) {
            if chunks.blocking_send(Message { to, body: body? }).is_err() {
                break;
            }
            took.notify_one();
        }
        Ok::<_, snapshot::Error>(())
    });
    let sent = async {
        let reply = call(ReceiverStream::new(stream)).await;
        let cut = cutting.await.map_err(|e| Status::internal(e.to_string()))?;
        cut.map_err(|e| Status::internal(e.to_string()))?;
        reply
    };
    let stalled = async { while tokio::time::timeout(stall, taken.notified()).await.is_ok() {} };
    tokio::select! {
        reply = sent => reply,
        () = stalled => Err(Status::deadline_exceeded("the snapshot transfer has stalled")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::StreamExt;
    use shoal_raft_objects::{Node, Proposal, Write};

    #[tokio::test]
    async fn a_slow_transfer_ends_and_a_stalled_one_fails() {
        let mut proposal = Proposal::default();
        for n in 0..25 {
            let mut node = Node {
                id: format!("n{n}").into(),
                ..Default::default()
            };
            node.status.message = "x".repeat(CHUNK_BYTES);
            proposal.writes.push(Write::Create(node.into()));
        }
        let mut state = State::default();
        state.apply(1, &proposal);
        let slowly = |chunks: ReceiverStream<Message>| async {
            let taken = chunks.then(|chunk| {
                assert!(chunk.body.len() < 2 * CHUNK_BYTES);
                tokio::time::sleep(Duration::from_millis(100))
            });
            Ok(taken.count().await)
        };
        let sent = send(Message::default(), state.clone(), Duration::from_secs(2), slowly).await;
        assert_eq!(sent.unwrap(), 28);
        let stalled = send(Message::default(), state, Duration::from_millis(10), slowly).await;
        assert_eq!(stalled.unwrap_err().code(), tonic::Code::DeadlineExceeded);
    }
}
