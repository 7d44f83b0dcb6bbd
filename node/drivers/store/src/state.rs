//! What is in the store, in memory; the disk is read once, at open.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use shoal_node_core_image::{Digest, Error, Result};

use crate::blobs::Aside;
use crate::holds::Hold;
use crate::layers::LayerId;
use crate::paths::Paths;
use crate::records::LayerRecord;
use crate::restore::Recipe;

#[derive(Debug, Default)]
pub struct State {
    pub layers: HashMap<Digest, LayerRecord>,
    pub blobs: HashSet<Digest>,
    /// Those of them whose content may not be on the disk yet: they lie aside, nameless, so that a blob with a name is
    /// whole whenever the power goes.
    pub unsynced_blobs: HashMap<Digest, Arc<Aside>>,
    /// Those of the layers whose content may not be on the disk yet.
    pub unsynced_layers: HashMap<Digest, LayerSync>,
    /// The top chain id under each snapshot; `None` for one over nothing.
    pub snapshots: HashMap<String, Option<Digest>>,
    /// The layers that are kept without an image, by their owners.
    pub holds: BTreeMap<String, Hold>,
    /// What running operations rely on, by how many.
    pub pins: HashMap<Digest, u32>,
    /// What the last collection spared only for a pin or a snapshot. Releasing one of these starts the next collection.
    pub spared: HashSet<Digest>,
}

#[derive(Debug)]
pub enum LayerSync {
    /// Each time that a layer is unpacked anew it is another.
    Pending(Arc<()>),
    /// The disk refused it, and would tell nobody a second time. It is unpacked again at the next start.
    Refused,
    /// It could not be unpacked again, for this reason. Its record is in the state, but its directory must not be read.
    Deferred(String),
}

impl State {
    /// The whole stack under a chain id, top first.
    pub fn stack(&self, top: Option<&Digest>) -> Vec<&LayerRecord> {
        let mut stack = Vec::new();
        let mut next = top;
        while let Some(layer) = next.and_then(|chain| self.layers.get(chain)) {
            stack.push(layer);
            next = layer.parent.as_ref();
        }
        stack
    }

    /// From what the layers of a stack were made, bottom first.
    pub fn recipes(&self, top: Option<&Digest>) -> Vec<Recipe> {
        let layers = self.stack(top).into_iter().rev();
        let recipe = |layer: &LayerRecord| Recipe {
            id: LayerId {
                diff_id: layer.diff_id.clone(),
                chain: layer.chain.clone(),
                parent: layer.parent.clone(),
            },
            blob: layer.blob.clone(),
        };
        layers.map(recipe).collect()
    }

    pub fn add_unsynced_layer(&mut self, layer: LayerRecord) {
        let pending = LayerSync::Pending(Arc::default());
        self.unsynced_layers.insert(layer.chain.clone(), pending);
        self.layers.insert(layer.chain.clone(), layer);
    }

    pub fn is_deferred(&self, chain: &Digest) -> bool {
        matches!(self.unsynced_layers.get(chain), Some(LayerSync::Deferred(_)))
    }

    /// Fails if a layer of the stack has yet to be unpacked again.
    pub fn check_unpacked(&self, paths: &Paths, top: Option<&Digest>) -> Result<()> {
        for layer in self.stack(top).into_iter().rev() {
            if let Some(LayerSync::Deferred(why)) = self.unsynced_layers.get(&layer.chain) {
                let why = std::io::Error::other(format!("it is unpacked again once the disk allows: {why}"));
                return Err(Error::storage("use layer", &paths.layer(&layer.chain), why));
            }
        }
        Ok(())
    }

    /// The directories of a stack that are seen, top first. That of a deferred layer does not exist, so every read fails.
    pub fn lower(&self, paths: &Paths, top: Option<&Digest>) -> Vec<PathBuf> {
        let stack = self.stack(top);
        if stack.is_empty() {
            return vec![paths.nothing()];
        }
        let covering = stack.iter().position(|layer| layer.covers);
        let seen = covering.map_or(stack.len(), |at| at + 1);
        let directory = |layer: &&LayerRecord| match self.is_deferred(&layer.chain) {
            true => paths.layer(&layer.chain).join("not-unpacked-yet"),
            false => paths.diff(&layer.chain),
        };
        stack[..seen].iter().map(directory).collect()
    }

    /// Whether all of a stack is on the disk.
    pub fn is_synced(&self, top: Option<&Digest>) -> bool {
        let synced = |layer: &&LayerRecord| !self.unsynced_layers.contains_key(&layer.chain);
        self.unsynced_layers.is_empty() || self.stack(top).iter().all(synced)
    }

    /// Whether snapshots use some of these layers that may not be on the disk yet.
    pub fn snapshots_use_unsynced(&self, layers: &[Digest]) -> bool {
        let unsynced = |chain: &&Digest| self.unsynced_layers.contains_key(*chain);
        let unsynced: HashSet<&Digest> = layers.iter().filter(unsynced).collect();
        let used = |top: &Option<Digest>| {
            let stack = self.stack(top.as_ref());
            stack.iter().any(|layer| unsynced.contains(&layer.chain))
        };
        !unsynced.is_empty() && self.snapshots.values().any(used)
    }

    /// Keeps layers for a snapshot from here on; false if the uppermost is not here.
    pub fn add_snapshot(&mut self, key: &str, top: Option<&Digest>) -> bool {
        let here = top.is_none_or(|top| self.layers.contains_key(top));
        if here {
            self.snapshots.insert(key.to_owned(), top.cloned());
        }
        here
    }
}
