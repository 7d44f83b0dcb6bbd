//! An image from a tar of a root file system.

use std::io::{self, BufRead, BufReader, Read, Write};

use bytes::Bytes;
use futures_util::Stream;
use shoal_api_types::image::ImageConfig;
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{ConfigFile, Digest, Error, History, Platform, Reference, Result};
use shoal_node_drivers_registry::{FileRequest, Remote, Sink};
use shoal_node_drivers_store::unpack::{CacheBudget, Compression, keepable, layer_type};
use shoal_node_drivers_store::{BlobWriter, Lease};

use crate::bridge;
use crate::compose::{Composition, compose};
use crate::image_store::ImageStore;
use crate::images::Images;
use crate::images::now;

impl Images {
    /// A file to import, from its URL: when this returns its server has answered.
    pub async fn remote(&self, source: &str) -> Result<Remote> {
        self.request_file(source, FileRequest::default()).await
    }

    /// The same with a login or a condition.
    pub async fn request_file(&self, source: &str, request: FileRequest<'_>) -> Result<Remote> {
        Remote::open(source, request, &self.registries()).await
    }

    /// Makes an image of one layer from a tar (plain or packed with gzip, zstd, bzip2 or xz). `configure` may change its configuration
    /// (`--change`) before it is fixed. Returns the image's id, and sends it as last status.
    pub async fn import(
        &self,
        source: impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static,
        name: Option<&Reference>,
        configure: impl FnOnce(&mut ImageConfig) -> Result<()> + Send + 'static,
        message: &str,
        platform: Option<Platform>,
        sink: &Sink,
    ) -> Result<String> {
        let platform = platform.unwrap_or_else(Platform::host);
        let message = if message.is_empty() {
            "Imported from -".to_owned()
        } else {
            message.to_owned()
        };
        let name = name.cloned();
        let (reader, feed) = bridge::reader(source);
        let mut lease = Lease::building(&self.store);
        let work = self.blocking(move |store| {
            // First: a change that cannot be made costs no unpacking.
            let mut run = ImageConfig::default();
            configure(&mut run)?;
            let blob = spool(store, &mut lease, reader)?;
            let layer = store.unpack(&blob, None, &CacheBudget::default(), |_| {})?;
            let chain = layer.record.chain.clone();
            lease.pin(&chain);
            store.register(layer)?;
            let created = now();
            let config = ConfigFile {
                architecture: platform.architecture,
                variant: platform.variant,
                os: platform.os,
                created: Some(created.clone()),
                comment: message.clone(),
                config: run,
                history: vec![History {
                    created: Some(created),
                    comment: message,
                    ..History::default()
                }],
                ..ConfigFile::default()
            };
            let composition = Composition {
                config,
                top: Some(chain),
                names: name.into_iter().collect(),
                parent: None,
            };
            let id = compose(store, &mut lease, composition, false)?;
            lease.done();
            Ok(id.to_string())
        });
        let (id, ()) = tokio::join!(work, feed);
        let id = id?;
        sink.status("", id.clone()).await;
        Ok(id)
    }
}

/// Stores a layer as it comes, unless images know none that is packed like that, and says what it is.
pub(crate) fn spool(
    store: &ImageStore,
    lease: &mut Lease,
    source: impl BufRead + Send,
) -> Result<Descriptor> {
    let unreadable = |e: io::Error| Error::InvalidParameter(format!("cannot read the archive: {e}"));
    let mut source = keepable(source).map_err(unreadable)?;
    let mut blob = BlobWriter::new(store)?;
    let mut buffer = vec![0; 256 * 1024];
    loop {
        let count = match source.read(&mut buffer).map_err(unreadable)? {
            0 => break,
            count => count,
        };
        let written = blob.write_all(&buffer[..count]);
        written.map_err(|e| Error::storage("write", blob.path(), e))?;
    }
    let size = blob.size();
    let digest = blob.digest();
    lease.pin(&digest);
    blob.store(store, None)?;
    layer_of(store, lease, digest, size)
}

/// What a stored blob is as a layer. One that is packed as no layer may be is stored again without that.
pub(crate) fn layer_of(
    store: &ImageStore,
    lease: &mut Lease,
    digest: Digest,
    size: u64,
) -> Result<Descriptor> {
    let open = || store.open_blob(&digest).map(BufReader::new);
    let (compression, _) =
        Compression::detect(open()?).map_err(|e| Error::InvalidParameter(e.to_string()))?;
    match layer_type(compression) {
        Some(media_type) => Ok(Descriptor::new(media_type, digest, size)),
        None => spool(store, lease, open()?),
    }
}
