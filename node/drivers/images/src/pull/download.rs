//! Blobs on their way from a registry to the store.

use std::io::Write;
use std::sync::Arc;

use bytes::Bytes;
use shoal_api_types::auth::AuthConfig;
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Error, Reference, Result};
use shoal_node_drivers_registry::{Access, Part, Session, Sink};
use shoal_node_drivers_store::{BlobWriter, PartialDownload};
use tokio::sync::{OnceCell, OwnedSemaphorePermit, Semaphore, mpsc};

use super::seconds;
use crate::image_store::ImageStore;
use crate::images::Images;
use crate::install::Fetch;
use crate::peers::FetchPermit;

/// Chunks on their way to the disk, and bytes of them: a plain connection gives 128 KiB at a time, one with TLS 16.
const CHUNKS: usize = 64;
const BYTES: usize = 256 << 10;
/// Bytes between two reports of progress.
const REPORT_EVERY: u64 = 256 * 1024;

/// Brings layers from a registry.
pub(crate) struct Download {
    pub images: Images,
    pub session: Arc<Session>,
    /// Where to go on if that is a mirror, which may have a manifest and not its layers.
    pub upstream: Option<Arc<Upstream>>,
    pub sink: Sink,
}

/// The registry behind a mirror, asked for nothing unless the mirror fails.
pub(crate) struct Upstream {
    name: Reference,
    auth: Option<AuthConfig>,
    session: OnceCell<Arc<Session>>,
}

impl Upstream {
    pub fn new(name: &Reference, auth: Option<AuthConfig>) -> Upstream {
        Upstream {
            name: name.clone(),
            auth,
            session: OnceCell::new(),
        }
    }

    async fn session(&self, images: &Images) -> Result<Arc<Session>> {
        let (registries, endpoints) = images.endpoints();
        let open = || async {
            let session = Session::open(
                &self.name,
                Access::Pull,
                self.auth.clone(),
                &registries,
                &endpoints,
            );
            session.await.map(Arc::new)
        };
        self.session.get_or_try_init(open).await.cloned()
    }
}

impl Fetch for Download {
    fn is_shared(&self) -> bool {
        self.images.shared_pull.is_some()
    }

    async fn fetch(&self, layer: &Descriptor, partial: &PartialDownload) -> Result<()> {
        let id = layer.digest.short();
        // Another pull may be fetching the same.
        let _alone = self.images.blob_locks.lock(&layer.digest).await;
        if self.images.store.has_blob(&layer.digest) {
            self.sink.status(id, "Download complete").await;
            return Ok(());
        }
        if self.images.downloads.available_permits() == 0 {
            self.sink.status(id, "Waiting").await;
        }
        let turn = match &self.images.shared_pull {
            Some(shared) => shared.bring(&self.images, layer, partial).await?,
            None => Some((FetchPermit::new(&self.images).await, None)),
        };
        let Some((_turn, begun)) = turn else {
            self.sink.status(id, "Download complete").await;
            return Ok(());
        };
        let (mut session, mut upstream) = (self.session.clone(), self.upstream.as_ref());
        // What other nodes or a mirror gave of it may be wrong, which is seen at the end.
        let mut theirs = begun.is_some() || upstream.is_some();
        let mut writer = match begun {
            Some(writer) => writer,
            None => {
                let shown = partial.clone();
                let writer = move |store: &Arc<ImageStore>| BlobWriter::new(store)?.downloading(&shown);
                self.images.blocking(writer).await?
            }
        };
        let config = self.images.registries();
        let mut attempt = 1;
        loop {
            let (back, outcome) = self.attempt(&session, layer, writer).await?;
            writer = back;
            let error = match outcome {
                Ok(()) if theirs && writer.check(layer).is_err() => {
                    Error::Corrupt(format!("layer {} does not match its digest", layer.digest))
                }
                Ok(()) => break,
                Err(error) => error,
            };
            if let Some(registry) = upstream.take() {
                match registry.session(&self.images).await {
                    Ok(next) => session = next,
                    Err(why) => tracing::debug!("could not reach the upstream registry: {why}"),
                }
                tracing::warn!(%error, "could not fetch layer {} from a mirror; trying the registry", layer.digest);
            } else if matches!(error, Error::Unreachable(_)) && attempt < config.attempts_max {
                tracing::debug!(
                    "could not download layer {} (attempt {attempt}): {error}",
                    layer.digest
                );
                let delay = config.retry_delay * attempt;
                self.sink
                    .status(id, format!("Retrying in {}", seconds(delay)))
                    .await;
                tokio::time::sleep(delay).await;
                attempt += 1;
            } else if !theirs || !matches!(error, Error::Corrupt(_)) {
                return Err(error);
            }
            if matches!(error, Error::Corrupt(_)) {
                theirs = false;
                writer = self.images.blocking(move |_| writer.restarted()).await?;
            }
        }
        self.sink.status(id, "Verifying Checksum").await;
        let promised = layer.clone();
        self.images
            .blocking(move |store| writer.store(store, Some(&promised)).map(drop))
            .await?;
        self.sink.status(id, "Download complete").await;
        Ok(())
    }
}

impl Download {
    /// The same without a word.
    pub fn quiet(&self) -> Download {
        Download {
            images: self.images.clone(),
            session: self.session.clone(),
            upstream: self.upstream.clone(),
            sink: Sink::none(),
        }
    }

    /// Goes on where the last try stopped. Fails outright only if the disk does.
    async fn attempt(
        &self,
        session: &Session,
        layer: &Descriptor,
        writer: BlobWriter,
    ) -> Result<(BlobWriter, Result<()>)> {
        if writer.size() == layer.size && layer.size > 0 {
            // The connection broke behind the last byte: there is nothing left to ask for.
            return Ok((writer, Ok(())));
        }
        let part = match session.blob(&layer.digest, writer.size()).await {
            Ok(part) => part,
            Err(error) => return Ok((writer, Err(error))),
        };
        let (send, receive) = chunk_channel(CHUNKS, BYTES);
        let from = part.from;
        let writing = self.images.blocking(move |_| write(writer, from, receive));
        let (writer, received) = tokio::join!(writing, self.receive(layer, part, send));
        Ok((writer?, received))
    }

    async fn receive(&self, layer: &Descriptor, mut part: Part, send: ChunkSender) -> Result<()> {
        let id = layer.digest.short();
        let (mut have, mut reported) = (part.from, part.from);
        loop {
            let chunk = match part.chunk().await {
                Ok(Some(chunk)) => chunk,
                Ok(None) => break,
                // All of it came; what broke is how the end is told.
                Err(_) if have == layer.size => break,
                Err(error) => return Err(error),
            };
            have += chunk.len() as u64;
            if let Some(shared) = &self.images.shared_pull {
                shared.count(chunk.len());
            }
            if have > layer.size {
                return Err(Error::Corrupt(format!(
                    "layer {} is larger than its declared size",
                    layer.digest
                )));
            }
            if have >= reported + REPORT_EVERY || have == layer.size {
                reported = have;
                self.sink.count(id, "Downloading", have, Some(layer.size));
            }
            if !send.send(chunk).await {
                // The disk failed; the writer says how.
                return Ok(());
            }
        }
        match have == layer.size {
            true => Ok(()),
            false => Err(Error::Unreachable(format!(
                "layer {} ended after {have} of {} bytes: unexpected EOF",
                layer.digest, layer.size
            ))),
        }
    }
}

/// Chunks on their way to the disk.
pub(crate) type Chunks = mpsc::Receiver<(Bytes, OwnedSemaphorePermit)>;

/// What they are given to.
pub(crate) struct ChunkSender {
    chunks: mpsc::Sender<(Bytes, OwnedSemaphorePermit)>,
    room: Arc<Semaphore>,
    bytes_max: usize,
}

/// So many chunks at most are on their way, and so many bytes.
pub(crate) fn chunk_channel(chunks_max: usize, bytes_max: usize) -> (ChunkSender, Chunks) {
    let (chunks, receive) = mpsc::channel(chunks_max);
    let room = Arc::new(Semaphore::new(bytes_max));
    let toward = ChunkSender {
        chunks,
        room,
        bytes_max,
    };
    (toward, receive)
}

impl ChunkSender {
    /// Waits until there is room; says whether somebody is there to take it.
    pub async fn send(&self, chunk: Bytes) -> bool {
        let count = chunk.len().min(self.bytes_max) as u32;
        let room = tokio::select! {
            () = self.chunks.closed() => return false,
            room = self.room.clone().acquire_many_owned(count) => room,
        };
        match room {
            Ok(room) => self.chunks.send((chunk, room)).await.is_ok(),
            Err(_) => false,
        }
    }
}

/// Writes what comes, from where the writer stands; from the beginning if the sender began anew.
pub(crate) fn write(mut writer: BlobWriter, from: u64, mut chunks: Chunks) -> Result<BlobWriter> {
    if from == 0 && writer.size() > 0 {
        writer = writer.restarted()?;
    }
    while let Some((chunk, _room)) = chunks.blocking_recv() {
        let written = writer.write_all(&chunk);
        written.map_err(|e| Error::storage("write", writer.path(), e))?;
    }
    Ok(writer)
}
