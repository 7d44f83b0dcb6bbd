//! One blob's way to the registry: found there, mounted from another repository, or sent.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use http::Uri;
use shoal_node_core_image::manifest::{Descriptor, OCI_LAYER};
use shoal_node_core_image::{Digest, Error, Reference, Result};
use shoal_node_drivers_registry::{Mounted, Sent, Session, Sink};
use shoal_node_drivers_store::{BlobWriter, Spooled};
use tokio::sync::mpsc;

use super::pack;
use super::plan::Content;
use crate::image_store::ImageStore;
use crate::images::Images;

const CHUNK: usize = 128 * 1024;
/// Chunks on their way from the disk.
const CHUNKS: usize = 8;
/// Bytes between two reports of progress.
const REPORT_EVERY: u64 = 512 * 1024;
/// Locations that a registry may send us on to with one blob.
const LOCATIONS_MAX: usize = 5;
/// Repositories that are tried to mount from.
const MOUNTS_MAX: usize = 3;

pub(crate) struct Upload {
    pub images: Images,
    pub session: Arc<Session>,
    pub repository: Reference,
    pub sink: Sink,
}

/// Bytes to be sent: a blob of the store, or one that was packed for this.
#[derive(Clone)]
pub(crate) enum Source {
    Stored(Descriptor),
    Packed(Descriptor, Arc<Spooled>),
}

impl Upload {
    /// Returns what is there then.
    pub async fn run(&self, content: Content) -> Result<Descriptor> {
        let id = &content.label;
        let registries = self.images.registries();
        if self.images.uploads.available_permits() == 0 {
            self.sink.status(id, "Waiting").await;
        }
        let _permit = self.images.uploads.acquire().await;
        // Layers of other pushes may be the same.
        let known = match &content.pack {
            Some(diff_id) => self.images.store.known.packed(diff_id),
            None => Some(content.blob.clone()),
        };
        if let Some(blob) = known {
            let found = self.elsewhere(id, &blob).await?;
            if found {
                self.remember(&blob.digest);
                return Ok(blob);
            }
        }
        let source = Source::of(&self.images, &content, &self.sink).await?;
        let blob = source.descriptor().clone();
        // Packed just now, it may turn out to be what the registry has.
        if content.pack.is_some() && self.elsewhere(id, &blob).await? {
            self.remember(&blob.digest);
            return Ok(blob);
        }
        let mut attempt = 1;
        loop {
            match self.send(id, &source).await {
                Ok(()) => break,
                Err(error @ Error::Unreachable(_)) if attempt < registries.attempts_max => {
                    tracing::debug!(
                        "could not upload blob {} (attempt {attempt}): {error}",
                        blob.digest
                    );
                    let delay = registries.retry_delay * attempt;
                    let seconds = crate::pull::seconds(delay);
                    self.sink.status(id, format!("Retrying in {seconds}")).await;
                    tokio::time::sleep(delay).await;
                    attempt += 1;
                }
                Err(error) => return Err(error),
            }
        }
        self.remember(&blob.digest);
        self.sink.status(id, "Pushed").await;
        Ok(blob)
    }

    fn remember(&self, blob: &Digest) {
        let repository = self.repository.repository();
        self.images.store.known.add_repository(blob, &repository);
    }

    /// Whether the blob is in the repository, or in another one of the registry from which it can be mounted.
    async fn elsewhere(&self, id: &str, blob: &Descriptor) -> Result<bool> {
        if self.session.has(blob).await? {
            self.sink.status(id, "Layer already exists").await;
            return Ok(true);
        }
        let (domain, own) = (self.repository.domain(), self.repository.path());
        let known = self.images.store.known.repositories(&blob.digest, domain);
        let others = known.into_iter().filter(|name| name != own);
        for other in others.take(MOUNTS_MAX) {
            match self.session.begin(Some(&blob.digest), Some(&other)).await {
                Ok(Mounted::Yes) => {
                    let short = other.strip_prefix("library/").unwrap_or(&other);
                    self.sink.status(id, format!("Mounted from {short}")).await;
                    return Ok(true);
                }
                // The upload that it began instead is let go: the registry forgets it.
                Ok(Mounted::No(_)) => {}
                Err(error) => tracing::debug!(
                    "could not mount blob {} from repository {other}: {error}",
                    blob.digest
                ),
            }
        }
        Ok(false)
    }

    /// In one request where the registry takes that, else in a part of its own.
    async fn send(&self, id: &str, source: &Source) -> Result<()> {
        let parts_only = &self.session.parts_only;
        if !parts_only.load(Ordering::Relaxed) && self.upload(id, source, false).await? {
            return Ok(());
        }
        self.upload(id, source, true).await?;
        parts_only.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// False if the registry does not take a blob like that.
    async fn upload(&self, id: &str, source: &Source, in_parts: bool) -> Result<bool> {
        let Mounted::No(mut location) = self.session.begin(None, None).await? else {
            return Ok(true);
        };
        for _ in 0..LOCATIONS_MAX {
            match self.stream(id, location, source, in_parts).await? {
                Sent::Stored => return Ok(true),
                Sent::NotWhole => return Ok(false),
                Sent::Elsewhere(next) => location = next,
            }
        }
        Err(Error::Unreachable(format!(
            "too many redirects for the upload of blob {}",
            source.descriptor().digest
        )))
    }

    async fn stream(&self, id: &str, location: Uri, source: &Source, in_parts: bool) -> Result<Sent> {
        let blob = source.descriptor().clone();
        let (to, from) = mpsc::channel(CHUNKS);
        let (sink, label, source, total) = (self.sink.clone(), id.to_owned(), source.clone(), blob.size);
        let reading = self.images.blocking(move |store| {
            let mut file = source.open(store)?.take(total);
            let (mut done, mut reported) = (0, 0);
            loop {
                let mut chunk = vec![0; CHUNK];
                let count = match file.read(&mut chunk) {
                    Ok(0) => return Ok(()),
                    Ok(count) => count,
                    Err(error) => {
                        let _ = to.blocking_send(Err(error));
                        return Ok(());
                    }
                };
                chunk.truncate(count);
                if to.blocking_send(Ok(Bytes::from(chunk))).is_err() {
                    return Ok(());
                }
                done += count as u64;
                if done >= reported + REPORT_EVERY || done == total {
                    reported = done;
                    sink.count(&label, "Pushing", done, Some(total));
                }
            }
        });
        let (read, sent) = tokio::join!(reading, self.session.send(location, &blob, in_parts, from));
        let sent = sent?;
        read.map(|()| sent)
    }
}

impl Source {
    pub async fn of(images: &Images, content: &Content, sink: &Sink) -> Result<Source> {
        let Some(diff_id) = content.pack.clone() else {
            return Ok(Source::Stored(content.blob.clone()));
        };
        let _one = images.packs.acquire().await;
        let (source, sink, id) = (content.blob.clone(), sink.clone(), content.label.clone());
        images
            .blocking(move |store| {
                let packed = packed(store, &source, |done| {
                    sink.count(&id, "Pushing", done, Some(source.size));
                })?;
                let blob = Descriptor::new(&format!("{OCI_LAYER}+gzip"), packed.digest.clone(), packed.size);
                store.known.set_packed(&diff_id, &blob);
                Ok(Source::Packed(blob, Arc::new(packed)))
            })
            .await
    }

    pub fn descriptor(&self) -> &Descriptor {
        match self {
            Source::Stored(blob) | Source::Packed(blob, _) => blob,
        }
    }

    pub fn open(&self, store: &ImageStore) -> Result<std::fs::File> {
        match self {
            Source::Stored(blob) => store.open_blob(&blob.digest),
            Source::Packed(_, spooled) => spooled.open(),
        }
    }
}

/// The layer packed, beside the store: its own bytes stay, since they are what its digest is of.
fn packed(store: &ImageStore, layer: &Descriptor, report: impl FnMut(u64)) -> Result<Spooled> {
    let source = store.open_blob(&layer.digest)?;
    let mut target = BlobWriter::new(store)?;
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let mut counted = Counted {
        source,
        done: 0,
        report,
    };
    let done = pack::gzip(&mut counted, &mut target, threads);
    done.map_err(|e| Error::storage("pack a layer to", target.path(), e))?;
    target.finish()
}

struct Counted<R, F> {
    source: R,
    done: u64,
    report: F,
}

impl<R: Read, F: FnMut(u64)> Read for Counted<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.done += count as u64;
        (self.report)(self.done);
        Ok(count)
    }
}
