//! A result as an image: stored, pushed, or handed to the client.

use std::time::SystemTime;

use futures_util::TryStreamExt;
use shoal_node_drivers_images::{
    Annotations, Assembled, Assembly, Codec, Descriptor, Digest, LayerCompression, MediaTypes, Platform,
    PlatformImage, Predicate, Reference, Sink,
};
use tokio::sync::mpsc;

use super::ExportResult;
use crate::bases::status;
use crate::builder::Inner;
use crate::cache::export::repository;
use crate::error::{Error, Kind, Result, of_images};
use crate::job::Job;
use crate::progress::{Event, Status};
use crate::solved::Solved;
use crate::vertices::Vertices;

const LINES_MAX: usize = 64;

#[derive(Debug, Clone, Default, PartialEq)]
pub struct ImageOptions {
    pub destination: Destination,
    /// References; none for an image without a name.
    pub names: Vec<String>,
    pub annotations: Vec<Annotation>,
    /// None, or one for each platform of the result.
    pub attestations: Vec<Predicate>,
    /// An index is made for one platform too.
    pub index: bool,
    pub compression: Option<LayerCompression>,
    pub media_types: MediaTypes,
    /// Unix seconds: no file in the layers of this build is newer.
    pub clamp_times: Option<u64>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Destination {
    /// This node's store. The layers are there already.
    #[default]
    Store,
    /// The store, and the registry of each name.
    Registry,
    /// Only the registry of each name. Unless `tagged`, no tag is set there.
    RegistryOnly { tagged: bool },
    /// Nowhere: the client only gets the image's digest.
    Discard,
    /// A tar that is both an OCI layout and what `docker save` writes.
    Archive,
    /// A directory in OCI's layout.
    Layout,
}

/// `--annotation`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Annotation {
    pub level: AnnotationLevel,
    /// None for all platforms.
    pub platform: Option<Platform>,
    pub key: String,
    pub value: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AnnotationLevel {
    Manifest,
    ManifestDescriptor,
    Index,
    IndexDescriptor,
}

/// An image that was exported.
#[derive(Debug, Clone, PartialEq)]
pub struct Image {
    /// As `GET /images/json` shows it.
    pub id: String,
    /// Of its index, or of its only manifest; as the registry has it, if it was pushed.
    pub descriptor: Descriptor,
    /// In full: `docker.io/library/x:1`.
    pub names: Vec<String>,
}

pub(super) async fn export(
    inner: &Inner,
    job: &Job,
    solved: &Solved,
    options: &ImageOptions,
) -> Result<ExportResult> {
    let name = match options.destination {
        Destination::Archive | Destination::Layout => "exporting to oci image format",
        _ => "exporting to image",
    };
    let vertices = Vertices::new(job.progress.clone());
    let exporting = Exporting {
        inner,
        job,
        options,
        names: references(&options.names)?,
        vertex: vertices.id(name),
    };
    vertices.within(name, exporting.run(solved)).await
}

impl ImageOptions {
    fn annotations(&self, level: AnnotationLevel, platform: Option<&Platform>) -> Annotations {
        let applies = |given: &&Annotation| {
            given.level == level && (given.platform.is_none() || given.platform.as_ref() == platform)
        };
        let mut found: Vec<&Annotation> = self.annotations.iter().filter(applies).collect();
        // One for this platform wins over one for all.
        found.sort_by_key(|given| given.platform.is_some());
        found
            .into_iter()
            .map(|given| (given.key.clone(), given.value.clone()))
            .collect()
    }
}

struct Exporting<'a> {
    inner: &'a Inner,
    job: &'a Job,
    options: &'a ImageOptions,
    names: Vec<Reference>,
    vertex: String,
}

impl Exporting<'_> {
    async fn run(&self, solved: &Solved) -> Result<ExportResult> {
        let mut assembled = self.assemble(solved).await?;
        let outermost = self.options.annotations(AnnotationLevel::IndexDescriptor, None);
        assembled.descriptor.annotations.extend(outermost);
        let mut image = Image {
            id: assembled.id.to_string(),
            descriptor: assembled.descriptor.clone(),
            names: self.names.iter().map(Reference::to_string).collect(),
        };
        match self.options.destination {
            Destination::Store => drop(self.store(assembled).await?),
            Destination::Registry => {
                let _blobs = self.store(assembled).await?;
                for name in &self.names {
                    self.push(name, &mut image.descriptor).await?;
                }
            }
            Destination::RegistryOnly { tagged } => {
                for name in &self.names {
                    let pushed = self.push_unlisted(name, &assembled, tagged).await;
                    pushed.map_err(|error| {
                        Error::wrap(Kind::Failed, error).context(format!("failed to push {name}"))
                    })?;
                }
            }
            Destination::Discard => {}
            Destination::Archive => {
                let failed = |e| Error::step("write an image archive", e);
                return Ok(ExportResult::Archive(
                    Some(image),
                    Box::pin(assembled.archive().map_err(failed)),
                ));
            }
            Destination::Layout => return Ok(ExportResult::Layout(image, assembled)),
        }
        Ok(ExportResult::Image(image))
    }

    async fn assemble(&self, solved: &Solved) -> Result<Assembled> {
        let options = self.options;
        let mut annotated = options
            .annotations
            .iter()
            .filter_map(|given| given.platform.as_ref());
        if let Some(platform) =
            annotated.find(|platform| solved.results.iter().all(|built| built.platform != **platform))
        {
            return Err(Error::invalid(format!(
                "invalid annotation: the build is not for {platform}"
            )));
        }
        let (mut images, mut clamped) = (Vec::new(), Vec::new());
        for (at, built) in solved.results.iter().enumerate() {
            let mut top = built.top.clone();
            if let (Some(seconds), Some(top)) = (options.clamp_times, &mut top) {
                let inherited = built.base.as_ref().map_or(0, |base| base.rootfs.diff_ids.len());
                let layer = self
                    .inner
                    .images
                    .clamp_times(top.clone(), inherited, seconds)
                    .await;
                let layer = layer.map_err(of_images)?;
                top.clone_from(&layer.chain);
                clamped.push(layer);
            }
            let annotations = |level| options.annotations(level, Some(&built.platform));
            images.push(PlatformImage {
                config: built.config.clone(),
                top,
                annotations: annotations(AnnotationLevel::Manifest),
                descriptor_annotations: annotations(AnnotationLevel::ManifestDescriptor),
                attestation: options.attestations.get(at).cloned(),
            });
        }
        let index = options.annotations(AnnotationLevel::Index, None);
        // A push compresses the layers of a lone manifest, and leaves those below an index as they are.
        let pushed_plain = options.destination == Destination::Registry
            && options
                .compression
                .is_some_and(|compression| compression.codec == Codec::Uncompressed);
        let assembly = Assembly {
            images,
            names: self.names.clone(),
            index: (options.index || pushed_plain || !index.is_empty()).then_some(index),
            compression: match options.destination {
                // Its blobs are pushed as they are.
                Destination::RegistryOnly { .. } => Some(options.compression.unwrap_or_default()),
                _ => options.compression,
            },
            media_types: options.media_types,
        };
        self.inner.images.assemble(assembly).await.map_err(of_images)
    }

    async fn store(&self, assembled: Assembled) -> Result<Assembled> {
        let is_new = self.inner.images.get(assembled.id.as_str()).is_err();
        let stored = assembled.store().await.map_err(of_images)?;
        let (id, by_user) = (stored.id.as_str(), self.job.service.is_none());
        if let Some(service) = &self.job.service {
            self.inner.runner.built_for(service, id, is_new).await;
        }
        self.line(format!("writing image {id}")).await;
        self.inner.runner.image_made("create", id, id, by_user);
        for name in &self.names {
            self.line(format!("naming to {name}")).await;
            self.inner.runner.image_made("tag", id, &name.familiar(), by_user);
        }
        Ok(stored)
    }

    /// `descriptor` becomes that of the registry, which differs where layers are compressed on the way.
    async fn push(&self, name: &Reference, descriptor: &mut Descriptor) -> Result<()> {
        let login = self.job.client.login(name.domain()).await?;
        let (sender, mut lines) = mpsc::channel(LINES_MAX);
        let pushing = async {
            self.inner
                .images
                .push(name, None, login, &Sink::new(sender))
                .await
        };
        let telling = async {
            while let Some(line) = lines.recv().await {
                let Some(pushed) = &line.aux else {
                    self.job
                        .progress
                        .tell(Event::Status(status(&self.vertex, line)))
                        .await;
                    continue;
                };
                if let (Some(Ok(digest)), Some(size)) = (
                    pushed["Digest"].as_str().map(Digest::parse),
                    pushed["Size"].as_u64(),
                ) {
                    (descriptor.digest, descriptor.size) = (digest, size);
                }
            }
        };
        let (pushed, ()) = tokio::join!(pushing, telling);
        pushed
            .map(drop)
            .map_err(|error| Error::wrap(Kind::Failed, error).context(format!("failed to push {name}")))
    }

    async fn push_unlisted(&self, name: &Reference, image: &Assembled, tagged: bool) -> Result<()> {
        let repository = repository(&self.inner.images, &*self.job.client, &name.to_string()).await?;
        repository.push_image(image, tagged).await.map_err(of_images)?;
        let (name, digest) = (name.repository(), &image.descriptor.digest);
        self.line(format!("pushing manifest for {name}@{digest}")).await;
        Ok(())
    }

    async fn line(&self, id: String) {
        let now = Some(SystemTime::now());
        let status = Status {
            vertex: self.vertex.clone(),
            id,
            started: now,
            completed: now,
            ..Status::default()
        };
        self.job.progress.tell(Event::Status(status)).await;
    }
}

fn references(names: &[String]) -> Result<Vec<Reference>> {
    let parse = |name: &String| {
        let reference = Reference::parse(name)
            .map_err(|e| Error::wrap(Kind::Invalid, e).context(format!("invalid tag {name:?}")))?;
        match reference.digest() {
            Some(_) => Err(Error::invalid(format!(
                "invalid tag {name:?}: a digest cannot be given"
            ))),
            None => Ok(reference.or_latest()),
        }
    };
    names.iter().map(parse).collect()
}
