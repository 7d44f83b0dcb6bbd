//! Layers that are kept for an owner without an image, as those of a build's cache are. What is held is written down: it
//! outlasts a restart and a power cut.

use std::collections::HashSet;
use std::fs;
use std::path::Path;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_node_core_image::{Digest, Error, Result};

use crate::files::{encode, sync_directory};
use crate::open::names;
use crate::records::{FORMAT, check};
use crate::restore::Recipe;
use crate::state::State;
use crate::{Lease, Store};

const ENDING: &str = ".json";

/// What one owner holds.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Hold {
    pub format: u32,
    /// The uppermost layers of the chains.
    pub tops: Vec<Digest>,
    /// These and all below them.
    layers: Vec<Recipe>,
}

impl Hold {
    fn new(state: &State, tops: &[Digest]) -> Result<Hold> {
        let (mut layers, mut seen) = (Vec::new(), HashSet::new());
        for top in tops {
            let recipes = state.recipes(Some(top));
            if recipes.last().is_none_or(|last| last.id.chain != *top) {
                return Err(Error::no_such_layer(top));
            }
            let new = recipes.into_iter();
            layers.extend(new.filter(|layer| seen.insert(layer.id.chain.clone())));
        }
        Ok(Hold {
            format: FORMAT,
            tops: tops.to_vec(),
            layers,
        })
    }

    /// The layers of each chain, bottom first.
    pub fn chains(&self) -> impl Iterator<Item = Vec<Recipe>> {
        self.tops.iter().map(|top| {
            let (mut chain, mut next) = (Vec::new(), Some(top));
            while let Some(layer) = next.and_then(|next| self.layers.iter().find(|l| l.id.chain == *next)) {
                chain.push(layer.clone());
                next = layer.id.parent.as_ref();
            }
            chain.reverse();
            chain
        })
    }
}

impl Store {
    /// Keeps layers, and all below them, for an owner: instead of those that it held before.
    pub fn hold(self: &Arc<Self>, owner: &str, tops: &[Digest]) -> Result<()> {
        let mut lease = Lease::reading(self);
        tops.iter().for_each(|top| lease.pin(top));
        // The layers are unpacked from them again if the power goes before the layers are on the disk.
        self.sync_blobs()?;
        let _writing = self.writing.lock();
        let hold = Hold::new(&self.state.lock(), tops)?;
        let path = self.paths.hold(owner);
        let bytes = encode(&hold, &path)?;
        self.step("before-hold");
        self.write_file(&path, &bytes)?;
        self.step("hold-written");
        let mut state = self.state.lock();
        for layer in &hold.layers {
            state.spared.remove(&layer.id.chain);
            state.spared.remove(&layer.blob.digest);
        }
        let earlier = state.holds.insert(owner.to_owned(), hold);
        // The release of this lease then collects what the owner no longer holds.
        if earlier.is_some_and(|earlier| earlier.tops != tops) {
            state.spared.extend(tops.iter().cloned());
        }
        drop(state);
        Ok(())
    }

    /// Deletes what nothing but these owners kept. Returns the bytes of the unpacked layers that went.
    pub fn let_go(&self, owners: &[String]) -> Result<u64> {
        let _alone = self.exclude_collections();
        {
            let _writing = self.writing.lock();
            for owner in owners {
                self.trash.put(&self.paths.hold(owner))?;
                self.state.lock().holds.remove(owner);
            }
            sync_directory(&self.paths.holds)?;
        }
        self.step("let-go");
        let gone = self.collect()?;
        Ok(gone.iter().map(|layer| layer.size).sum())
    }

    pub(crate) fn read_holds(&self, state: &mut State) -> Result<()> {
        for name in names(&self.paths.holds)? {
            let path = self.paths.holds.join(&name);
            match (name.strip_suffix(ENDING), read(&path)) {
                (Some(owner), Ok(hold)) => {
                    check(hold.format, &path.display().to_string())?;
                    state.holds.insert(owner.to_owned(), hold);
                }
                (_, Err(error)) => {
                    tracing::warn!("could not read the layer list of build cache entry {name}: {error}");
                    self.trash.put(&path)?;
                }
                (None, Ok(_)) => self.trash.put(&path)?,
            }
        }
        Ok(())
    }

    /// Owners whose layers did not survive hold nothing.
    pub(crate) fn forget_broken_holds(&self) -> Result<()> {
        let mut state = self.state.lock();
        let State { holds, layers, .. } = &mut *state;
        let whole = |hold: &Hold| {
            hold.layers
                .iter()
                .all(|layer| layers.contains_key(&layer.id.chain))
        };
        let broken: Vec<String> = holds
            .iter()
            .filter(|(_, hold)| !whole(hold))
            .map(|(owner, _)| owner.clone())
            .collect();
        for owner in broken {
            tracing::warn!(owner, "discarding a build cache entry: its layers are missing");
            self.trash.put(&self.paths.hold(&owner))?;
            holds.remove(&owner);
        }
        Ok(())
    }
}

fn read(path: &Path) -> std::io::Result<Hold> {
    Ok(serde_json::from_slice(&fs::read(path)?)?)
}
