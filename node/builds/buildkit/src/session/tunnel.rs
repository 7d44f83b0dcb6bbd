//! A session within a call, `Control.Session`: what several targets of a bake share comes this way.

use futures_util::StreamExt;
use shoal_api_backend::{ClientSession, Duplex};
use shoal_api_buildkit::control::BytesMessage;
use tokio::io::AsyncWriteExt;
use tokio_util::io::ReaderStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Streaming};

const BYTES: usize = 256 << 10;

/// What the client offers, the connection that its messages make, and the answers to them.
pub(crate) fn tunnel(
    request: Request<Streaming<BytesMessage>>,
) -> (ClientSession, Box<dyn Duplex>, BoxStream<BytesMessage>) {
    let headers = request.metadata().as_ref().iter();
    let offer = ClientSession::from_headers(headers.map(|(name, value)| (name.as_str(), value.as_bytes())));
    let (near, far) = tokio::io::duplex(BYTES);
    let (from_us, mut to_us) = tokio::io::split(far);
    let mut messages = request.into_inner();
    shoal_node_spawn::spawn(async move {
        while let Ok(Some(message)) = messages.message().await {
            if to_us.write_all(&message.data).await.is_err() {
                return;
            }
        }
        let _ = to_us.shutdown().await;
    });
    let answers = ReaderStream::with_capacity(from_us, BYTES);
    let answers = answers.map(|piece| match piece {
        Ok(data) => Ok(BytesMessage { data }),
        Err(error) => Err(error.into()),
    });
    (offer, Box::new(near), Box::pin(answers))
}
