//! Requests a delta and makes the blob from it.

use std::fs::File;
use std::io::{self, Read, Seek, Write};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use shoal_node_core_delta::{Decoder, size_max};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Error, Result};
use shoal_node_drivers_store::BlobWriter;
use tokio::time::timeout;

use super::{Base, open_blob};
use crate::images::Images;
use crate::peers::take::{BYTES, PIECES, STALL, give_up, receive_up_to, take};
use crate::peers::{Ask, Encoding, Pieces, Transport};
use crate::pull::download::{Chunks, chunk_channel};

/// Nodes that are asked for each base.
const NODES_MAX: usize = 3;
const BUFFER: usize = 120 << 10;

/// A delta that a node has begun to send.
pub(in crate::peers) struct Delta<'a> {
    pub node: &'a str,
    base: File,
    pieces: Pieces,
}

/// None if no node can send one: it lacks the bases, or its release has no deltas.
pub(in crate::peers) async fn request<'a>(
    images: &Images,
    transport: &dyn Transport,
    nodes: &[&'a str],
    blob: &Descriptor,
    bases: &[Base],
) -> Option<Delta<'a>> {
    let search = async {
        for base in bases {
            let Ok(file) = open_blob(&images.store, &base.blob) else {
                continue;
            };
            for &node in nodes.iter().take(NODES_MAX) {
                match begin(transport, node, blob, base).await {
                    Ok(pieces) => {
                        return Some(Delta {
                            node,
                            base: file,
                            pieces,
                        });
                    }
                    Err(error) => tracing::debug!(node, %error, "could not request a layer delta"),
                }
            }
        }
        None
    };
    timeout(STALL, search).await.ok()?
}

async fn begin(transport: &dyn Transport, node: &str, blob: &Descriptor, base: &Base) -> Result<Pieces> {
    let ask = Ask {
        digest: blob.digest.clone(),
        offset: 0,
        manifest: None,
        encoding: Encoding::Delta(base.blob.clone()),
    };
    let pieces = match transport.read(node, ask.clone()).await {
        // A restricted node may name only blobs that were offered to it recently.
        Err(Error::Unauthorized(_)) => {
            transport.resolve(node, base.image.as_str()).await?;
            transport.read(node, ask).await?
        }
        pieces => pieces?,
    };
    begun(pieces).await
}

/// Waits for the first piece, since a refusal may come in its place.
async fn begun(mut pieces: Pieces) -> Result<Pieces> {
    let first = pieces.try_next().await?;
    Ok(stream::iter(first.map(Ok)).chain(pieces).boxed())
}

/// Writes the blob and verifies it. Only the failure to write is an [`Error::Storage`].
pub(in crate::peers) async fn apply(
    images: &Images,
    delta: Delta<'_>,
    blob: &Descriptor,
    writer: BlobWriter,
) -> Result<()> {
    let Delta { node, base, pieces } = delta;
    let (writer, received) = decode(images, node, base, pieces, blob, writer).await?;
    let (received, promised) = (received?, blob.clone());
    images
        .blocking(move |store| writer.store(store, Some(&promised)))
        .await?;
    tracing::info!(node, layer = %blob.digest, size = blob.size, received, "received a layer as a delta");
    Ok(())
}

/// Like `take`, but compressed if the node's release can do that.
pub(in crate::peers) async fn take_compressed(
    images: &Images,
    transport: &dyn Transport,
    node: &str,
    blob: &Descriptor,
    writer: BlobWriter,
) -> Result<(BlobWriter, Result<()>)> {
    let offset = writer.size();
    let ask = Ask {
        digest: blob.digest.clone(),
        offset,
        manifest: None,
        encoding: Encoding::Compressed,
    };
    let pieces = match timeout(STALL, async { begun(transport.read(node, ask).await?).await }).await {
        Ok(Ok(pieces)) => pieces,
        Ok(Err(error)) => {
            tracing::debug!(node, %error, "could not request a compressed layer");
            return take(images, transport, node, blob, None, None, writer).await;
        }
        Err(_) => return Ok((writer, Err(give_up(transport, node, &blob.digest, STALL)))),
    };
    let (writer, received) = decode(images, node, io::empty(), pieces, blob, writer).await?;
    let outcome = received.map(|received| {
        tracing::info!(node, layer = %blob.digest, size = blob.size, offset, received, "received a layer compressed");
    });
    Ok((writer, outcome))
}

/// Writes the rest of the blob, and returns the delta's length. Fails outright only if the disk does.
async fn decode(
    images: &Images,
    node: &str,
    base: impl Read + Seek + Send + 'static,
    pieces: Pieces,
    blob: &Descriptor,
    mut writer: BlobWriter,
) -> Result<(BlobWriter, Result<u64>)> {
    let (send, chunks) = chunk_channel(PIECES, BYTES);
    let left = blob.size.saturating_sub(writer.size());
    let writing = images.blocking(move |_| {
        let mut delta = ChunkReader {
            chunks,
            current: Bytes::new(),
            count: 0,
        };
        let decoded = match Decoder::new(base, &mut delta, left) {
            Ok(archive) => write_all(archive, &mut writer)?,
            Err(error) => Err(error),
        };
        Ok((writer, decoded.map(|()| delta.count as u64)))
    });
    let receiving = receive_up_to(node, &blob.digest, size_max(left), pieces, None, send);
    let (written, received) = tokio::join!(writing, receiving);
    let (writer, decoded) = written?;
    let damaged = |e| Error::Corrupt(format!("could not make blob {} from a delta: {e}", blob.digest));
    // A transfer that fails also truncates the delta.
    Ok((writer, decoded.or_else(|e| received.and(Err(damaged(e))))))
}

/// The outer error is the disk's, and the inner one the archive's.
fn write_all(mut archive: impl Read, writer: &mut BlobWriter) -> Result<io::Result<()>> {
    let mut buffer = vec![0; BUFFER];
    loop {
        let written = match archive.read(&mut buffer) {
            Ok(count @ 1..) => writer.write_all(&buffer[..count]),
            end => return Ok(end.map(drop)),
        };
        written.map_err(|e| Error::storage("write", writer.path(), e))?;
    }
}

struct ChunkReader {
    chunks: Chunks,
    current: Bytes,
    count: usize,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty()
            && let Some((chunk, _room)) = self.chunks.blocking_recv()
        {
            self.count += chunk.len();
            self.current = chunk;
        }
        bytes::Buf::reader(&mut self.current).read(buffer)
    }
}
