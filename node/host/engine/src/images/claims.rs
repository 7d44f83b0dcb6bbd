//! Images that came only for pods, or only for services. Each of the two may remove its own and no others.

use super::Store;
use parking_lot::Mutex;
use shoal_node_os::file;
use std::collections::HashSet;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::{fs, io};

/// The images that a fetch did not bring: they were here before it, or a user got them meanwhile.
pub(super) type Foreign = Mutex<HashSet<String>>;

/// One file per image. A crash before it is written leaves the image to the user, which is the safe side.
pub(super) struct Claims {
    dir: PathBuf,
    running: Mutex<Vec<Weak<Foreign>>>,
    /// Keeps a renewal from bringing back a claim that has just ended.
    writing: Mutex<()>,
}

impl Claims {
    pub fn new(dir: PathBuf) -> Self {
        Claims {
            dir,
            running: Mutex::default(),
            writing: Mutex::default(),
        }
    }

    /// Before a fetch.
    pub fn begin(&self, store: &Store) -> Arc<Foreign> {
        let foreign = Arc::<Foreign>::default();
        {
            let mut running = self.running.lock();
            running.retain(|fetch| fetch.strong_count() > 0);
            running.push(Arc::downgrade(&foreign));
        }
        let present = store.ids();
        foreign.lock().extend(present);
        foreign
    }

    /// Claims an image that the fetch has brought, or renews its claim. Blocks.
    pub fn finish(&self, foreign: &Foreign, id: &str, note: &[u8]) -> io::Result<()> {
        let _writing = self.writing.lock();
        let is_foreign = foreign.lock().contains(id);
        if is_foreign && !self.owns(id) {
            return Ok(());
        }
        fs::create_dir_all(&self.dir)?;
        fs::write(self.dir.join(id), note)
    }

    pub fn owns(&self, id: &str) -> bool {
        self.dir.join(id).exists()
    }

    /// Blocks.
    pub fn note(&self, id: &str) -> Option<Vec<u8>> {
        fs::read(self.dir.join(id)).ok()
    }

    /// The id and the note of each claim that can be read. Blocks.
    pub fn notes(&self) -> impl Iterator<Item = (String, Vec<u8>)> {
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        entries.filter_map(|entry| {
            Some((
                entry.file_name().into_string().ok()?,
                fs::read(entry.path()).ok()?,
            ))
        })
    }

    pub fn disown(&self, id: &str) {
        for foreign in self.running.lock().iter().filter_map(Weak::upgrade) {
            foreign.lock().insert(id.to_owned());
        }
        let _writing = self.writing.lock();
        if self.owns(id)
            && let Err(error) =
                file::remove(&self.dir.join(id)).and_then(|()| file::sync_directory(&self.dir))
        {
            tracing::error!(image = id, %error, "could not protect an image from automatic removal");
        }
    }
}
