//! Reading the images, which is also their recovery: what is listed is whole.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use shoal_node_core_image::manifest::{CONFIG_MAX, Descriptor, Document, MANIFEST_MAX};
use shoal_node_core_image::{ConfigFile, Digest, Error, Result};
use shoal_node_drivers_store::gc::Collector;
use shoal_node_drivers_store::open::{ensure, names};
use shoal_node_drivers_store::records::{FORMAT, check};
use shoal_node_drivers_store::{FaultHook, Store};

use super::ImageStore;
use super::records::{ImageRecord, References};
use super::view::{Entries, Entry};
use crate::known_blobs::KnownBlobs;

impl ImageStore {
    /// Opens the store and reads the images in it. What a power cut took of their layers is unpacked again.
    pub fn open(data_root: &Path, fault: Option<FaultHook>) -> Result<Arc<ImageStore>> {
        let directory = data_root.join("images");
        let records_directory = directory.join("records");
        let references_path = directory.join("references.json");
        let mut read = Vec::new();
        let store = Store::open(data_root, fault, |store| {
            ensure(&records_directory, 0o700)?;
            read = read_images(store, &records_directory)?;
            Ok(read.iter().map(|(_, entry)| entry.recipes()).collect())
        })?;
        let mut entries = Entries {
            references: read_references(&references_path)?,
            ..Entries::default()
        };
        for (name, entry) in read {
            let lost = {
                let state = store.state.lock();
                let mut layers = entry.record.layers.iter();
                layers.find(|chain| !state.layers.contains_key(chain)).cloned()
            };
            match lost {
                Some(lost) => {
                    let error = Error::Corrupt(format!("layer {lost} is missing"));
                    leave_out(&store, &records_directory.join(name), &error)?;
                }
                None => drop(entries.images.insert(entry.record.id.clone(), Arc::new(entry))),
            }
        }
        let images = Arc::new(ImageStore {
            store,
            entries: Mutex::new(entries),
            writing: Mutex::default(),
            records_directory,
            references_path,
            known: KnownBlobs::read(directory.join("known.json")),
        });
        images.learn_named();
        images.mend_names();
        let collector: Arc<dyn Collector> = images.clone();
        images.set_collector(Arc::downgrade(&collector));
        images.collect()?;
        if !images.state.lock().unsynced_layers.is_empty() {
            images.sync_layers_soon();
        }
        Ok(images)
    }

    /// Reads the indexes that names stand for.
    fn learn_named(&self) {
        let (mut wanted, known) = {
            let state = self.view();
            let tags = state.references.tags.values();
            let indexes: Vec<Descriptor> = tags.filter_map(|tagged| tagged.index.clone()).collect();
            let digests = state.references.digests.keys();
            let digests: Vec<Digest> = digests
                .filter_map(|name| Digest::parse(name.rsplit_once('@')?.1).ok())
                .filter(|digest| state.content.blobs.contains(digest))
                .collect();
            let images = state
                .images
                .values()
                .map(|image| image.record.manifest.digest.clone());
            let mut known: HashSet<Digest> = images.collect();
            known.extend(indexes.iter().map(|index| index.digest.clone()));
            ((indexes, digests), known)
        };
        for digest in wanted.1.into_iter().filter(|digest| !known.contains(digest)) {
            // A name with a digest does not say of what it is.
            if let Ok(text) = self.read_blob(&digest, MANIFEST_MAX)
                && let Ok(Document::Index(index)) = Document::parse(&text, "")
            {
                let descriptor = Descriptor::new(index.kind(), digest, text.len() as u64);
                wanted.0.push(descriptor);
            }
        }
        for index in wanted.0 {
            if let Err(error) = self.learn(&index) {
                tracing::warn!("could not load image index {}: {error}", index.digest);
            }
        }
    }

    /// A name whose image did not survive means another one of its index; without one it says nothing.
    fn mend_names(&self) {
        let mut state = self.view();
        let meant: HashMap<String, Digest> = state
            .meanings()
            .filter_map(|meaning| {
                let survived = state.images.contains_key(meaning.id).then(|| meaning.id.clone());
                let meant = survived.or_else(|| state.default_of(&meaning.index?))?;
                Some((meaning.name.to_owned(), meant))
            })
            .collect();
        let References { tags, digests, .. } = &mut state.references;
        tags.retain(|name, tagged| {
            let meant = meant.get(name);
            meant.map(|meant| tagged.id = meant.clone()).is_some()
        });
        digests.retain(|name, id| {
            let meant = meant.get(name);
            meant.map(|meant| *id = meant.clone()).is_some()
        });
    }
}

fn read_references(path: &Path) -> Result<References> {
    let bytes = match fs::read(path) {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Ok(References {
                format: FORMAT,
                ..References::default()
            });
        }
        Err(error) => return Err(Error::storage("read", path, error)),
    };
    let references: References = serde_json::from_slice(&bytes)
        .map_err(|e| Error::Corrupt(format!("{} cannot be read: {e}", path.display())))?;
    check(references.format, &path.display().to_string())?;
    Ok(references)
}

/// Every image whose record and configuration can be read, by its file's name.
fn read_images(store: &Store, records: &Path) -> Result<Vec<(String, Entry)>> {
    let mut entries = Vec::new();
    for name in names(records)? {
        let path = records.join(&name);
        match read_image(store, &path) {
            Ok(entry) => entries.push((name, entry)),
            Err(error @ Error::InvalidParameter(_)) => return Err(error),
            Err(error) => leave_out(store, &path, &error)?,
        }
    }
    Ok(entries)
}

fn leave_out(store: &Store, record: &Path, error: &Error) -> Result<()> {
    let name = record.file_name().unwrap_or_default().display();
    tracing::warn!("could not load image {name}; skipping it: {error}");
    store.discard(record)
}

fn read_image(store: &Store, path: &Path) -> Result<Entry> {
    let bytes = fs::read(path).map_err(|e| Error::storage("read", path, e))?;
    let record: ImageRecord = serde_json::from_slice(&bytes)
        .map_err(|e| Error::Corrupt(format!("{} cannot be read: {e}", path.display())))?;
    check(record.format, "the image's record").map_err(|e| Error::InvalidParameter(e.to_string()))?;
    let raw = store.read_blob(&record.id, CONFIG_MAX)?;
    let config = Arc::new(ConfigFile::parse(&raw)?);
    Ok(Entry {
        record,
        config,
        raw: raw.into(),
    })
}
