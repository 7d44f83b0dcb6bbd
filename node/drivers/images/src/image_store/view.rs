//! The images as they are at one moment: what names mean them, and what they are made of.

use std::collections::{HashMap, HashSet};
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use parking_lot::MutexGuard;
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{ConfigFile, Digest, Reference};
use shoal_node_drivers_store::layers::LayerId;
use shoal_node_drivers_store::paths::Paths;
use shoal_node_drivers_store::restore::Recipe;
use shoal_node_drivers_store::state::State;

use super::indexes::IndexEntry;
use super::records::{ImageRecord, References};
use crate::image::Image;

/// What is known of images, in memory; the disk is read once, at open.
#[derive(Debug, Default)]
pub(crate) struct Entries {
    pub images: HashMap<Digest, Arc<Entry>>,
    pub references: References,
    /// Those that names stand for.
    pub indexes: HashMap<Digest, Arc<IndexEntry>>,
}

/// The images, and the content that they are made of: both stay as they are while this is there.
pub(crate) struct View<'a> {
    /// Locked first.
    pub(super) entries: MutexGuard<'a, Entries>,
    pub content: MutexGuard<'a, State>,
}

impl Deref for View<'_> {
    type Target = Entries;

    fn deref(&self) -> &Entries {
        &self.entries
    }
}

impl DerefMut for View<'_> {
    fn deref_mut(&mut self) -> &mut Entries {
        &mut self.entries
    }
}

#[derive(Debug)]
pub(crate) struct Entry {
    pub record: ImageRecord,
    pub config: Arc<ConfigFile>,
    pub raw: Arc<[u8]>,
}

impl Entry {
    /// From what its layers are made, bottom first.
    pub fn recipes(&self) -> Vec<Recipe> {
        let Entry { record, config, .. } = self;
        let layers = record
            .layers
            .iter()
            .zip(&record.packed)
            .zip(&config.rootfs.diff_ids);
        let mut parent = None;
        let recipe = |((chain, blob), diff_id): ((&Digest, &Descriptor), &Digest)| Recipe {
            id: LayerId {
                diff_id: diff_id.clone(),
                chain: chain.clone(),
                parent: parent.replace(chain.clone()),
            },
            blob: blob.clone(),
        };
        layers.map(recipe).collect()
    }
}

impl View<'_> {
    /// All layers that images have.
    pub fn image_layers(&self) -> HashSet<&Digest> {
        let images = self.images.values();
        images.flat_map(|image| &image.record.layers).collect()
    }

    /// All names, with what they mean and the index that they stand for, if it is one.
    pub fn meanings(&self) -> impl Iterator<Item = Meaning<'_>> {
        self.meanings_where(|_| true)
    }

    /// Those that mean an image.
    pub fn meanings_of<'a>(&'a self, id: &'a Digest) -> impl Iterator<Item = Meaning<'a>> {
        self.meanings_where(move |meant| meant == id)
    }

    fn meanings_where<'a>(
        &'a self,
        wanted: impl Fn(&Digest) -> bool + Copy + 'a,
    ) -> impl Iterator<Item = Meaning<'a>> {
        let tags = self
            .references
            .tags
            .iter()
            .filter(move |(_, tagged)| wanted(&tagged.id));
        let tags = tags.map(|(name, tagged)| Meaning {
            name,
            id: &tagged.id,
            index: tagged.index.as_ref().map(|index| index.digest.clone()),
        });
        let digests = self.references.digests.iter().filter(move |(_, id)| wanted(id));
        let digests = digests.map(move |(name, id)| Meaning {
            name,
            id,
            index: name
                .rsplit_once('@')
                .and_then(|(_, digest)| Digest::parse(digest).ok())
                .filter(|digest| self.indexes.contains_key(digest)),
        });
        tags.chain(digests)
    }

    /// What a name in full stands for: an index, or the manifest of its image.
    pub fn stands_for(&self, name: &Reference) -> Option<Descriptor> {
        if let Some(digest) = name.digest() {
            let id = self.references.digests.get(&name.to_string())?;
            let manifest = &self.images.get(id)?.record.manifest;
            let index = self.indexes.get(digest).map(|index| &index.descriptor);
            return index
                .or(Some(manifest).filter(|of| of.digest == *digest))
                .cloned();
        }
        let tagged = self.references.tags.get(&name.to_string())?;
        match &tagged.index {
            Some(index) => Some(index.clone()),
            None => Some(self.images.get(&tagged.id)?.record.manifest.clone()),
        }
    }

    /// Names that mean an image: with tags, then with digests, each sorted.
    pub fn names(&self, id: &Digest) -> (Vec<Reference>, Vec<Reference>) {
        split(self.meanings_of(id))
    }

    /// Names that lead to an image, for some with its platform beside them.
    pub fn all_names(&self, id: &Digest) -> (Vec<Reference>, Vec<Reference>) {
        split(self.meanings().filter(|meaning| self.reaches(meaning, id)))
    }

    pub fn reaches(&self, meaning: &Meaning, id: &Digest) -> bool {
        meaning.id == id
            || meaning
                .index
                .as_ref()
                .is_some_and(|index| self.leads_to(index, id))
    }

    /// Images to which names lead only with a platform beside them: they are shown with the image that the names mean,
    /// not by themselves.
    pub fn beside(&self) -> HashSet<Digest> {
        let (mut meant, mut indexes) = (HashSet::new(), HashSet::new());
        for meaning in self.meanings() {
            meant.insert(meaning.id);
            indexes.extend(meaning.index);
        }
        let variants = indexes.iter().flat_map(|index| self.variants(index));
        let ids = variants.map(|variant| variant.id().clone());
        ids.filter(|id| !meant.contains(id)).collect()
    }

    /// The indexes of the names that mean an image, each once.
    pub fn indexes_of(&self, id: &Digest) -> Vec<Descriptor> {
        let mut found: Vec<Descriptor> = Vec::new();
        for meaning in self.meanings_of(id) {
            let index = meaning.index.and_then(|index| self.indexes.get(&index));
            if let Some(index) = index
                && !found.contains(&index.descriptor)
            {
                found.push(index.descriptor.clone());
            }
        }
        found
    }

    /// The image that another was committed on, while it is here.
    pub fn parent_of(&self, id: &Digest) -> Option<Digest> {
        let parent = self.images.get(id)?.record.parent.clone();
        parent.filter(|parent| self.images.contains_key(parent))
    }

    /// Whether another image was committed on this one.
    pub fn has_children(&self, id: &Digest) -> bool {
        let mut images = self.images.values();
        images.any(|entry| entry.record.parent.as_ref() == Some(id))
    }

    /// As the names that mean it show it, or all that lead to it if none does.
    pub fn image(&self, paths: &Paths, entry: &Entry) -> Image {
        let config = &entry.config;
        let id = &entry.record.id;
        let (mut tags, mut digests) = self.names(id);
        if tags.is_empty() && digests.is_empty() {
            (tags, digests) = self.all_names(id);
        }
        let stack = self.content.stack(entry.record.layers.last());
        let tagged = self.references.tags.values().filter(|tagged| tagged.id == *id);
        Image {
            id: id.to_string(),
            repo_tags: tags.iter().map(Reference::familiar).collect(),
            repo_digests: digests.iter().map(Reference::familiar).collect(),
            parent: self.parent_of(id).map(|parent| parent.to_string()),
            created: config.created.clone().unwrap_or_default(),
            created_unix: config.created_unix(),
            created_nanos: config.created_nanos(),
            size: stack.iter().map(|layer| layer.size).sum(),
            layers: entry.record.layers.clone(),
            os: config.os.clone(),
            architecture: config.architecture.clone(),
            variant: config.variant.clone(),
            manifest: entry.record.manifest.clone(),
            indexes: self.indexes_of(id),
            lower: self.content.lower(paths, entry.record.layers.last()),
            last_tagged: tagged.map(|tagged| tagged.at.clone()).max(),
            config: config.clone(),
            raw_config: entry.raw.clone(),
        }
    }
}

/// What a name means.
#[derive(Debug)]
pub(crate) struct Meaning<'a> {
    /// In full.
    pub name: &'a str,
    pub id: &'a Digest,
    pub index: Option<Digest>,
}

fn split<'a>(meanings: impl Iterator<Item = Meaning<'a>>) -> (Vec<Reference>, Vec<Reference>) {
    meanings
        .filter_map(|meaning| Reference::parse(meaning.name).ok())
        .partition(|name| name.digest().is_none())
}
