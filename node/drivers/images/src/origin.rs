//! The origin of tags: a cluster resolves a name by what users made on its nodes, not by what was pulled or copied.

use shoal_node_core_image::config;
use shoal_node_core_image::{Digest, Platform, Reference, Result};

use crate::image_store::records::{Origin, References, Tagged};
use crate::images::Images;
use crate::peers::{Asked, Named};

/// What this store has under a tag or an id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TagInfo {
    /// The id of each platform's image.
    pub images: Vec<(Digest, Platform)>,
    pub origin: Origin,
    /// Nanoseconds since the epoch; 0 for an id.
    pub tagged_at: i64,
    /// Its digests in the tag's repository.
    pub digests: Vec<Digest>,
}

impl References {
    fn digests_in_repository(&self, name: &Reference, id: &Digest) -> Vec<Digest> {
        let prefix = format!("{}@", name.repository());
        let from = self.digests.range(prefix.clone()..);
        let own = from.map_while(|(name, image)| Some((name.strip_prefix(&prefix)?, image)));
        own.filter(|(_, image)| *image == id)
            .filter_map(|(digest, _)| Digest::parse(digest).ok())
            .collect()
    }

    /// Earlier builds stored no origin. A digest in the tag's repository shows that the image is in the registry.
    fn origin(&self, name: &Reference, tagged: &Tagged) -> Origin {
        match tagged.origin {
            _ if tagged.copied => Origin::Pulled,
            Some(origin) => origin,
            None if self.digests_in_repository(name, &tagged.id).is_empty() => Origin::Built,
            None => Origin::Pulled,
        }
    }
}

impl Images {
    pub fn tag_info(&self, name: &str) -> Option<TagInfo> {
        let state = self.store.view();
        let with_platform =
            |id: &Digest| Some((id.clone(), state.images.get(id)?.config.platform().normalized()));
        if let Some(Asked::Id(digits)) = Asked::by_id(name)
            && let Some(found) = Named::find_id(&state, &digits)
        {
            return Some(TagInfo {
                images: vec![with_platform(&found.image)?],
                origin: Origin::Built,
                tagged_at: 0,
                digests: Vec::new(),
            });
        }
        let name = Reference::parse(name).ok()?.or_latest();
        let tagged = state.references.tags.get(&name.to_string())?;
        let variants = tagged
            .index
            .iter()
            .flat_map(|index| state.variants(&index.digest));
        let mut images: Vec<_> = variants.map(|v| (v.id().clone(), v.platform())).collect();
        if images.is_empty() {
            images.push(with_platform(&tagged.id)?);
        }
        let mut digests = state.references.digests_in_repository(&name, &tagged.id);
        // Another index may share this platform's image and differ in the others.
        let own_index = tagged.index.as_ref().map(|index| &index.digest);
        digests.retain(|digest| images.len() == 1 || Some(digest) == own_index);
        Some(TagInfo {
            images,
            origin: state.references.origin(&name, tagged),
            tagged_at: config::unix_nanos(&tagged.at),
            digests,
        })
    }

    /// Tags an image that was fetched for a task, as of `tagged_at`. A newer tag stays, and so does one that a user set, except
    /// that a pulled tag follows the registry.
    pub async fn tag_for_task(
        &self,
        name: &Reference,
        id: &Digest,
        tagged_at: i64,
        registry: Option<&Digest>,
    ) -> Result<()> {
        let name = name.clone().or_latest();
        let (wanted, from_registry) = (id.clone(), registry.is_some());
        let key = name.to_string();
        let is_replaced = move |references: &References| {
            references.tags.get(&name.to_string()).is_none_or(|old| {
                let follows =
                    old.copied || (from_registry && references.origin(&name, old) == Origin::Pulled);
                old.id != wanted && follows && config::unix_nanos(&old.at) < tagged_at
            })
        };
        let tagged = {
            let state = self.store.view();
            if !is_replaced(&state.references) {
                return Ok(());
            }
            let index = registry.filter(|index| state.leads_to(index, id));
            Tagged {
                id: id.clone(),
                index: index
                    .and_then(|index| state.indexes.get(index))
                    .map(|index| index.descriptor.clone()),
                at: config::at(tagged_at),
                copied: true,
                origin: Some(Origin::Pulled),
            }
        };
        self.blocking(move |store| {
            store.rename(|references| {
                if is_replaced(references) && store.view().images.contains_key(&tagged.id) {
                    references.tags.insert(key, tagged);
                }
                Ok(())
            })
        })
        .await
    }
}
