//! Reads a volume for the data guard. Nothing is written, and tasks may be running.

use crate::Seed;
use crate::merge::{Kind, Merge, Volume};
use crate::state::{Applied, Sent};
use crate::tree::{Tree, encode};
use crate::update::{NAMED_MAX, show};
use rustix::fs::{FileType, fstat};
use shoal_node_os::descriptor;
use std::io;
use std::path::Path;

/// The first few new or changed files of the project that [`apply`](crate::apply) would skip.
pub fn skipped_files(volume: &Path, seed: &Seed) -> io::Result<Vec<String>> {
    let (volume, root) = (Tree::open(volume)?, encode(seed.subpath.as_bytes()));
    let is_applied = Applied::load(&volume)?
        .get(&root)
        .is_some_and(|applied| applied.version == seed.version);
    let Some(layer) = seed.layer.as_deref().filter(|_| !is_applied) else {
        return Ok(Vec::new());
    };
    let (sent, new) = (
        Sent::load(&volume)?.entries,
        Tree::open(layer)?.entries_at(&root)?,
    );
    let merge = Merge {
        volume: &volume,
        root: &root,
        sent: &sent,
        new: &new,
        mounted: Vec::new(),
        ignored: seed.ignored_paths(),
    };
    let plan = merge.plan()?;
    let is_changed = |path: &&String| {
        new.get(*path)
            .is_some_and(|new| sent.get(*path).is_none_or(|old| !old.same_content(new)))
    };
    let mut files: Vec<_> = plan.kept.iter().filter(is_changed).take(NAMED_MAX).collect();
    if files.is_empty() {
        files.extend(&plan.diverged);
    }
    Ok(files.into_iter().map(|path| show(path, &root)).collect())
}

/// A file in the subpath of any volume that is not as a project sent it.
pub fn written_file(volume: &Path, subpath: &str) -> io::Result<Option<String>> {
    let (volume, root) = (Tree::open(volume)?, encode(subpath.as_bytes()));
    let (sent, mut paths) = (Sent::load(&volume)?.entries, vec![root.clone()]);
    while let Some(path) = paths.pop() {
        let Some(fd) = volume.handle(&path)? else { continue };
        let is_written = match (descriptor::kind(&fstat(&fd)?), sent.get(&path)) {
            (FileType::Directory, _) => {
                paths.extend(volume.children(&path)?);
                false
            }
            (kind, None) => matches!(kind, FileType::RegularFile | FileType::Symlink),
            (_, Some(old)) => volume
                .entry(&path)?
                .is_some_and(|found| found.kind != Kind::Other && !found.same_content(old)),
        };
        if is_written {
            return Ok(Some(show(&path, &root)));
        }
    }
    Ok(None)
}
