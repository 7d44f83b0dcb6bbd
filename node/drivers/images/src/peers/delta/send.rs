//! Computes a delta while it is sent.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::StreamExt;
use shoal_node_core_delta::{encode, encode_without_base};
use shoal_node_core_image::{Digest, Error, Result};
use tokio::sync::{Semaphore, mpsc};

use super::open_blob;
use crate::bridge::{self, BridgeWriter};
use crate::peers::serve::Keepalive;
use crate::peers::{Exchange, Piece};

/// The receiver sees only whole pieces, and must not take a slow link for a stalled one.
const PIECE: usize = 32 << 10;

type Sender = mpsc::Sender<Result<Piece>>;

impl Exchange {
    pub(in crate::peers) async fn send_delta(&self, blob: &Digest, base: &Digest, to: &Sender) -> Result<()> {
        let (archive, base) = (self.input(blob, to)?, self.input(base, to)?);
        let encode = move |out| encode(base, archive, out);
        self.send_encoded(blob, &self.deltas, encode, to).await
    }

    pub(in crate::peers) async fn send_compressed(
        &self,
        blob: &Digest,
        offset: u64,
        to: &Sender,
    ) -> Result<()> {
        let mut rest = self.input(blob, to)?;
        let encode = move |out| {
            rest.file.seek(SeekFrom::Start(offset))?;
            encode_without_base(rest, out)
        };
        self.send_encoded(blob, &self.reads, encode, to).await
    }

    fn input(&self, blob: &Digest, to: &Sender) -> Result<Input> {
        Ok(Input {
            file: open_blob(&self.images.store, blob)?,
            progress: self.sent.clone(),
            to: to.clone(),
        })
    }

    async fn send_encoded(
        &self,
        blob: &Digest,
        slots: &Semaphore,
        encode: impl FnOnce(BridgeWriter) -> io::Result<()> + Send + 'static,
        to: &Sender,
    ) -> Result<()> {
        let path = self.images.store.paths.blob(blob);
        let mut keepalive = Keepalive::new(to);
        // The first piece tells the receiver that the blobs are here.
        keepalive.send(0).await;
        let _permit = keepalive.during(slots.acquire(), &self.sent).await;
        let (out, mut delta) = bridge::writer();
        let encoding = self
            .images
            .blocking(move |_| encode(out).map_err(|e| Error::storage("compute a delta of", &path, e)));
        let sending = async move {
            while let Some(Ok(data)) = keepalive.during(delta.next(), &self.sent).await {
                for piece in data.chunks(PIECE) {
                    if to.send(Ok(Piece::Data(data.slice_ref(piece)))).await.is_err() {
                        return;
                    }
                }
            }
        };
        tokio::join!(encoding, sending).0
    }
}

/// Reading a large base produces no output for seconds. It counts as progress, and stops when the receiver has gone.
struct Input {
    file: File,
    progress: Arc<AtomicU64>,
    to: Sender,
}

impl Read for Input {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.to.is_closed() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let count = self.file.read(buffer)?;
        self.progress.fetch_add(count as u64, Ordering::Relaxed);
        Ok(count)
    }
}
