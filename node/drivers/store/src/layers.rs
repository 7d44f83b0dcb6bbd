//! Unpacked layers: made aside, and named by their chain id last.

use std::fs::{self, DirBuilder};
use std::io::BufRead;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_node_core_image::manifest::Descriptor;
use shoal_node_core_image::{Digest, Error, Result};

use crate::Store;
use crate::files::{encode, unique};
use crate::records::{FORMAT, LayerRecord};
use crate::unpack::{self, Applied, CacheBudget, Limits, Unlisted};

/// In a layer's directory: its record, and all of it is on the disk.
pub(crate) const SYNCED: &str = "layer.json";
/// The same before that.
pub(crate) const UNSYNCED: &str = "unsettled.json";

impl Store {
    /// Whether its files can be used.
    pub fn has_layer(&self, chain: &Digest) -> bool {
        let state = self.state.lock();
        state.layers.contains_key(chain) && !state.is_deferred(chain)
    }

    /// The blob that a layer was unpacked from.
    pub fn layer_blob(&self, chain: &Digest) -> Option<Descriptor> {
        self.state
            .lock()
            .layers
            .get(chain)
            .map(|layer| layer.blob.clone())
    }

    /// Unpacks a blob of the store and checks it against its DiffID; without an id, as a lowest layer of whatever
    /// DiffID it has. `report` hears of bytes of the blob read.
    pub fn unpack(
        &self,
        blob: &Descriptor,
        id: Option<&LayerId>,
        cache: &CacheBudget,
        report: impl FnMut(u64) + Send,
    ) -> Result<Unpacked> {
        let source = self.open_blob(&blob.digest)?;
        self.apply(unpack::buffered(source), cache, false, report)?
            .identified(blob, id)
    }

    /// Unpacks what is coming and being hashed meanwhile. Whether it turns out to be what it should is the caller's to
    /// see.
    pub fn unpack_coming(
        &self,
        source: impl BufRead + Send,
        cache: &CacheBudget,
        report: impl FnMut(u64) + Send,
    ) -> Result<Unidentified> {
        self.apply(source, cache, true, report)
    }

    fn apply(
        &self,
        source: impl BufRead + Send,
        cache: &CacheBudget,
        hashed: bool,
        report: impl FnMut(u64) + Send,
    ) -> Result<Unidentified> {
        let aside = self.aside()?;
        let diff = aside.diff();
        make(&diff, 0o755)?;
        let applied = unpack::layer(source, &diff, Limits::default(), cache, hashed, report)?;
        self.step("layer-unpacked");
        Ok(Unidentified { aside, applied })
    }

    /// A new directory for a layer that is not part of the store yet.
    pub(crate) fn aside(&self) -> Result<Aside> {
        let aside = Aside {
            directory: self.paths.tmp.join(unique("layer")),
            trash: self.trash.clone(),
        };
        make(&aside.directory, 0o710)?;
        Ok(aside)
    }

    /// Makes an unpacked layer part of the store. It comes to the disk later: an image of it is not there before its blobs are,
    /// from which it is made again if the power goes before that.
    pub fn register(self: &Arc<Self>, layer: Unpacked) -> Result<()> {
        self.take_in(layer)?;
        self.sync_layers_soon();
        Ok(())
    }

    /// Gives an unpacked layer its name, by which alone it counts.
    pub(crate) fn take_in(&self, layer: Unpacked) -> Result<()> {
        self.inherit(&layer)?;
        let Unpacked { aside, record, .. } = layer;
        let record = self.write_record(&aside.directory, record)?;
        self.step("layer-recorded");
        let _writing = self.writing.lock();
        if self.has_layer(&record.chain) {
            return Ok(());
        }
        let path = self.paths.layer(&record.chain);
        // Something without a record may lie there.
        self.trash.put(&path)?;
        fs::rename(&aside.directory, &path).map_err(|e| Error::storage("store layer", &path, e))?;
        self.state.lock().add_unsynced_layer(record);
        self.step("layer-stored");
        Ok(())
    }

    /// Directories that the layer does not list become as they are in those below, which are in the store.
    pub(crate) fn inherit(&self, layer: &Unpacked) -> Result<()> {
        let lower = {
            let state = self.state.lock();
            state.check_unpacked(&self.paths, layer.record.parent.as_ref())?;
            state.lower(&self.paths, layer.record.parent.as_ref())
        };
        let diff = layer.diff();
        let done = layer.unlisted.inherit(&diff, &lower);
        done.map_err(|e| Error::storage("set the attributes of directories in", &diff, e))
    }

    /// Of a layer that may not be on the disk yet.
    pub(crate) fn write_record(&self, directory: &Path, record: LayerRecord) -> Result<LayerRecord> {
        let path = directory.join(UNSYNCED);
        let made_in = self.mount.clone();
        let record = LayerRecord { made_in, ..record };
        fs::write(&path, encode(&record, &path)?).map_err(|e| Error::storage("write", &path, e))?;
        Ok(record)
    }
}

/// Which layer it is, and on which it lies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct LayerId {
    pub diff_id: Digest,
    pub chain: Digest,
    pub parent: Option<Digest>,
}

/// A layer unpacked before it is known what it is.
#[derive(Debug)]
pub struct Unidentified {
    aside: Aside,
    applied: Applied,
}

impl Unidentified {
    pub(crate) fn new(aside: Aside, applied: Applied) -> Unidentified {
        Unidentified { aside, applied }
    }

    /// It came from this blob, and must be the layer that belongs there; without an id it is a lowest one.
    pub fn identified(self, blob: &Descriptor, id: Option<&LayerId>) -> Result<Unpacked> {
        let Unidentified { aside, applied } = self;
        let diff_id = applied.diff_id.unwrap_or_else(|| blob.digest.clone());
        if let Some(id) = id
            && diff_id != id.diff_id
        {
            return Err(Error::Corrupt(format!(
                "layer {} does not match its DiffID: expected {}, got {diff_id}",
                blob.digest, id.diff_id
            )));
        }
        let record = LayerRecord {
            format: FORMAT,
            chain: id.map_or(&diff_id, |id| &id.chain).clone(),
            parent: id.and_then(|id| id.parent.clone()),
            blob: blob.clone(),
            size: applied.size,
            covers: applied.covers,
            diff_id,
            made_in: None,
        };
        Ok(Unpacked {
            aside,
            record,
            unlisted: applied.unlisted,
        })
    }
}

/// A layer unpacked but not part of the store yet; thrown away if it never becomes one.
#[derive(Debug)]
pub struct Unpacked {
    aside: Aside,
    pub record: LayerRecord,
    unlisted: Unlisted,
}

impl Unpacked {
    /// What was unpacked.
    pub fn diff(&self) -> PathBuf {
        self.aside.diff()
    }
}

/// A directory that goes to the trash when dropped, if it is still there.
#[derive(Debug)]
pub(crate) struct Aside {
    directory: PathBuf,
    trash: crate::trash::Trash,
}

impl Aside {
    /// Where the layer's files are.
    pub fn diff(&self) -> PathBuf {
        self.directory.join("diff")
    }
}

impl Drop for Aside {
    fn drop(&mut self) {
        if self.directory.exists() {
            let _ = self.trash.put(&self.directory);
            self.trash.sweep();
        }
    }
}

/// A directory with exactly this mode, whatever the umask.
pub fn make(path: &Path, mode: u32) -> Result<()> {
    let made = DirBuilder::new().mode(mode).create(path);
    let made = made.and_then(|()| fs::set_permissions(path, fs::Permissions::from_mode(mode)));
    made.map_err(|e| Error::storage("create directory", path, e))
}
