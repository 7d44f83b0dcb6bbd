//! A context that the client reads from its standard input: a tar, plain or packed.

use super::Session;
use crate::files::contexts::{Contexts, Lease};
use bytes::Bytes;
use shoal_api_buildkit::upload::BytesMessage;
use shoal_node_builder::{Error, Result, unpack_context};
use std::io;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;

/// How clients name such a context.
pub(crate) const HOST: &str = "buildkit-session";
const PIECES: usize = 64;

pub(super) async fn pull(session: &Session, id: &str, contexts: &Arc<Contexts>) -> Result<Lease> {
    let (held, nothing) = mpsc::channel::<BytesMessage>(1);
    let mut request = Request::new(ReceiverStream::new(nothing));
    super::describe(&mut request, "urlpath", &[format!("/{id}")]);
    super::describe(&mut request, "urlhost", &[HOST.to_owned()]);
    let failed = |status: tonic::Status| crate::status::from_client(&status);
    let mut pieces = session
        .uploads()
        .pull(request)
        .await
        .map_err(failed)?
        .into_inner();
    let (sender, receiver) = mpsc::channel(PIECES);
    let contexts = contexts.clone();
    let unpacked = shoal_node_spawn::spawn_blocking(move || unpacked(&contexts, receiver));
    while let Some(piece) = pieces.message().await.map_err(failed)? {
        if sender.send(Ok(piece.data)).await.is_err() {
            break;
        }
    }
    drop((sender, held));
    unpacked.await.map_err(|error| Error::system(error.to_string()))?
}

fn unpacked(contexts: &Arc<Contexts>, pieces: mpsc::Receiver<io::Result<Bytes>>) -> Result<Lease> {
    let failed = |error: io::Error| Error::system(format!("could not read the build context: {error}"));
    let lease = contexts
        .change("", Vec::new())
        .map_err(failed)?
        .complete(|| None)
        .map_err(failed)?;
    unpack_context(pieces, &lease.root())?;
    Ok(lease)
}
