//! Writing the tar of an image archive.

use std::collections::{BTreeMap, HashSet};
use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use serde_json::json;
use shoal_node_core_image::manifest::{Descriptor, OCI_INDEX};
use shoal_node_core_image::{Digest, Error, Reference, Result};
use shoal_node_drivers_store::Lease;

use super::ImageContent;
use crate::bridge::{self, BridgeWriter};
use crate::image_store::ImageStore;

/// Of a tar.
const BLOCK: usize = 512;

/// One image of an archive.
pub(crate) struct ArchiveEntry {
    /// What engines load that know no index.
    pub id: Digest,
    pub content: ImageContent,
    /// Its index, and the blobs that go with that.
    pub index: Option<(Descriptor, Vec<Descriptor>)>,
    pub names: Vec<Reference>,
}

/// Writes while the stream is read. `lease` keeps the blobs until then.
pub(crate) fn archive(
    store: Arc<ImageStore>,
    lease: Lease,
    entries: impl FnOnce(&ImageStore) -> Result<Vec<ArchiveEntry>> + Send + 'static,
) -> impl Stream<Item = io::Result<Bytes>> + Send + Unpin + 'static {
    let (mut writer, reader) = bridge::writer();
    shoal_node_spawn::spawn_blocking(move || {
        let done = entries(&store).and_then(|entries| write(&store, &mut writer, entries));
        drop(lease);
        if let Err(error) = done.and_then(|()| writer.flush().map_err(broken)) {
            writer.fail(io::Error::other(error.to_string()));
        }
    });
    reader
}

fn write(store: &Arc<ImageStore>, archive: &mut BridgeWriter, wanted: Vec<ArchiveEntry>) -> Result<()> {
    let (mut items, mut entries, mut written) = (Vec::new(), Vec::new(), HashSet::new());
    let mut repositories: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for directory in ["blobs/", "blobs/sha256/"] {
        header(archive, directory, tar::EntryType::Directory, 0)?;
    }
    let ids: HashSet<Digest> = wanted.iter().map(|image| image.id.clone()).collect();
    for image in wanted {
        let (index, content) = (image.index, image.content);
        for found in index.iter().flat_map(|(_, blobs)| blobs) {
            if written.insert(found.digest.clone()) {
                blob(archive, found, store.open_blob(&found.digest)?)?;
            }
        }
        for layer in &content.layers {
            if written.insert(layer.digest.clone()) {
                blob(archive, layer, store.open_blob(&layer.digest)?)?;
            }
        }
        for text in [&content.config, &content.text] {
            let digest = Digest::of(text);
            if written.insert(digest.clone()) {
                file(archive, &path(&digest), text)?;
            }
        }
        let entry = match index {
            Some((index, _)) => index,
            None => Descriptor {
                platform: Some(content.platform.clone()),
                ..content.manifest.clone()
            },
        };
        if image.names.is_empty() {
            entries.push(entry.clone());
        }
        for name in &image.names {
            let tag = name.tag().unwrap_or_default().to_owned();
            let mut named = entry.clone();
            named
                .annotations
                .insert("io.containerd.image.name".into(), name.to_string());
            named
                .annotations
                .insert("org.opencontainers.image.ref.name".into(), tag.clone());
            entries.push(named);
            let top = content
                .layers
                .last()
                .map_or(image.id.hex(), |layer| layer.digest.hex());
            repositories
                .entry(name.familiar_name())
                .or_default()
                .insert(tag, top.to_owned());
        }
        let tags: Vec<_> = image.names.iter().map(Reference::familiar).collect();
        let mut item = json!({
            "Config": path(&image.id),
            "RepoTags": if tags.is_empty() { serde_json::Value::Null } else { json!(tags) },
            "Layers": content.layers.iter().map(|layer| path(&layer.digest)).collect::<Vec<_>>(),
        });
        let parent = store.view().parent_of(&image.id);
        if let Some(parent) = parent.filter(|parent| ids.contains(parent)) {
            item["Parent"] = json!(parent);
        }
        let sources = content.sources();
        if !sources.is_empty() {
            item["LayerSources"] = json!(sources);
        }
        items.push(item);
    }
    table(
        archive,
        "index.json",
        &json!({"schemaVersion": 2, "mediaType": OCI_INDEX, "manifests": entries}),
    )?;
    table(archive, "manifest.json", &json!(items))?;
    table(archive, "oci-layout", &json!({"imageLayoutVersion": "1.0.0"}))?;
    if !repositories.is_empty() {
        table(archive, "repositories", &json!(repositories))?;
    }
    archive.write_all(&[0; 2 * BLOCK]).map_err(broken)
}

fn path(digest: &Digest) -> String {
    format!("blobs/sha256/{}", digest.hex())
}

fn blob(archive: &mut BridgeWriter, blob: &Descriptor, mut source: File) -> Result<()> {
    header(archive, &path(&blob.digest), tar::EntryType::Regular, blob.size)?;
    archive.copy(&mut source, blob.size).map_err(broken)?;
    pad(archive, blob.size)
}

fn table(archive: &mut BridgeWriter, name: &str, value: &serde_json::Value) -> Result<()> {
    file(archive, name, value.to_string().as_bytes())
}

fn file(archive: &mut BridgeWriter, path: &str, text: &[u8]) -> Result<()> {
    header(archive, path, tar::EntryType::Regular, text.len() as u64)?;
    archive.write_all(text).map_err(broken)?;
    pad(archive, text.len() as u64)
}

fn header(archive: &mut BridgeWriter, path: &str, kind: tar::EntryType, size: u64) -> Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_entry_type(kind);
    header.set_path(path).map_err(broken)?;
    header.set_size(size);
    header.set_mode(if kind == tar::EntryType::Directory {
        0o755
    } else {
        0o644
    });
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(0);
    header.set_cksum();
    archive.write_all(header.as_bytes()).map_err(broken)
}

/// An entry's data ends at a whole block.
fn pad(archive: &mut BridgeWriter, size: u64) -> Result<()> {
    let rest = (size % BLOCK as u64) as usize;
    let missing = (BLOCK - rest) % BLOCK;
    archive.write_all(&[0; BLOCK][..missing]).map_err(broken)
}

fn broken(error: io::Error) -> Error {
    Error::Unreachable(format!("cannot write the archive: {error}"))
}
