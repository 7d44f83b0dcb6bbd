//! Writing down images and names.

use std::fs;
use std::io::ErrorKind;
use std::sync::Arc;

use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{ConfigFile, Digest, Error, Platform, Reference, Result};
use shoal_node_drivers_store::files::{encode, sync_directory};

use super::ImageStore;
use super::records::{ImageRecord, Origin, References, Tagged};
use super::view::{Entry, View};
use crate::images::now;

/// Names to be given, and the index that they stand for.
#[derive(Debug, Clone, Default)]
pub(crate) struct Names {
    pub names: Vec<Reference>,
    pub index: Option<Descriptor>,
    pub origin: Origin,
    /// The registry has just served or accepted the digests in them.
    pub confirmed: bool,
}

/// Tags that meant other images before.
pub(crate) type Moved = Vec<(Reference, Digest)>;

impl ImageStore {
    /// Adds an image whose blobs and layers are in the store, pinned by the caller's lease, and gives it names, as
    /// [`ImageStore::name`] does. Nobody sees it without them: what has no name may be cleared away at any moment. Where all of that
    /// is so already, nothing is written.
    pub fn commit(&self, mut record: ImageRecord, raw: Vec<u8>, names: &Names) -> Result<Moved> {
        let config = Arc::new(ConfigFile::parse(&raw)?);
        self.sync_blobs()?;
        if let Some(index) = &names.index {
            self.learn(index)?;
        }
        let _writing = self.writing.lock();
        let id = record.id.clone();
        // An image that is pulled, loaded or built again keeps its parent.
        record.parent = record.parent.take().or_else(|| self.view().parent_of(&id));
        record.built |= self
            .view()
            .images
            .get(&id)
            .is_some_and(|known| known.record.built);
        let same = |known: &Arc<Entry>| {
            let known = &known.record;
            known.manifest.digest == record.manifest.digest
                && known.layers == record.layers
                && known.parent == record.parent
                && known.built == record.built
        };
        let known = self.view().images.get(&id).is_some_and(same);
        if known && self.is_named(&id, names) {
            self.refresh_tags(names);
            return Ok(Moved::new());
        }
        if known {
            return self.rename_locked(|references| self.name_in(references, &id, names));
        }
        record.packed = {
            let state = self.view();
            let blob = |chain| state.content.layers.get(chain).map(|layer| layer.blob.clone());
            let blobs: Option<_> = record.layers.iter().map(blob).collect();
            blobs.ok_or_else(|| Error::no_such_image(&id))?
        };
        let path = self.record_path(&id);
        let bytes = encode(&record, &path)?;
        self.step("before-record");
        self.write_file(&path, &bytes)?;
        self.step("record-written");
        let entry = Arc::new(Entry {
            record,
            config,
            raw: raw.into(),
        });
        self.view().images.insert(id.clone(), entry);
        self.rename_locked(|references| self.name_in(references, &id, names))
    }

    /// An identical rebuild makes a tag the newest in the cluster again. Only its time changes, which is not worth a sync: it
    /// reaches the disk with the next change of names.
    fn refresh_tags(&self, names: &Names) {
        for name in names.names.iter().filter(|_| names.origin == Origin::Built) {
            if let Some(tagged) = self.view().references.tags.get_mut(&name.to_string()) {
                tagged.at = now();
            }
        }
    }

    /// Changes names: `change` is given a copy, which is written down and then takes effect.
    pub fn rename<T>(&self, change: impl FnOnce(&mut References) -> Result<T>) -> Result<T> {
        let _writing = self.writing.lock();
        self.rename_locked(change)
    }

    /// The same for who holds the lock of writers.
    fn rename_locked<T>(&self, change: impl FnOnce(&mut References) -> Result<T>) -> Result<T> {
        let before = self.view().references.clone();
        let mut after = before.clone();
        let result = change(&mut after)?;
        after.unconfirmed.retain(|name| after.digests.contains_key(name));
        if after != before {
            let bytes = encode(&after, &self.references_path)?;
            self.step("before-references");
            match self.write_file(&self.references_path, &bytes) {
                // Removing images is how users free space. The next change of names saves this one too, and a start drops
                // the names of images that are gone.
                Err(error) if is_disk_full(&error) && only_removes(&before, &after) => {
                    tracing::warn!(%error, "could not save the removal of an image's name");
                }
                written => written?,
            }
            self.step("references-written");
            self.view().references = after;
        }
        Ok(result)
    }

    /// Gives an image names; a tag moves from the image that had it, whose id is returned. Names that stand for an
    /// index, which is in the store, mean from then on what it has for this machine, if it has.
    pub fn name(&self, id: &Digest, names: &Names) -> Result<Moved> {
        if let Some(index) = &names.index {
            self.learn(index)?;
        }
        self.rename(|references| self.name_in(references, id, names))
    }

    /// Whether all these names mean the image already, given by hands or from a registry. So nothing is to be written.
    pub fn is_named(
        &self,
        id: &Digest,
        Names {
            names,
            index,
            origin,
            confirmed,
        }: &Names,
    ) -> bool {
        let state = self.view();
        let References { tags, digests, .. } = &state.references;
        let known = |index: &Descriptor| state.indexes.contains_key(&index.digest);
        let meant = index.as_ref().and_then(|index| state.default_of(&index.digest));
        let meant = meant.as_ref().unwrap_or(id);
        let leads = |name: &Reference| match name.digest() {
            Some(digest) => {
                let whole = index.as_ref().is_some_and(|index| index.digest == *digest);
                let target = if whole { meant } else { id };
                let name = name.with_digest(digest.clone()).to_string();
                digests.get(&name) == Some(target)
                    && !(*confirmed && state.references.unconfirmed.contains(&name))
            }
            None => tags.get(&name.to_string()).is_some_and(|tagged| {
                let same_origin = (tagged.origin == Some(Origin::Built)) == (*origin == Origin::Built);
                tagged.id == *meant && tagged.index == *index && !tagged.copied && same_origin
            }),
        };
        state.images.contains_key(id) && index.as_ref().is_none_or(known) && names.iter().all(leads)
    }

    /// Whether these names, of which the first is with that digest, mean one image already whose manifest it is; one for that
    /// platform, if it is asked for.
    pub fn is_current(&self, names: &[Reference], digest: &Digest, platform: Option<&Platform>) -> bool {
        let id = {
            let state = self.view();
            let named = names.first().map(Reference::to_string).unwrap_or_default();
            let id = state.references.digests.get(&named);
            let image = id.and_then(|id| state.images.get(id));
            let image = image.filter(|_| !state.indexes.contains_key(digest));
            match image {
                Some(image) if platform.is_none_or(|wanted| wanted.accepts(&image.config.platform())) => {
                    image.record.id.clone()
                }
                _ => return false,
            }
        };
        let (names, index, origin) = (names.to_vec(), None, Origin::Pulled);
        self.is_named(
            &id,
            &Names {
                names,
                index,
                origin,
                confirmed: true,
            },
        )
    }

    fn name_in(
        &self,
        references: &mut References,
        id: &Digest,
        Names {
            names,
            index,
            origin,
            confirmed,
        }: &Names,
    ) -> Result<Moved> {
        let state = self.view();
        // Forgetting takes the same lock as writing names does.
        if !state.images.contains_key(id) {
            return Err(Error::no_such_image(id));
        }
        let meant = index.as_ref().and_then(|index| state.default_of(&index.digest));
        let meant = meant.as_ref().unwrap_or(id);
        let mut moved = Vec::new();
        for name in names {
            match name.digest() {
                Some(digest) => {
                    let whole = index.as_ref().is_some_and(|index| index.digest == *digest);
                    let target = if whole { meant } else { id };
                    let name = name.with_digest(digest.clone()).to_string();
                    let old = references.digests.insert(name.clone(), target.clone());
                    if *confirmed {
                        references.unconfirmed.remove(&name);
                    } else if old.as_ref() != Some(target) {
                        references.unconfirmed.insert(name);
                    }
                }
                None => {
                    let tagged = Tagged {
                        id: meant.clone(),
                        index: index.clone(),
                        at: now(),
                        copied: false,
                        origin: Some(*origin),
                    };
                    if let Some(old) = references.tags.insert(name.to_string(), tagged)
                        && old.id != *meant
                    {
                        moved.push((name.clone(), old.id));
                    }
                }
            }
        }
        Ok(moved)
    }

    /// Takes the record of an image that no name leads to away; its content goes with the next collection. False if
    /// it was given a name meanwhile.
    pub fn forget(&self, id: &Digest) -> Result<bool> {
        self.forget_unless(id, |state| {
            state.meanings().any(|meaning| state.reaches(&meaning, id))
        })
    }

    /// The same for one that names lead to only with its platform beside them.
    pub fn forget_variant(&self, id: &Digest) -> Result<bool> {
        self.forget_unless(id, |state| state.meanings().any(|meaning| meaning.id == id))
    }

    fn forget_unless(&self, id: &Digest, needed: impl Fn(&View) -> bool) -> Result<bool> {
        let _writing = self.writing.lock();
        let path = self.record_path(id);
        loop {
            let mut state = self.view();
            if needed(&state) {
                return Ok(false);
            }
            // Containers live on without the image, whose record says from what their layers are made again. Refused by the
            // disk they keep it.
            let layers = state.images.get(id).map(|image| &image.record.layers[..]);
            if state.content.snapshots_use_unsynced(layers.unwrap_or_default()) {
                drop(state);
                self.sync_layers()?;
                continue;
            }
            match fs::remove_file(&path) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    return Err(Error::storage("remove", &path, error));
                }
                _ => state.images.remove(id),
            };
            break;
        }
        self.step("record-removed");
        sync_directory(&self.records_directory)?;
        Ok(true)
    }
}

fn is_disk_full(error: &Error) -> bool {
    matches!(error, Error::Storage { source, .. } if matches!(source.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded))
}

fn only_removes(before: &References, after: &References) -> bool {
    after
        .tags
        .iter()
        .all(|(name, tagged)| before.tags.get(name) == Some(tagged))
        && after
            .digests
            .iter()
            .all(|(name, id)| before.digests.get(name) == Some(id))
}
