//! Compares what was sent, what is sent now and what the volume has. Whatever a task wrote, changed or deleted stays so.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Directory,
    File,
    Link,
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attributes {
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub kind: Kind,
    /// Of a file's data or a link's target.
    pub digest: String,
    pub binary: bool,
    pub attributes: Attributes,
}

impl Entry {
    /// What Docker creates for the missing source of a bind.
    pub fn new_directory() -> Self {
        Self {
            kind: Kind::Directory,
            digest: String::new(),
            binary: false,
            attributes: Attributes {
                uid: 0,
                gid: 0,
                mode: 0o755,
            },
        }
    }

    pub fn same_content(&self, other: &Entry) -> bool {
        self.kind == other.kind && self.digest == other.digest
    }

    pub fn is_directory(&self) -> bool {
        self.kind == Kind::Directory
    }
}

/// By path from the volume's top. A directory sorts before its content.
pub type Entries = BTreeMap<String, Entry>;

/// The volume as it is. Only paths that changed in the project are looked at.
pub trait Volume {
    fn entry(&self, path: &str) -> io::Result<Option<Entry>>;
    /// The paths in a directory.
    fn children(&self, path: &str) -> io::Result<Vec<String>>;
}

#[derive(Default)]
pub struct Plan {
    /// A directory comes after its content.
    pub remove: Vec<String>,
    pub write: Vec<(String, Attributes)>,
    pub set_attributes: Vec<(String, Attributes)>,
    /// The changes to the list of what was sent.
    pub sent: BTreeMap<String, Option<Entry>>,
    /// Paths whose change in the project is not applied.
    pub kept: Vec<String>,
    /// A path that shows that the project and the volume hold two different databases. Nothing may be applied.
    pub diverged: Option<String>,
}

pub struct Merge<'a, V> {
    pub volume: &'a V,
    /// The mounted subpath. `new` has it and what is below it.
    pub root: &'a str,
    pub sent: &'a Entries,
    pub new: &'a Entries,
    /// Subpaths that other tasks may have mounted.
    pub mounted: Vec<&'a str>,
    /// Paths that are data, whether `new` has them or not.
    pub ignored: Vec<String>,
}

pub fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(parent, _)| parent)
}

/// `path` and the directories above it, innermost first.
pub fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    std::iter::successors(Some(path), |path| Some(path.rsplit_once('/')?.0))
}

fn is_within(path: &str, directory: &str) -> bool {
    ancestors(path).any(|above| above == directory)
}

impl<V: Volume> Merge<'_, V> {
    pub fn plan(&self) -> io::Result<Plan> {
        let mut plan = Plan::default();
        // Paths that changed on both sides.
        let mut conflicts = self.removals(&mut plan)?;
        let removed: BTreeSet<String> = plan.remove.iter().cloned().collect();
        let (mut made, mut new_binaries) = (BTreeSet::new(), BTreeSet::new());
        let mut databases = BTreeMap::new();
        for (path, new) in self.new {
            let (old, is_root) = (self.sent.get(path), path == self.root);
            if old == Some(new) && !is_root {
                continue;
            }
            let in_new_directory = made.contains(parent(path));
            let found = match in_new_directory {
                true => None,
                false => self.volume.entry(path)?,
            };
            // Such as the write-ahead log of the client's copy of a database.
            let is_unwritten = found
                .as_ref()
                .is_none_or(|found| old.is_some_and(|old| found.same_content(old)));
            if new.binary && !is_root && is_unwritten && !old.is_some_and(|old| old.same_content(new)) {
                let is_database = match databases.get(parent(path)) {
                    Some(known) => *known,
                    None => self.has_changed_binary(parent(path))?,
                };
                databases.insert(parent(path), is_database);
                if is_database {
                    new_binaries.insert(parent(path));
                    plan.kept.push(path.clone());
                    continue;
                }
            }
            let mut write = |attributes| {
                plan.write.push((path.clone(), attributes));
                made.extend(new.is_directory().then_some(path.as_str()));
            };
            match (old, &found) {
                // A mount needs its source.
                (_, None) if is_root => write(new.attributes),
                (None, None) if in_new_directory || self.has_directory(parent(path))? => {
                    new_binaries.extend(new.binary.then_some(parent(path)));
                    write(new.attributes);
                }
                (Some(old), Some(found)) if old.same_content(new) || found.same_content(new) => {
                    if self.takes_attributes(path, old, new, found)? {
                        plan.set_attributes.push((path.clone(), new.attributes));
                    }
                }
                (None, Some(found)) if found.same_content(new) => {}
                (Some(old), Some(found))
                    if found.same_content(old) && self.is_emptied(path, found, &removed)? =>
                {
                    // Many entrypoints change the owner of all files.
                    write(
                        match found.attributes == old.attributes || found.kind != new.kind {
                            true => new.attributes,
                            false => found.attributes,
                        },
                    );
                    plan.remove.extend((found.kind != new.kind).then(|| path.clone()));
                }
                _ => {
                    if found.is_some_and(|found| found.binary || new.binary) {
                        plan.diverged.get_or_insert_with(|| path.clone());
                    }
                    conflicts.push(path.clone());
                    plan.kept.push(path.clone());
                    continue;
                }
            }
            plan.sent.insert(path.clone(), Some(new.clone()));
        }
        // Some databases number their files, and only a text file has the same name on both sides.
        let beside_binary = conflicts
            .into_iter()
            .find(|path| new_binaries.contains(parent(path)));
        plan.diverged = plan.diverged.or(beside_binary);
        plan.kept.sort();
        Ok(plan)
    }

    /// Withdraws what the project no longer has, unless it may be data that this checkout merely lacks. Returns the conflicts.
    fn removals(&self, plan: &mut Plan) -> io::Result<Vec<String>> {
        let (mut unchanged, mut conflicts, mut keeps_binaries) = (Vec::new(), Vec::new(), false);
        let is_data = |path: &str| self.ignored.iter().any(|data| is_within(path, data));
        let gone = self.sent.iter().rev().filter(|(path, _)| !is_data(path));
        for (path, old) in
            gone.filter(|(path, _)| is_within(path, self.root) && !self.new.contains_key(*path))
        {
            match self.volume.entry(path)? {
                // It stays on the list, so that no rollback brings back what a task deleted.
                None => {}
                Some(found) if found.same_content(old) => unchanged.push((path, found)),
                Some(found) => {
                    keeps_binaries |= found.binary;
                    conflicts.push(path.clone());
                }
            }
        }
        // Placeholders such as `.gitkeep` do not count.
        let files = self
            .new
            .iter()
            .filter(|(path, entry)| !entry.is_directory() && !path[parent(path).len()..].starts_with("/."));
        let occupied: BTreeSet<&str> = files.flat_map(|(path, _)| ancestors(path)).collect();
        if !occupied.contains(self.root) {
            let files = unchanged.iter().filter(|(_, found)| !found.is_directory());
            plan.kept.extend(files.map(|(path, _)| (*path).clone()));
            return Ok(conflicts);
        }
        let (mut removed, mut pristine) = (BTreeSet::new(), BTreeMap::new());
        for (path, found) in unchanged {
            let folders = ancestors(if found.is_directory() { path } else { parent(path) });
            let vacant = folders.take_while(|folder| !occupied.contains(folder)).last();
            let folder = vacant.or(found.binary.then(|| parent(path)));
            let is_safe = match folder.map(|folder| (folder, pristine.get(folder).copied())) {
                None => true,
                Some((_, Some(known))) => known,
                Some((folder, None)) => *pristine
                    .entry(folder)
                    .or_insert(self.is_pristine(folder, vacant.is_some())?),
            };
            let is_mounted = self.mounted.iter().any(|mounted| is_within(mounted, path));
            if is_safe
                && !is_mounted
                && !(found.binary && keeps_binaries)
                && self.is_emptied(path, &found, &removed)?
            {
                removed.insert(path.clone());
                plan.remove.push(path.clone());
                plan.sent.insert(path.clone(), None);
            } else if !found.is_directory() {
                plan.kept.push(path.clone());
            }
        }
        Ok(conflicts)
    }

    /// Whether a task has changed a binary file that was sent to this directory.
    fn has_changed_binary(&self, directory: &str) -> io::Result<bool> {
        let prefix = format!("{directory}/");
        let below = self
            .sent
            .range(prefix.clone()..)
            .take_while(|(path, _)| path.starts_with(&prefix));
        for (path, old) in below.filter(|(path, old)| old.binary && parent(path) == directory) {
            if self
                .volume
                .entry(path)?
                .is_some_and(|found| !found.same_content(old))
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether no task has added or changed anything in a directory.
    fn is_pristine(&self, directory: &str, recursive: bool) -> io::Result<bool> {
        let mut paths = self.volume.children(directory)?;
        while let Some(path) = paths.pop() {
            let Some(old) = self.sent.get(&path) else {
                return Ok(false);
            };
            match self.volume.entry(&path)? {
                Some(found) if !found.same_content(old) => return Ok(false),
                Some(found) if found.is_directory() && recursive => {
                    paths.extend(self.volume.children(&path)?)
                }
                _ => {}
            }
        }
        Ok(true)
    }

    /// Another checkout's owner must not lock a task out of what it wrote.
    fn takes_attributes(&self, path: &str, old: &Entry, new: &Entry, found: &Entry) -> io::Result<bool> {
        let is_due = found.attributes == old.attributes
            && found.attributes != new.attributes
            && found.same_content(new);
        let was_sent = |child: &String| self.sent.contains_key(child);
        Ok(is_due && (!found.is_directory() || self.volume.children(path)?.iter().all(was_sent)))
    }

    fn is_emptied(&self, path: &str, found: &Entry, removed: &BTreeSet<String>) -> io::Result<bool> {
        Ok(!found.is_directory()
            || self
                .volume
                .children(path)?
                .iter()
                .all(|child| removed.contains(child)))
    }

    fn has_directory(&self, path: &str) -> io::Result<bool> {
        Ok(self.volume.entry(path)?.is_some_and(|found| found.is_directory()))
    }
}
