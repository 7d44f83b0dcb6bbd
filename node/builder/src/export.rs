//! What becomes of a finished build.

use std::io::{self, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::time::SystemTime;

use bytes::Bytes;
use futures_util::StreamExt;
use shoal_api_backend::BoxStream;
use shoal_node_drivers_archive::{Shift, export, lower};
use shoal_node_drivers_images::{Composition, Descriptor, Platform, Reference, Sink};
use tokio::sync::mpsc;

use crate::bases::status;
use crate::builder::{Builder, Built, Solved};
use crate::error::{Error, Result, of_images};
use crate::job::Job;
use crate::progress::{Event, Status};
use crate::snapshot::Snapshot;
use crate::vertices::Vertices;

/// Bytes of a tar that go on at a time, and pieces that may wait.
const PIECE_BYTES: usize = 256 << 10;
const PIECES_MAX: usize = 8;
const LINES_MAX: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Output {
    /// An image of this node's store. Its layers are there already, so this writes metadata only.
    Image {
        /// References; none for an image without a name.
        names: Vec<String>,
        push: bool,
    },
    /// The files of the result.
    Files,
    /// The same as one tar.
    Tar,
    /// An image archive in OCI's layout, or in that of `docker save`, with the image's names.
    Oci {
        names: Vec<String>,
    },
    Docker {
        names: Vec<String>,
    },
}

pub enum ExportResult {
    Image(Image),
    /// The root directory of each platform, read-only, mounted nowhere that anybody sees.
    Files(Vec<(Platform, OwnedFd)>),
    Archive(BoxStream<Result<Bytes>>),
}

/// An image that was stored.
#[derive(Debug, Clone, PartialEq)]
pub struct Image {
    /// As `GET /images/json` shows it.
    pub id: String,
    /// Of its manifest, or of the index if there are several platforms.
    pub descriptor: Descriptor,
    /// In full: `docker.io/library/x:1`.
    pub names: Vec<String>,
}

impl Builder {
    /// Makes of a result what the client wants. `job` is the one that it was solved for: its client gives credentials, its
    /// progress is told.
    pub async fn export(&self, job: &Job, solved: &Solved, output: Output) -> Result<ExportResult> {
        let vertices = Vertices::new(job.progress.clone());
        match output {
            Output::Image { names, push } => {
                let exporting = "exporting to image";
                let vertex = vertices.id(exporting);
                let stored = self.store(job, one(solved)?, names, push, &vertex);
                let stored = vertices.within(exporting, stored).await?;
                Ok(ExportResult::Image(stored))
            }
            Output::Files => {
                let mut all = Vec::new();
                for built in &solved.results {
                    all.push((built.platform.clone(), self.files(built).await?));
                }
                Ok(ExportResult::Files(all))
            }
            Output::Tar => self.tar(one(solved)?).await,
            Output::Oci { names } | Output::Docker { names } => self.archive(one(solved)?, names).await,
        }
    }

    async fn store(
        &self,
        job: &Job,
        built: &Built,
        names: Vec<String>,
        push: bool,
        vertex: &str,
    ) -> Result<Image> {
        let images = &self.inner.images;
        let line = |id: String| {
            let now = Some(SystemTime::now());
            job.progress.tell(Event::Status(Status {
                vertex: vertex.to_owned(),
                id,
                started: now,
                completed: now,
                ..Status::default()
            }))
        };
        let references = references(&names)?;
        let composition = Composition {
            config: built.config.clone(),
            top: built.top.clone(),
            names: references.clone(),
            parent: None,
        };
        let id = images.compose(composition).await.map_err(of_images)?;
        line(format!("writing image {id}")).await;
        if references.is_empty() {
            self.inner.runner.image_made("create", &id, &id);
        }
        for reference in &references {
            line(format!("naming to {reference}")).await;
            self.inner.runner.image_made("tag", &id, &reference.familiar());
        }
        for reference in references.iter().filter(|_| push) {
            self.push(job, reference, vertex).await?;
        }
        let image = images.get(&id).map_err(of_images)?;
        Ok(Image {
            id,
            descriptor: image.manifest,
            names: references.iter().map(Reference::to_string).collect(),
        })
    }

    async fn push(&self, job: &Job, reference: &Reference, vertex: &str) -> Result<()> {
        let login = job.client.login(reference.domain()).await?;
        let (sender, mut lines) = mpsc::channel(LINES_MAX);
        let sink = Sink::new(sender);
        let pushing = async {
            let pushed = self.inner.images.push(reference, None, login, &sink).await;
            drop(sink);
            pushed
        };
        let telling = async {
            while let Some(line) = lines.recv().await {
                job.progress.tell(Event::Status(status(vertex, line))).await;
            }
        };
        let (pushed, ()) = tokio::join!(pushing, telling);
        pushed
            .map(drop)
            .map_err(|error| Error::failed(format!("failed to push {reference}: {error}")))
    }

    async fn files(&self, built: &Built) -> Result<OwnedFd> {
        let snapshot = Snapshot::new(&self.inner.images, built.top.as_ref()).await?;
        let layers = snapshot.rootfs.lower.clone();
        crate::blocking(move || lower(&layers).map_err(|e| Error::system(e.to_string()))).await
    }

    async fn tar(&self, built: &Built) -> Result<ExportResult> {
        let (root, layers) = (self.files(built).await?, built._layers.clone());
        let (sender, pieces) = mpsc::channel(PIECES_MAX);
        tokio::task::spawn_blocking(move || {
            let out = ChannelWriter {
                sender: sender.clone(),
                buffer: Vec::with_capacity(PIECE_BYTES),
            };
            if let Err(error) = export(root.as_fd(), &Shift::default(), out) {
                let _ = sender.blocking_send(Err(Error::failed(format!("write a tar: {error}"))));
            }
            drop(layers);
        });
        Ok(ExportResult::Archive(stream(pieces)))
    }

    /// The archive knows the image by names which it need not have here: what they meant before they mean again.
    async fn archive(&self, built: &Built, names: Vec<String>) -> Result<ExportResult> {
        let images = &self.inner.images;
        let references = references(&names)?;
        let before: Vec<Option<String>> = references
            .iter()
            .map(|reference| images.get(&reference.to_string()).ok().map(|image| image.id))
            .collect();
        let composition = Composition {
            config: built.config.clone(),
            top: built.top.clone(),
            names: references.clone(),
            parent: None,
        };
        let id = images.compose(composition).await.map_err(of_images)?;
        let wanted: Vec<String> = match references.is_empty() {
            true => vec![id.clone()],
            false => references.iter().map(Reference::to_string).collect(),
        };
        let archive = images.save(&wanted, &[]).map_err(of_images);
        let in_use = self.inner.runner.images_in_use();
        for (reference, before) in references.iter().zip(before) {
            let restored = match before {
                Some(before) if before == id => Ok(()),
                Some(before) => images.tag(&before, reference).await,
                None => images
                    .remove(&reference.to_string(), false, false, &in_use)
                    .await
                    .map(drop),
            };
            if let Err(error) = restored {
                tracing::warn!(%reference, %error, "could not take back the name of an exported image");
            }
        }
        if references.is_empty() {
            let _ = images.remove_dangling(&id, &in_use).await;
        }
        let pieces =
            archive?.map(|piece| piece.map_err(|e| Error::failed(format!("write an image archive: {e}"))));
        Ok(ExportResult::Archive(Box::pin(pieces)))
    }
}

fn one(solved: &Solved) -> Result<&Built> {
    match &solved.results[..] {
        [built] => Ok(built),
        [] => Err(Error::system("the build has no result")),
        _ => Err(Error::invalid(
            "one image for several platforms cannot be made yet: build each platform by itself, or export the files",
        )),
    }
}

fn references(names: &[String]) -> Result<Vec<Reference>> {
    let parse = |name: &String| {
        let reference =
            Reference::parse(name).map_err(|e| Error::invalid(format!("invalid tag {name:?}: {e}")))?;
        match reference.digest() {
            Some(_) => Err(Error::invalid(format!(
                "invalid tag {name:?}: a digest cannot be given"
            ))),
            None => Ok(reference.or_latest()),
        }
    };
    names.iter().map(parse).collect()
}

fn stream(pieces: mpsc::Receiver<Result<Bytes>>) -> BoxStream<Result<Bytes>> {
    Box::pin(futures_util::stream::unfold(pieces, |mut pieces| async move {
        pieces.recv().await.map(|piece| (piece, pieces))
    }))
}

struct ChannelWriter {
    sender: mpsc::Sender<Result<Bytes>>,
    buffer: Vec<u8>,
}

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= PIECE_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let piece = std::mem::replace(&mut self.buffer, Vec::with_capacity(PIECE_BYTES));
        if piece.is_empty() {
            return Ok(());
        }
        let sent = self.sender.blocking_send(Ok(piece.into()));
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
