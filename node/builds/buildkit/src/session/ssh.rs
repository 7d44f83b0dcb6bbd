//! A connection to an ssh agent of the client.

use super::Session;
use bytes::Bytes;
use shoal_api_buildkit::ssh::BytesMessage;
use std::sync::Arc;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;

const BYTES: usize = 64 << 10;

/// The client answers nothing before it hears from the agent, and the agent nothing before it is asked: so both directions run
/// beside each other from the start.
pub(super) fn connect(session: Arc<Session>, id: &str) -> DuplexStream {
    let (near, far) = tokio::io::duplex(BYTES);
    let (mut from_user, mut to_user) = tokio::io::split(far);
    let (sender, questions) = mpsc::channel(4);
    let mut request = Request::new(ReceiverStream::new(questions));
    super::describe(&mut request, "buildkit.ssh.id", &[id.to_owned()]);
    shoal_node_spawn::spawn(async move {
        let asking = async move {
            let mut buffer = vec![0; BYTES];
            while let Ok(count @ 1..) = from_user.read(&mut buffer).await {
                let data = Bytes::copy_from_slice(&buffer[..count]);
                if sender.send(BytesMessage { data }).await.is_err() {
                    break;
                }
            }
        };
        let answering = async {
            let mut answers = session.ssh().forward_agent(request).await?.into_inner();
            while let Some(answer) = answers.message().await? {
                if to_user.write_all(&answer.data).await.is_err() {
                    break;
                }
            }
            let _ = to_user.shutdown().await;
            Ok::<_, tonic::Status>(())
        };
        if let ((), Err(status)) = tokio::join!(asking, answering) {
            tracing::debug!(%status, "connection to a client's SSH agent closed early");
        }
    });
    near
}
