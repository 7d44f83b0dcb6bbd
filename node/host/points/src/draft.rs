//! A point without room for a copy. The live files are stored first, as a draft, and the point follows.
//!
//! Its tree has stand-ins for the files that were quiet before the draft and are unchanged in the freeze, and copies of the
//! others. Nothing live is read after the freeze, so no write can spoil the point: it only makes one more file a copy.
//!
//! The store takes a file's data from the draft if that has its path, size and mtime. [`Draft::reconcile`] ensures that this
//! holds for each stand-in and for no copy.

use crate::capture::Capture;
use crate::error::{Error, Result};
use crate::source::Source;
use rustix::fs::CWD;
use rustix::mount::{OpenTreeFlags, open_tree};
use shoal_api_backend as backend;
use shoal_node_drivers_archive::{
    self as archive, Base, Mirror, QUIET, QuietFiles, View, tracks_mapped_writes,
};
use std::collections::{BTreeMap, HashMap, HashSet};
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// In the scratch directory.
const LIVE: &str = "live";
const FILES_MAX: usize = 8 << 20;

/// A file in the draft. Times are in nanoseconds.
pub struct StoredFile {
    pub size: u64,
    pub inode: u64,
    pub mtime: i128,
    pub ctime: i128,
}

pub struct Draft {
    view: View,
    /// By the entry in the tree.
    quiet: BTreeMap<String, QuietFiles>,
    /// By the path in the tree.
    stored: HashMap<PathBuf, StoredFile>,
    /// The sizes and mtimes of files whose names the store cannot list exactly.
    unnamed: HashSet<(u64, i128)>,
    excluded: Vec<String>,
}

impl Draft {
    /// None if a copy takes at most half of the spare space, or if a draft would save none. Blocks.
    pub(crate) fn prepare(capture: &Capture, excluded: Vec<String>) -> Result<Option<Self>> {
        let copied = || capture.sources.iter().filter(|source| source.clones.is_none());
        let drafted = || copied().filter(|source| tracks_mapped_writes(&source.top));
        let (scratch, bytes) = (&capture.scratch, copied().map(Source::bytes).sum::<u64>());
        if drafted().next().is_none() || scratch.check_space(bytes.saturating_mul(2)).is_ok() {
            return Ok(None);
        }
        let find = || -> Result<BTreeMap<String, QuietFiles>> {
            let all = drafted().map(|source| Ok((source.entry(), source.quiet_files(SystemTime::now())?)));
            all.collect()
        };
        let check_space = |quiet: &BTreeMap<String, QuietFiles>| {
            scratch.check_space(bytes.saturating_sub(quiet.values().map(bytes_of).sum()))
        };
        let mut quiet = find()?;
        if check_space(&quiet).is_err() {
            // Files that were just written or restored may never change again.
            std::thread::sleep(QUIET);
            quiet = find()?;
            check_space(&quiet)?;
        }
        if quiet.values().all(QuietFiles::is_empty) {
            return Ok(None);
        }
        scratch.create_directory(LIVE)?;
        let flags = OpenTreeFlags::OPEN_TREE_CLONE | OpenTreeFlags::OPEN_TREE_CLOEXEC;
        let root = open_tree(CWD, scratch.path().join(LIVE), flags);
        let root = root.map_err(|e| Error::io("could not mount the live files", e))?;
        let trees = drafted().map(|source| {
            let mut place = Path::new("/").join(source.entry());
            place.extend(&source.file_name);
            archive::Tree::open(&source.path, &place, true, false)
        });
        let trees: archive::Result<Vec<_>> = trees.collect();
        let view = trees.and_then(|trees| View::open(Base::Detached(root), false, trees));
        Ok(Some(Self {
            view: view.map_err(|e| Error::archive("the live files", e))?,
            quiet,
            stored: HashMap::new(),
            unnamed: HashSet::new(),
            excluded,
        }))
    }

    /// The live files, at the places that they will have in the tree. A child can enter it before its `exec`.
    pub fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.view.root().as_raw_fd()).into()
    }

    /// Must be called for each file that was stored.
    pub fn add(&mut self, path: &str, file: StoredFile) -> Result<()> {
        if self.stored.len() + self.unnamed.len() >= FILES_MAX {
            return Err(backend::Error::conflict(format!("the data has more than {FILES_MAX} files")).into());
        }
        if path.contains(char::REPLACEMENT_CHARACTER) {
            self.unnamed.insert((file.size, file.mtime));
        } else {
            self.stored.insert(path.trim_start_matches('/').into(), file);
        }
        Ok(())
    }

    /// Lets the source's passes send stand-ins. Returns the space that these save.
    pub(crate) fn apply_to(&mut self, source: &mut Source) -> u64 {
        let entry = source.entry();
        let Some(mut files) = self.quiet.remove(&entry) else {
            return 0;
        };
        let lacking = files.iter().filter(|(name, quiet)| {
            let path = Path::new(&entry).join(OsStr::from_bytes(name));
            let stored = self.stored.get(&path).map(|file| (file.inode, file.ctime));
            stored != Some((quiet.inode.1, quiet.ctime)) && !self.is_excluded(&path)
        });
        // The draft must have all names of a file.
        let lacking: HashSet<_> = lacking.map(|(_, quiet)| quiet.inode).collect();
        files.retain(|_, quiet| !lacking.contains(&quiet.inode));
        let saved = bytes_of(&files);
        source.mirror = Some(Mirror::new(source.bytes()).with_stored(files));
        saved
    }

    /// `mirrors` describe the entries of the finished tree. Returns the number of names of stand-ins. Blocks.
    pub(crate) fn reconcile(&self, tree: &Path, mirrors: &[(String, Mirror)]) -> io::Result<u64> {
        let (mut stand_ins, mut levels, mut count) = (HashSet::new(), Vec::new(), 0);
        for (entry, mirror) in mirrors {
            for name in mirror.stand_ins() {
                stand_ins.insert(
                    tree.join(entry)
                        .join(OsStr::from_bytes(name))
                        .symlink_metadata()?
                        .ino(),
                );
            }
            levels.push(tree.join(entry).read_dir()?);
        }
        while let Some(level) = levels.last_mut() {
            let Some(entry) = level.next().transpose()? else {
                levels.pop();
                continue;
            };
            let (file, metadata) = (entry.path(), entry.metadata()?);
            let path = file.strip_prefix(tree).map_err(io::Error::other)?;
            if self.is_excluded(path) {
                continue;
            }
            if metadata.is_dir() {
                levels.push(file.read_dir()?);
            } else if stand_ins.contains(&metadata.ino()) {
                count += 1;
                if !self.has(path, &metadata) {
                    return Err(io::Error::other(format!(
                        "{} was renamed meanwhile, or its time cannot be copied exactly",
                        path.display()
                    )));
                }
            } else if metadata.is_file() {
                self.distinguish(&File::open(&file)?, path)?;
            }
        }
        Ok(count)
    }

    /// A file can change and keep its size and mtime, as through a mapping. Its copy gets the next time that the disk can store.
    fn distinguish(&self, copy: &File, path: &Path) -> io::Result<()> {
        for step in [0, 1, 1_000, 2_000_000_000].map(Duration::from_nanos) {
            copy.set_modified(copy.metadata()?.modified()? + step)?;
            let now = copy.metadata()?;
            if !self.has(path, &now) && !self.unnamed.contains(&size_and_mtime(&now)) {
                return Ok(());
            }
        }
        Err(io::Error::other(format!(
            "the time of {} cannot be set",
            path.display()
        )))
    }

    fn has(&self, path: &Path, file: &Metadata) -> bool {
        self.stored.get(path).map(|stored| (stored.size, stored.mtime)) == Some(size_and_mtime(file))
    }

    fn is_excluded(&self, path: &Path) -> bool {
        self.excluded.iter().any(|excluded| path.starts_with(excluded))
    }
}

fn bytes_of(files: &QuietFiles) -> u64 {
    files.values().map(|file| file.bytes).sum()
}

fn size_and_mtime(file: &Metadata) -> (u64, i128) {
    (
        file.len(),
        i128::from(file.mtime()) * 1_000_000_000 + i128::from(file.mtime_nsec()),
    )
}
