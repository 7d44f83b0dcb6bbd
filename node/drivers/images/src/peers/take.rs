//! One blob from one other node.

use std::time::Duration;

use futures_util::StreamExt;
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Error, Result};
use shoal_node_drivers_store::BlobWriter;
use tokio::time::{Instant, timeout};

use crate::images::Images;
use crate::peers::exchange::Pull;
use crate::peers::link::LinkMeter;
use crate::peers::{Ask, Encoding, Piece, Pieces, Transport};
use crate::pull::download::{ChunkSender, chunk_channel, write};

/// Another node has so long to begin, if the registry can serve the blob instead.
const OPEN: Duration = Duration::from_secs(2);
/// Nothing moves for so long: another source is tried.
pub(super) const STALL: Duration = Duration::from_secs(10);
/// Pieces on their way to the disk, and bytes of them.
pub(super) const PIECES: usize = 16;
pub(super) const BYTES: usize = 1 << 20;

/// Goes on where the last try stopped. Fails outright only if the disk does. With a `meter` it stops on a slow link.
pub(super) async fn take(
    images: &Images,
    transport: &dyn Transport,
    node: &str,
    blob: &Descriptor,
    pull: Option<(&Digest, &Pull)>,
    meter: Option<&LinkMeter>,
    writer: BlobWriter,
) -> Result<(BlobWriter, Result<()>)> {
    let from = writer.size();
    let ask = Ask {
        digest: blob.digest.clone(),
        offset: from,
        manifest: pull.map(|(manifest, _)| manifest.clone()),
        encoding: Encoding::Plain,
    };
    let pieces = match (open(transport, node, ask).await, meter) {
        (Ok(pieces), Some(meter)) => meter.until_slow(pieces, blob.size.saturating_sub(from)),
        (Ok(pieces), None) => pieces,
        (Err(error), _) => return Ok((writer, Err(error))),
    };
    let (send, receive) = chunk_channel(PIECES, BYTES);
    let writing = images.blocking(move |_| write(writer, from, receive));
    let pull = pull.map(|(_, pull)| pull);
    let (writer, received) = tokio::join!(writing, receive_all(node, blob, from, pieces, pull, send));
    Ok((writer?, received))
}

/// A small blob, checked.
pub(super) async fn small(
    transport: &dyn Transport,
    node: &str,
    blob: &Descriptor,
    limit: u64,
) -> Result<Vec<u8>> {
    if blob.size > limit {
        let (digest, size) = (&blob.digest, blob.size);
        return Err(Error::Corrupt(format!(
            "blob {digest} of {size} bytes is too large"
        )));
    }
    let ask = Ask {
        digest: blob.digest.clone(),
        offset: 0,
        manifest: None,
        encoding: Encoding::Plain,
    };
    let pieces = open(transport, node, ask).await?;
    let (send, mut receive) = chunk_channel(PIECES, BYTES);
    let gather = async {
        let mut text: Vec<u8> = Vec::new();
        while let Some((chunk, _room)) = receive.recv().await {
            text.extend_from_slice(&chunk);
        }
        text
    };
    let (text, received) = tokio::join!(gather, receive_all(node, blob, 0, pieces, None, send));
    received?;
    match Digest::of(&text) == blob.digest {
        true => Ok(text),
        false => Err(Error::Corrupt(format!(
            "blob {} from node {node} does not match its digest",
            blob.digest
        ))),
    }
}

async fn open(transport: &dyn Transport, node: &str, ask: Ask) -> Result<Pieces> {
    let digest = ask.digest.clone();
    // On a slow link, the response waits behind the data of other layers.
    let limit = if ask.manifest.is_some() { OPEN } else { STALL };
    match timeout(limit, transport.read(node, ask)).await {
        Ok(opened) => opened,
        Err(_) => Err(give_up(transport, node, &digest, limit)),
    }
}

/// Avoids a node that has not responded, and returns the error.
pub(super) fn give_up(transport: &dyn Transport, node: &str, digest: &Digest, limit: Duration) -> Error {
    transport.shun(node);
    Error::Unreachable(format!(
        "node {node} did not respond to the request for blob {digest} within {limit:?}"
    ))
}

/// Passes on what comes; ends well only with exactly the bytes that were promised.
async fn receive_all(
    node: &str,
    blob: &Descriptor,
    from: u64,
    pieces: Pieces,
    pull: Option<&Pull>,
    to: ChunkSender,
) -> Result<()> {
    let (digest, size) = (&blob.digest, blob.size);
    match from + receive_up_to(node, digest, size.saturating_sub(from), pieces, pull, to).await? {
        have if have == size => Ok(()),
        have => Err(Error::Unreachable(format!(
            "blob {digest} from node {node} ended after {have} of {size} bytes"
        ))),
    }
}

/// Passes on at most `limit` bytes, until either side ends. Returns how many came.
pub(super) async fn receive_up_to(
    node: &str,
    digest: &Digest,
    limit: u64,
    mut pieces: Pieces,
    pull: Option<&Pull>,
    to: ChunkSender,
) -> Result<u64> {
    let (mut have, mut sign, mut moved) = (0, None, Instant::now());
    let stalled = || Error::Unreachable(format!("node {node} sent no data of blob {digest} for {STALL:?}"));
    loop {
        let left = STALL.saturating_sub(moved.elapsed());
        let piece = timeout(left, pieces.next()).await.map_err(|_| stalled())?;
        match piece {
            None => return Ok(have),
            Some(Err(error)) => return Err(error),
            Some(Ok(Piece::Moved(now))) => {
                if sign.replace(now) != Some(now) {
                    moved = Instant::now();
                }
            }
            Some(Ok(Piece::Data(bytes))) => {
                have += bytes.len() as u64;
                if have > limit {
                    return Err(Error::Corrupt(format!(
                        "blob {digest} from node {node} is larger than its declared size"
                    )));
                }
                if let Some(pull) = pull {
                    pull.count(bytes.len());
                }
                if !to.send(bytes).await {
                    // The writer says why.
                    return Ok(have);
                }
                // Time spent waiting for the disk is not the sender's.
                moved = Instant::now();
            }
        }
    }
}
