//! Packs a plugin from a tar of `config.json` and `rootfs/`, in the form in which Docker pushes one.

use crate::error::{blocking, io};
use crate::pull::{CONFIG_TYPE, unpack};
use crate::store::{Content, Staged, make_directory};
use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::StreamExt;
use shoal_api_backend::{BoxStream, Bytes, Error, Result};
use shoal_api_types::plugin::{PluginConfig, PluginRootfs};
use shoal_node_core_image::Digest;
use shoal_node_core_image::digest::Sha256;
use shoal_node_core_image::manifest::{DOCKER_LAYER, DOCKER_MANIFEST, Descriptor, Manifest};
use shoal_node_core_plugin::config;
use shoal_node_drivers_archive::{self as archive, Shift};
use shoal_node_os::{file, root};
use std::fs::File;
use std::io::Write;
use std::os::fd::AsFd;
use std::sync::Arc;
use tokio::io::AsyncWriteExt;

const UPLOAD: &str = "upload.tar";

/// Fills `staged`. Returns the configuration and the descriptor of the manifest.
pub async fn from_tar(
    staged: &Arc<Staged>,
    mut tar: BoxStream<Result<Bytes>>,
) -> Result<(PluginConfig, Descriptor)> {
    let path = staged.content.path().join(UPLOAD);
    let mut upload = tokio::fs::File::create(&path)
        .await
        .map_err(io("create", &path))?;
    while let Some(chunk) = tar.next().await {
        upload.write_all(&chunk?).await.map_err(io("write", &path))?;
    }
    upload.flush().await.map_err(io("write", &path))?;
    drop(upload);
    let staged = staged.clone();
    blocking(move || {
        let content = &staged.content;
        let mut config = extract(content)?;
        let layer = pack_layer(content)?;
        config.rootfs = Some(PluginRootfs {
            diff_ids: vec![layer.digest.to_string()],
            kind: "layers".to_owned(),
        });
        let manifest = Manifest {
            schema_version: 2,
            media_type: DOCKER_MANIFEST.to_owned(),
            config: content.write_blob(
                CONFIG_TYPE,
                &serde_json::to_vec(&config).map_err(Error::internal)?,
            )?,
            layers: vec![layer],
        };
        let manifest = serde_json::to_vec(&manifest).map_err(Error::internal)?;
        Ok((config, content.write_blob(DOCKER_MANIFEST, &manifest)?))
    })
    .await
}

/// Keeps only the root file system of the upload.
fn extract(content: &Content) -> Result<PluginConfig> {
    let (upload, context) = (content.path().join(UPLOAD), content.path().join("context"));
    make_directory(&context, 0o700)?;
    unpack(&upload, &context, archive::Content::Files)?;
    file::remove(&upload).map_err(io("remove", &upload))?;
    let rootfs = context.join("rootfs");
    // A link would make a directory of the host the plugin's root.
    if !rootfs.symlink_metadata().is_ok_and(|found| found.is_dir()) {
        return Err(Error::invalid("no rootfs found"));
    }
    let text = File::open(&context).and_then(|top| root::read(top, "config.json", config::BYTES_MAX));
    let text = text.map_err(io("read config.json in", &context))?;
    let config =
        config::parse(&text.ok_or_else(|| Error::invalid("config not found"))?).map_err(Error::invalid)?;
    std::fs::rename(&rootfs, content.rootfs()).map_err(io("rename", &rootfs))?;
    file::remove_directory(&context).map_err(io("remove", &context))?;
    Ok(config)
}

fn pack_layer(content: &Content) -> Result<Descriptor> {
    let (path, rootfs) = (content.path().join("layer"), content.rootfs());
    let target = Hashing {
        file: File::create(&path).map_err(io("create", &path))?,
        hash: Sha256::default(),
        size: 0,
    };
    let root = File::open(&rootfs).map_err(io("open", &rootfs))?;
    let packed = archive::export(
        root.as_fd(),
        &Shift::default(),
        GzEncoder::new(target, Compression::default()),
    );
    let packed = packed.map_err(|error| Error::internal(error).context("could not pack the plugin"))?;
    let written = packed.finish().map_err(io("write", &path))?;
    let layer = Descriptor::new(
        &format!("{DOCKER_LAYER}.gzip"),
        Digest::finish(written.hash),
        written.size,
    );
    std::fs::rename(&path, content.blob(&layer.digest)).map_err(io("rename", &path))?;
    Ok(layer)
}

struct Hashing {
    file: File,
    hash: Sha256,
    size: u64,
}

impl Write for Hashing {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let count = self.file.write(bytes)?;
        self.hash.update(&bytes[..count]);
        self.size += count as u64;
        Ok(count)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.file.flush()
    }
}
