//! Reading the store, which is also its recovery: what is half there goes, and what a power cut took is unpacked again.

use std::fs::{self, File};
use std::path::Path;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use rustix::fs::{IFlags, ioctl_getflags, ioctl_setflags};
use shoal_node_core_image::{Digest, Error, Result};

use crate::layers::{SYNCED, UNSYNCED, make};
use crate::mount::Mount;
use crate::partial_downloads::PartialDownloads;
use crate::paths::Paths;
use crate::records::{LayerRecord, check};
use crate::restore::{Lost, Recipe};
use crate::state::State;
use crate::trash::Trash;
use crate::{FaultHook, Store};

impl Store {
    /// `images` is given the store as far as it is read, and says from what the layers of images are made, chain by chain.
    /// Nothing is collected before it is known what images keep ([`Store::set_collector`]).
    pub fn open(
        data_root: &Path,
        fault: Option<FaultHook>,
        images: impl FnOnce(&Store) -> Result<Vec<Vec<Recipe>>>,
    ) -> Result<Arc<Store>> {
        let paths = Paths::new(data_root);
        let directory = data_root.join("images");
        fs::create_dir_all(data_root).map_err(|e| Error::storage("create", data_root, e))?;
        for path in [
            &directory,
            &directory.join("blobs"),
            &paths.blobs,
            &paths.holds,
            &paths.tmp,
            &paths.trash,
        ] {
            ensure(path, 0o700)?;
        }
        spread(&paths.tmp);
        ensure(&paths.layers, 0o710)?;
        ensure(&paths.snapshots, 0o710)?;
        ensure(&paths.nothing(), 0o755)?;
        let filesystem = File::open(&paths.layers);
        let filesystem = filesystem.map_err(|e| Error::storage("open", &paths.layers, e))?;
        let trash = Trash::new(paths.trash.clone());
        let store = Store {
            syncing_layers: Mutex::default(),
            sync_schedule: Mutex::default(),
            filesystem,
            mount: Mount::of(&paths.layers),
            paths,
            state: Mutex::default(),
            writing: Mutex::default(),
            syncing: Mutex::default(),
            trash,
            fault,
            collecting: Mutex::default(),
            collector: OnceLock::new(),
            partial_downloads: PartialDownloads::default(),
        };
        for name in names(&store.paths.tmp)? {
            store.trash.put(&store.paths.tmp.join(name))?;
        }
        let mut state = State::default();
        store.read_blobs(&mut state)?;
        let lost = store.read_layers(&mut state)?;
        store.read_snapshots(&mut state)?;
        store.read_holds(&mut state)?;
        let held: Vec<Vec<Recipe>> = state.holds.values().flat_map(|hold| hold.chains()).collect();
        *store.state.lock() = state;
        let chains = images(&store)?.into_iter().chain(held);
        store.restore(chains, lost)?;
        store.forget_broken_holds()?;
        let store = Arc::new(store);
        store.retry_deferred();
        Ok(store)
    }

    fn read_blobs(&self, state: &mut State) -> Result<()> {
        for name in names(&self.paths.blobs)? {
            match Digest::parse(&format!("sha256:{name}")) {
                Ok(digest) => drop(state.blobs.insert(digest)),
                Err(_) => self.trash.put(&self.paths.blobs.join(name))?,
            }
        }
        Ok(())
    }

    /// Those that are whole. Of others, which may be as well and which containers may use, it says where they lie.
    fn read_layers(&self, state: &mut State) -> Result<Lost> {
        let mut lost = Lost::new();
        for name in names(&self.paths.layers)? {
            let directory = self.paths.layers.join(&name);
            if directory == self.paths.nothing() {
                continue;
            }
            let read = |name: &str| {
                let bytes = fs::read(directory.join(name)).ok()?;
                serde_json::from_slice::<LayerRecord>(&bytes).ok()
            };
            let Ok(chain) = Digest::parse(&format!("sha256:{name}")) else {
                self.trash.put(&directory)?;
                continue;
            };
            let (synced, unsynced) = (read(SYNCED), read(UNSYNCED));
            for record in [&synced, &unsynced].into_iter().flatten() {
                check(record.format, &directory.display().to_string())?;
            }
            let own = |record: &LayerRecord| record.chain == chain;
            // Without a mount that is known nothing is the same.
            let trusted = |record: &LayerRecord| self.mount.is_some() && record.made_in == self.mount;
            match (synced.filter(own), unsynced.filter(own).filter(trusted)) {
                (Some(record), _) => drop(state.layers.insert(chain, record)),
                (None, Some(record)) => state.add_unsynced_layer(record),
                (None, None) => drop(lost.insert(chain, directory)),
            }
        }
        Ok(lost)
    }

    fn read_snapshots(&self, state: &mut State) -> Result<()> {
        for key in names(&self.paths.snapshots)? {
            let base = fs::read_link(self.paths.snapshots.join(&key).join("base")).unwrap_or_default();
            let top = Digest::parse(&base.to_string_lossy()).ok();
            state.snapshots.insert(key, top);
        }
        Ok(())
    }
}

pub fn ensure(path: &Path, mode: u32) -> Result<()> {
    match path.is_dir() {
        true => Ok(()),
        false => make(path, mode),
    }
}

/// Has ext4 put what is made in this directory to places far from each other, where it knows that: each layer by itself, not
/// all behind one another, where it looks at each file that went with an image lately before it makes a new one.
fn spread(directory: &Path) {
    let set = File::open(directory).map(|directory| {
        let flags = ioctl_getflags(&directory)?;
        ioctl_setflags(&directory, flags | IFlags::TOPDIR)
    });
    if !matches!(set, Ok(Ok(()))) {
        tracing::debug!("could not set the ext4 TOPDIR attribute on the layer store");
    }
}

pub fn names(path: &Path) -> Result<Vec<String>> {
    let failed = |e| Error::storage("list", path, e);
    let entries = fs::read_dir(path).map_err(failed)?;
    entries
        .map(|entry| Ok(entry.map_err(failed)?.file_name().to_string_lossy().into_owned()))
        .collect()
}
