//! Requests a delta and makes the blob from it.

use std::fs::File;
use std::io::{self, Read, Write};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use shoal_node_core_delta::{Decoder, size_max};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Error, Result};
use shoal_node_drivers_store::BlobWriter;
use tokio::time::timeout;

use super::{Base, open_blob};
use crate::images::Images;
use crate::peers::take::{BYTES, PIECES, STALL, receive_up_to};
use crate::peers::{Ask, Pieces, Transport};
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
        base: Some(base.blob.clone()),
    };
    let mut pieces = match transport.read(node, ask.clone()).await {
        // A restricted node may name only blobs that were offered to it recently.
        Err(Error::Unauthorized(_)) => {
            transport.resolve(node, base.image.as_str()).await?;
            transport.read(node, ask).await?
        }
        pieces => pieces?,
    };
    let first = pieces.try_next().await?;
    Ok(stream::iter(first.map(Ok)).chain(pieces).boxed())
}

/// Writes the blob and verifies it. Only the failure to write is an [`Error::Storage`].
pub(in crate::peers) async fn apply(
    images: &Images,
    delta: Delta<'_>,
    blob: &Descriptor,
    mut writer: BlobWriter,
) -> Result<()> {
    let Delta { node, base, pieces } = delta;
    let (send, chunks) = chunk_channel(PIECES, BYTES);
    let promised = blob.clone();
    let writing = images.blocking(move |store| {
        let damaged = |e| {
            Error::Corrupt(format!(
                "could not make blob {} from a delta: {e}",
                promised.digest
            ))
        };
        let mut delta = ChunkReader {
            chunks,
            current: Bytes::new(),
            count: 0,
        };
        let mut archive = Decoder::new(base, &mut delta, promised.size).map_err(damaged)?;
        let mut buffer = vec![0; BUFFER];
        while let count @ 1.. = archive.read(&mut buffer).map_err(damaged)? {
            let written = writer.write_all(&buffer[..count]);
            written.map_err(|e| Error::storage("write", writer.path(), e))?;
        }
        drop(archive);
        writer.store(store, Some(&promised)).map(|_| delta.count)
    });
    let receiving = receive_up_to(node, &blob.digest, size_max(blob.size), pieces, None, send);
    match tokio::join!(writing, receiving) {
        (Ok(received), _) => {
            tracing::info!(node, layer = %blob.digest, size = blob.size, received, "received a layer as a delta");
            Ok(())
        }
        (Err(Error::Corrupt(_)), Err(error)) | (Err(error), _) => Err(error),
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
