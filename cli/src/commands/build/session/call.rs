//! A streaming gRPC call that a blocking thread serves.

use anyhow::Result;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

pub(super) const CHUNK_BYTES: usize = 256 << 10;
const CHUNKS_MAX: usize = 16;

/// Both directions of a streaming call, for a thread that may block.
pub(super) struct Call<In, Out> {
    requests: Streaming<In>,
    responses: mpsc::Sender<Result<Out, Status>>,
}

impl<In: 'static, Out: Send + 'static> Call<In, Out> {
    pub fn serve(
        request: Request<Streaming<In>>,
        work: impl FnOnce(&mut Self) -> Result<()> + Send + 'static,
    ) -> Response<BoxStream<Out>> {
        let (responses, stream) = mpsc::channel(CHUNKS_MAX);
        let mut call = Call {
            requests: request.into_inner(),
            responses,
        };
        shoal_node_spawn::spawn_blocking(move || {
            if let Err(error) = work(&mut call) {
                // This fails only if the daemon has ended the call.
                let _ = call
                    .responses
                    .blocking_send(Err(Status::unknown(format!("{error:#}"))));
            }
        });
        Response::new(Box::pin(ReceiverStream::new(stream)))
    }

    pub fn receive(&mut self) -> Result<Option<In>> {
        Ok(tokio::runtime::Handle::current().block_on(self.requests.message())?)
    }

    pub fn send(&self, response: Out) -> Result<()> {
        self.responses
            .blocking_send(Ok(response))
            .map_err(|_| anyhow::anyhow!("the daemon ended the transfer"))
    }
}
