//! What stays in place when the data around it is replaced: excluded paths, and the kept versions of inner folders.

use super::fill::existing;
use super::journal::Item;
use super::kept::{records, save};
use super::spot;
use crate::error::Result;
use crate::table::VolumeTable;
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::{KEPT_DIRECTORY, KeptCopy};
use shoal_node_os::file;
use std::io;
use std::path::{Component, Path, PathBuf};

/// A kept copy's note, with the paths that it gets back when it returns.
#[derive(Serialize, Deserialize)]
struct Note {
    #[serde(flatten)]
    copy: KeptCopy,
    #[serde(default, rename = "Excluded")]
    excluded: Vec<PathBuf>,
}

impl VolumeTable {
    pub(super) fn excluded_from(&self, copy: &KeptCopy) -> Result<Vec<PathBuf>> {
        let notes: Vec<Note> = records(&self.notes_directory())?;
        let own = notes
            .into_iter()
            .filter(|note| note.copy.location == copy.location);
        Ok(own.flat_map(|note| note.excluded).collect())
    }

    pub(super) fn live_files(&self, item: &Item) -> PathBuf {
        let spot = item.spot.as_ref();
        spot.map_or_else(|| self.path(&item.name), |spot| spot.live.clone())
    }

    pub(super) fn set_location(&self, copy: &KeptCopy, location: &Path) -> Result<()> {
        let note = Note {
            excluded: self.excluded_from(copy)?,
            copy: KeptCopy {
                location: location.display().to_string(),
                ..copy.clone()
            },
        };
        save(&self.note(&copy.name, copy.until), &note)
    }

    /// The kept copies that would move with the item's live files, relative to those.
    pub(super) fn kept_inside(&self, item: &Item) -> Result<Vec<PathBuf>> {
        let notes: Vec<KeptCopy> = records(&self.notes_directory())?;
        let inside = |copy: &KeptCopy| {
            let (spot, location) = (item.spot.as_ref()?, Path::new(&copy.location));
            let rest = location.strip_prefix(&spot.live).ok()?;
            (!location.starts_with(&spot.shelf)).then(|| rest.to_owned())
        };
        Ok(notes.iter().filter_map(inside).collect())
    }

    /// Follows the item's switch, and may be repeated. What cannot move stays in the kept copy.
    pub(super) fn carry_over(&self, item: &Item, until: i64) -> Result<()> {
        let Ok(copy) = self.kept_copy(&item.name, until) else {
            return Ok(());
        };
        let old = self.files_of(&copy);
        let live = self.live_files(item);
        let mut note = Note {
            copy,
            excluded: item.excluded.clone(),
        };
        let paths = [note.excluded.clone(), self.kept_inside(item)?].concat();
        for path in &paths {
            if let Err(error) = carry(&old, &live, path) {
                tracing::warn!(volume = item.name, path = %path.display(), %error, "could not leave a path in place; it is in the kept version");
                note.copy.expires = None;
            }
        }
        match paths.is_empty() {
            true => Ok(()),
            false => save(&self.note(&item.name, until), &note),
        }
    }
}

fn carry(old: &Path, live: &Path, path: &Path) -> io::Result<()> {
    if old.is_symlink()
        || live.is_symlink()
        || !path.components().all(|part| matches!(part, Component::Normal(_)))
    {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let (from, to) = (old.canonicalize()?.join(path), live.canonicalize()?.join(path));
    if !spot::exists(&from)? || spot::exists(&to)? {
        return Ok(());
    }
    let parent = to.parent().unwrap_or(&to);
    // The links in the data are a container's, and may lead anywhere on the host.
    for directory in [from.parent().unwrap_or(&from), existing(parent)] {
        if directory.canonicalize()? != directory {
            return Err(io::ErrorKind::NotADirectory.into());
        }
    }
    match parent.parent().filter(|_| parent.ends_with(KEPT_DIRECTORY)) {
        Some(above) => std::fs::create_dir_all(above).and_then(|()| spot::make_private(parent))?,
        None => std::fs::create_dir_all(parent)?,
    }
    file::rename(&from, &to)
}
