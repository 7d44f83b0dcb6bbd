//! Computes a delta while it is sent.

use std::fs::File;
use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::StreamExt;
use shoal_node_core_delta::encode;
use shoal_node_core_image::{Digest, Error, Result};
use tokio::sync::mpsc;

use super::open_blob;
use crate::bridge;
use crate::peers::serve::Keepalive;
use crate::peers::{Exchange, Piece};

impl Exchange {
    pub(in crate::peers) async fn send_delta(
        &self,
        blob: &Digest,
        base: &Digest,
        to: &mpsc::Sender<Result<Piece>>,
    ) -> Result<()> {
        let store = &self.images.store;
        let input = |digest| {
            open_blob(store, digest).map(|file| Input {
                file,
                progress: self.sent.clone(),
                to: to.clone(),
            })
        };
        let (archive, base, path) = (input(blob)?, input(base)?, store.paths.blob(blob));
        let mut keepalive = Keepalive::new(to);
        // The first piece tells the receiver that the base is here.
        keepalive.send(0).await;
        let _permit = keepalive.during(self.deltas.acquire(), &self.sent).await;
        let (out, mut delta) = bridge::writer();
        let encoding = self.images.blocking(move |_| {
            encode(base, archive, out).map_err(|e| Error::storage("compute a delta of", &path, e))
        });
        let sending = async move {
            while let Some(Ok(data)) = keepalive.during(delta.next(), &self.sent).await
                && to.send(Ok(Piece::Data(data))).await.is_ok()
            {}
        };
        tokio::join!(encoding, sending).0
    }
}

/// Reading a large base produces no output for seconds. It counts as progress, and stops when the receiver has gone.
struct Input {
    file: File,
    progress: Arc<AtomicU64>,
    to: mpsc::Sender<Result<Piece>>,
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
