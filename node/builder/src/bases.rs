//! Base images: those that are here, else those of a registry.

use std::time::SystemTime;

use shoal_node_core_build::{BaseImage, ImageName};
use shoal_node_drivers_images::{Digest, Image, Images, Progress as Pulled, Reference, Sink};
use tokio::sync::mpsc;

use crate::client::Client;
use crate::error::{Error, Result, of_images};
use crate::progress::{Event, Progress, Status};

const LINES_MAX: usize = 64;

pub(crate) struct Search<'a> {
    pub images: &'a Images,
    pub client: &'a dyn Client,
    pub progress: &'a dyn Progress,
    /// The registry is asked although the image is here.
    pub pull: bool,
    /// The platform was asked for; else an image for another one will do.
    pub exact: bool,
}

impl Search<'_> {
    /// `vertex` is told of a pull.
    pub async fn find(&self, name: &ImageName, vertex: &str) -> Result<Image> {
        let wanted = &name.platform;
        let here = || match self.images.get_for(&name.name, Some(wanted)) {
            Err(_) if !self.exact => self.images.get(&name.name),
            found => found,
        };
        if let Ok(image) = here()
            && (!self.pull || is_id(&name.name, &image))
        {
            return Ok(image);
        }
        let reference = Reference::parse(&name.name);
        let reference =
            reference.map_err(|e| Error::invalid(format!("failed to parse {:?}: {e}", name.name)))?;
        let reference = reference.or_latest();
        let login = self.client.login(reference.domain()).await?;
        let (sender, mut lines) = mpsc::channel(LINES_MAX);
        let sink = Sink::new(sender);
        let pulling = async {
            let pulled = self
                .images
                .pull(&reference, Some(wanted.clone()), login, &sink)
                .await;
            drop(sink);
            pulled
        };
        let telling = async {
            while let Some(line) = lines.recv().await {
                self.progress.tell(Event::Status(status(vertex, line))).await;
            }
        };
        let (pulled, ()) = tokio::join!(pulling, telling);
        pulled.map_err(|error| {
            let error = of_images(error);
            let message = format!(
                "{}: failed to resolve source metadata for {reference}: {error}",
                name.name
            );
            Error { message, ..error }
        })?;
        here().map_err(of_images)
    }
}

/// Whether an image was named by its id, which no registry knows.
fn is_id(name: &str, image: &Image) -> bool {
    let digits = name.trim_start_matches("sha256:");
    image.id.trim_start_matches("sha256:").starts_with(digits)
}

pub(crate) fn status(vertex: &str, line: Pulled) -> Status {
    let now = Some(SystemTime::now());
    let ended = line.status.ends_with("complete") || line.status == "Already exists";
    Status {
        vertex: vertex.to_owned(),
        id: if line.id.is_empty() {
            line.status.clone()
        } else {
            line.id
        },
        name: line.status,
        current: line.current.unwrap_or(0),
        total: line.total.unwrap_or(0),
        started: now,
        completed: now.filter(|_| ended),
    }
}

/// What the image's name stands for.
pub(crate) fn digest(image: &Image) -> &Digest {
    &image.indexes.first().unwrap_or(&image.manifest).digest
}

/// As the language wants it.
pub(crate) fn described(name: &str, image: &Image) -> BaseImage {
    let digest = digest(image);
    let shown = match Reference::parse(name) {
        Ok(_) if is_id(name, image) => name.to_owned(),
        Ok(reference) if reference.digest().is_some() => reference.to_string(),
        Ok(reference) => format!("{}@{digest}", reference.or_latest()),
        Err(_) => name.to_owned(),
    };
    BaseImage {
        shown,
        digest: image.layers.last().map_or("none", Digest::as_str).to_owned(),
        file: (*image.config).clone(),
    }
}
