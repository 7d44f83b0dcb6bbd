//! A snapshot that becomes a layer: its upper directory is the layer's from then on. Its archive is written once, to the blobs,
//! and nothing is unpacked.

use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use shoal_node_core_image::digest::chain_id;
use shoal_node_core_image::manifest::{Descriptor, OCI_LAYER};
use shoal_node_core_image::{Error, Result};

use crate::layers::{LayerId, Unidentified};
use crate::records::LayerRecord;
use crate::unpack::{Applied, CacheBudget, Unlisted};
use crate::upper::{clean, remove_mount_points};
use crate::write_behind::write_behind;
use crate::{BlobWriter, Lease, Store};

impl Store {
    /// Makes a layer of what was written over a snapshot's layers; nothing may have it mounted any more. `write` is given the
    /// upper directory and writes its archive. The snapshot is gone then. The lease keeps the layer.
    pub fn seal(
        self: &Arc<Self>,
        key: &str,
        mount_points: &[PathBuf],
        write: impl FnOnce(&Path, &mut dyn Write) -> Result<()>,
    ) -> Result<(LayerRecord, Lease)> {
        let (top, lower) = {
            let state = self.state.lock();
            let top = state.snapshots.get(key).ok_or_else(|| Error::no_snapshot(key))?;
            (top.clone(), state.lower(&self.paths, top.as_ref()))
        };
        let upper = self.paths.upper(key);
        let failed = |e| Error::storage("clean up", &upper, e);
        remove_mount_points(&upper, &lower, mount_points).map_err(failed)?;
        let cleaned = clean(&upper).map_err(failed)?;
        let mut blob = BlobWriter::new(self)?;
        let (packed, written) = write_behind(&mut blob, |out| write(&upper, out));
        written.map_err(|e| Error::storage("write blob", blob.path(), e))?;
        packed?;
        let (diff_id, size) = (blob.digest(), blob.size());
        let id = LayerId {
            chain: chain_id(top.as_ref(), &diff_id),
            diff_id: diff_id.clone(),
            parent: top,
        };
        let mut lease = Lease::building(self);
        lease.pin(&diff_id);
        lease.pin(&id.chain);
        blob.store(self, None)?;
        let blob = Descriptor::new(OCI_LAYER, diff_id, size);
        if !self.has_layer(&id.chain) {
            let taken = match cleaned {
                Some(size) => self.take(&upper, size)?,
                None => None,
            };
            let layer = match taken {
                Some(taken) => taken.identified(&blob, Some(&id))?,
                None => self.unpack(&blob, Some(&id), &CacheBudget::default(), |_| {})?,
            };
            self.register(layer)?;
        }
        self.discard_snapshot(key)?;
        let layer = self.state.lock().layers.get(&id.chain).cloned();
        let layer = layer.ok_or_else(|| Error::no_such_layer(&id.chain))?;
        // A collection visits every layer, so one for each step would make a long build quadratic.
        lease.collect_unless_held(&mut self.state.lock());
        Ok((layer, lease))
    }

    /// Takes a directory away as that of a layer. `None` if it cannot be moved: a quota's project keeps it.
    fn take(&self, upper: &Path, size: u64) -> Result<Option<Unidentified>> {
        let aside = self.aside()?;
        match fs::rename(upper, aside.diff()) {
            Err(error) if error.kind() == ErrorKind::CrossesDevices => return Ok(None),
            moved => moved.map_err(|e| Error::storage("create a layer from", upper, e))?,
        }
        self.step("upper-taken");
        let applied = Applied {
            diff_id: None,
            size,
            unlisted: Unlisted::default(),
            covers: false,
        };
        Ok(Some(Unidentified::new(aside, applied)))
    }
}
