//! Copies of clients' directories that are kept between builds, so that the next one sends only what changed.
//!
//! ```text
//! DIR/<number>/index      what the copy holds; absent while it changes
//!              files/     the copy
//!              incoming/  files on their way
//! ```
//! A copy belongs to one client's directory, by the key that its session names. While a build reads a copy, only a build whose
//! directory is exactly the same reads it too; another one gets a copy of its own. A copy without an index, or from before the
//! host last started, is removed: nothing is synced to disk here.

use super::difference::{Difference, difference, is_same};
use super::tree::Tree;
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use shoal_api_buildkit::files::Stat;
use shoal_node_os::file;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

const COPIES_MAX: usize = 64;
const BYTES_MAX: u64 = 10 << 30;
const UNUSED_MAX: Duration = Duration::from_secs(48 * 3600);
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

pub(crate) struct Contexts {
    dir: PathBuf,
    boot: String,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    next: u64,
    copies: Vec<Stored>,
}

struct Stored {
    number: u64,
    /// Empty: not kept.
    key: String,
    state: State,
    bytes: u64,
    used: SystemTime,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Changing,
    /// By how many builds it is read.
    Whole(usize),
}

#[derive(Clone, PartialEq, Message)]
struct Index {
    #[prost(string, tag = "1")]
    boot: String,
    #[prost(string, tag = "2")]
    key: String,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<Stat>,
}

/// One that is kept, for `buildx du`.
pub(crate) struct Kept {
    pub id: String,
    pub bytes: u64,
    pub used: SystemTime,
    pub in_use: bool,
}

/// A whole copy in use.
pub(crate) struct Lease {
    contexts: Arc<Contexts>,
    number: u64,
}

/// A copy that is being made like a new listing. Dropped before its end, it is removed.
pub(crate) struct Change {
    contexts: Arc<Contexts>,
    number: u64,
    key: String,
    tree: Tree,
    new: Vec<Stat>,
    pub difference: Difference,
    whole: bool,
}

impl Contexts {
    /// Blocks.
    pub fn open(dir: &Path) -> io::Result<Arc<Contexts>> {
        fs::create_dir_all(dir)?;
        let boot = fs::read_to_string(BOOT_ID).unwrap_or_default();
        let mut table = Table::default();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let number = entry.file_name().to_str().and_then(|name| name.parse().ok());
            let index = read_index(&entry.path()).filter(|index| !boot.is_empty() && index.boot == boot);
            let (Some(number), Some(index)) = (number, index) else {
                fs::remove_dir_all(entry.path())?;
                continue;
            };
            table.next = table.next.max(number + 1);
            table.copies.push(Stored {
                number,
                key: index.key,
                state: State::Whole(0),
                bytes: size(&index.entries),
                used: entry.metadata()?.modified()?,
            });
        }
        Ok(Arc::new(Contexts {
            dir: dir.to_owned(),
            boot,
            table: Mutex::new(table),
        }))
    }

    /// A copy to be made like `new`. Without a key it is not kept. Blocks.
    pub fn change(self: &Arc<Self>, key: &str, new: Vec<Stat>) -> io::Result<Change> {
        let (number, old) = match self.shared(key, &new) {
            Some((number, old)) => (number, old),
            None => self.take(key),
        };
        let dir = self.path(number);
        let started = || {
            let difference = difference(&old, &new);
            let shared = matches!(self.state(number), Some(State::Whole(_)));
            if !shared && (!difference.is_empty() || old.is_empty()) {
                let _ = fs::remove_file(dir.join("index"));
            }
            for name in ["files", "incoming"] {
                fs::create_dir_all(dir.join(name))?;
            }
            let mut tree = Tree::open(&dir.join("files"), &dir.join("incoming"))?;
            tree.prepare(&old, &new, &difference)?;
            Ok((tree, difference))
        };
        match started() {
            Ok((tree, difference)) => Ok(Change {
                contexts: self.clone(),
                number,
                key: key.to_owned(),
                tree,
                new,
                difference,
                whole: false,
            }),
            Err(error) => {
                self.abandon(number);
                Err(error)
            }
        }
    }

    /// A change that came to nothing. Others may read the copy as it is.
    fn abandon(&self, number: u64) {
        match self.state(number) {
            Some(State::Whole(_)) => drop(self.release(number)),
            _ => self.discard(number),
        }
    }

    /// A copy that others read and that is exactly like `new`.
    fn shared(&self, key: &str, new: &[Stat]) -> Option<(u64, Vec<Stat>)> {
        if key.is_empty() {
            return None;
        }
        let numbers: Vec<u64> = {
            let table = self.table.lock();
            let read = |copy: &&Stored| copy.key == key && matches!(copy.state, State::Whole(1..));
            table.copies.iter().filter(read).map(|copy| copy.number).collect()
        };
        for number in numbers {
            let old = read_index(&self.path(number)).map(|index| index.entries)?;
            let same = |(a, b): (&Stat, &Stat)| a.path == b.path && is_same(a, b);
            if old.len() != new.len() || !old.iter().zip(new).all(same) {
                continue;
            }
            let mut table = self.table.lock();
            let copy = table.copies.iter_mut().find(|copy| copy.number == number);
            if let Some(Stored {
                state: State::Whole(users @ 1..),
                ..
            }) = copy
            {
                *users += 1;
                return Some((number, old));
            }
        }
        None
    }

    /// The idle copy that was used last, or a new one.
    fn take(&self, key: &str) -> (u64, Vec<Stat>) {
        let mut table = self.table.lock();
        let idle = |copy: &&mut Stored| !key.is_empty() && copy.key == key && copy.state == State::Whole(0);
        if let Some(copy) = table.copies.iter_mut().filter(idle).max_by_key(|copy| copy.used) {
            copy.state = State::Changing;
            let number = copy.number;
            drop(table);
            if let Some(index) = read_index(&self.path(number)) {
                return (number, index.entries);
            }
            self.discard(number);
            table = self.table.lock();
        }
        let number = table.next;
        table.next += 1;
        table.copies.push(Stored {
            number,
            key: key.to_owned(),
            state: State::Changing,
            bytes: 0,
            used: SystemTime::now(),
        });
        (number, Vec::new())
    }

    fn state(&self, number: u64) -> Option<State> {
        let table = self.table.lock();
        table
            .copies
            .iter()
            .find(|copy| copy.number == number)
            .map(|copy| copy.state)
    }

    fn path(&self, number: u64) -> PathBuf {
        self.dir.join(number.to_string())
    }

    fn discard(&self, number: u64) {
        self.table.lock().copies.retain(|copy| copy.number != number);
        let path = self.path(number);
        if let Err(error) = fs::remove_dir_all(&path)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(path = %path.display(), %error, "could not remove the copy of a build context");
        }
    }

    pub fn kept(&self) -> Vec<Kept> {
        let table = self.table.lock();
        let copies = table.copies.iter().filter(|copy| !copy.key.is_empty());
        copies
            .map(|copy| Kept {
                id: format!("context-{}", copy.number),
                bytes: copy.bytes,
                used: copy.used,
                in_use: copy.state != State::Whole(0),
            })
            .collect()
    }

    /// Removes the copies that nobody reads and `may_go` names. Blocks.
    pub fn prune(&self, may_go: impl Fn(&Kept) -> bool) -> Vec<Kept> {
        let gone: Vec<Kept> = self
            .kept()
            .into_iter()
            .filter(|kept| !kept.in_use && may_go(kept))
            .collect();
        for kept in &gone {
            let number = kept.id.trim_start_matches("context-").parse();
            if let Ok(number) = number
                && self.claim(number)
            {
                self.discard(number);
            }
        }
        gone
    }

    fn claim(&self, number: u64) -> bool {
        let mut table = self.table.lock();
        let idle = |copy: &&mut Stored| copy.number == number && copy.state == State::Whole(0);
        let found = table.copies.iter_mut().find(idle);
        found.map(|copy| copy.state = State::Changing).is_some()
    }

    /// Keeps the number and size of the copies within bounds: the longest unused go first.
    fn trim(&self) {
        let mut kept = self.kept();
        kept.sort_by_key(|copy| copy.used);
        let (mut count, mut bytes) = (kept.len(), kept.iter().map(|copy| copy.bytes).sum::<u64>());
        let mut gone = Vec::new();
        for copy in kept.iter().filter(|copy| !copy.in_use) {
            let old = copy.used.elapsed().is_ok_and(|unused| unused > UNUSED_MAX);
            if old || count > COPIES_MAX || bytes > BYTES_MAX {
                gone.push(copy.id.clone());
                count -= 1;
                bytes -= copy.bytes;
            }
        }
        if !gone.is_empty() {
            self.prune(|copy| gone.contains(&copy.id));
        }
    }
}

impl Change {
    /// Writes the files that are asked for, as their pieces come; see [`Tree::write`]. Blocks.
    pub fn complete(mut self, next: impl FnMut() -> Option<(usize, Bytes)>) -> io::Result<Lease> {
        if !self.difference.is_empty() || self.is_new() {
            self.tree.write(&self.new, &self.difference, next)?;
            self.tree.finish(&self.new, &self.difference)?;
            let index = Index {
                boot: self.contexts.boot.clone(),
                key: self.key.clone(),
                entries: std::mem::take(&mut self.new),
            };
            let dir = self.contexts.path(self.number);
            if !self.key.is_empty() {
                file::replace_unsynced(&dir.join("index"), &index.encode_to_vec(), 0o644)?;
            }
            self.new = index.entries;
        }
        let mut table = self.contexts.table.lock();
        if let Some(copy) = table.copies.iter_mut().find(|copy| copy.number == self.number) {
            copy.bytes = size(&self.new);
            copy.used = SystemTime::now();
            if copy.state == State::Changing {
                copy.state = State::Whole(1);
            }
        }
        drop(table);
        self.whole = true;
        Ok(Lease {
            contexts: self.contexts.clone(),
            number: self.number,
        })
    }

    fn is_new(&self) -> bool {
        !self.contexts.path(self.number).join("index").exists()
    }
}

impl Drop for Change {
    fn drop(&mut self) {
        if !self.whole {
            self.contexts.abandon(self.number);
        }
    }
}

impl Contexts {
    /// Whether the copy is to go now.
    fn release(&self, number: u64) -> bool {
        let mut table = self.table.lock();
        let Some(copy) = table.copies.iter_mut().find(|copy| copy.number == number) else {
            return false;
        };
        copy.used = SystemTime::now();
        if let State::Whole(users) = &mut copy.state {
            *users = users.saturating_sub(1);
        }
        copy.key.is_empty() && copy.state == State::Whole(0)
    }
}

impl Lease {
    pub fn root(&self) -> PathBuf {
        self.contexts.path(self.number).join("files")
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let unkept = self.contexts.release(self.number);
        let (contexts, number) = (self.contexts.clone(), self.number);
        let tidy = move || match unkept {
            true => contexts.discard(number),
            false => contexts.trim(),
        };
        // Many files may go: not on a thread that others wait for.
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(tidy)),
            Err(_) => tidy(),
        }
    }
}

fn read_index(dir: &Path) -> Option<Index> {
    Index::decode(&fs::read(dir.join("index")).ok()?[..]).ok()
}

fn size(entries: &[Stat]) -> u64 {
    let sizes = entries
        .iter()
        .filter(|entry| entry.link.is_empty())
        .map(|entry| entry.size.max(0));
    sizes.map(|size| size as u64).sum()
}

#[cfg(test)]
mod tests {
    use super::super::listing::tests::stat;
    use super::*;

    fn file(path: &str, modified: i64) -> Stat {
        Stat {
            modified,
            size: 1,
            ..stat(path, 0o644, "")
        }
    }

    /// Each file holds its time as text.
    fn synced(contexts: &Arc<Contexts>, key: &str, new: &[Stat]) -> (Lease, usize) {
        let change = contexts.change(key, new.to_vec()).expect("change");
        let fetched = change.difference.fetch.clone();
        let pieces = fetched.iter().flat_map(|at| {
            let text = new[*at].modified.to_string();
            [(*at, Bytes::from(text)), (*at, Bytes::new())]
        });
        let mut pieces: std::collections::VecDeque<_> = pieces.collect();
        let lease = change.complete(|| pieces.pop_front()).expect("complete");
        (lease, fetched.len())
    }

    fn text(lease: &Lease, path: &str) -> String {
        fs::read_to_string(lease.root().join(path)).unwrap_or_else(|_| "none".into())
    }

    #[test]
    fn the_next_build_gets_what_changed() {
        let dir = tempfile::tempdir().expect("directory");
        let contexts = Contexts::open(dir.path()).expect("open");
        let first = [
            stat("d", 1 << 31 | 0o700, ""),
            file("d/a", 1),
            file("d/b", 1),
            stat("l", 1 << 27 | 0o777, "/etc"),
        ];
        let (lease, fetched) = synced(&contexts, "k", &first);
        assert_eq!((fetched, text(&lease, "d/a")), (2, "1".into()));
        drop(lease);
        // Also after the daemon was killed.
        let contexts = Contexts::open(dir.path()).expect("open again");
        let second = [stat("d", 1 << 31 | 0o700, ""), file("d/a", 2), file("d/b", 1)];
        let (lease, fetched) = synced(&contexts, "k", &second);
        assert_eq!(
            (fetched, text(&lease, "d/a"), text(&lease, "d/b")),
            (1, "2".into(), "1".into())
        );
        assert!(!lease.root().join("l").is_symlink());
    }

    #[test]
    fn a_copy_that_is_read_does_not_change() {
        let dir = tempfile::tempdir().expect("directory");
        let contexts = Contexts::open(dir.path()).expect("open");
        let (one, _) = synced(&contexts, "k", &[file("a", 1)]);
        let (same, fetched) = synced(&contexts, "k", &[file("a", 1)]);
        assert_eq!((fetched, same.root()), (0, one.root()));
        let (other, _) = synced(&contexts, "k", &[file("a", 2)]);
        assert_eq!((text(&one, "a"), text(&other, "a")), ("1".into(), "2".into()));
        drop((one, same, other));
        assert_eq!(contexts.prune(|_| true).len(), 2);
        assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 0);
    }

    #[test]
    fn a_broken_transfer_leaves_nothing() {
        let dir = tempfile::tempdir().expect("directory");
        let contexts = Contexts::open(dir.path()).expect("open");
        let change = contexts.change("k", vec![file("a", 1)]).expect("change");
        assert!(change.complete(|| None).is_err());
        assert_eq!(fs::read_dir(dir.path()).expect("read").count(), 0);
        let stray = contexts.change("k", vec![file("a", 1)]).expect("change");
        assert!(
            stray.complete(|| Some((7, Bytes::new()))).is_err(),
            "not asked for"
        );
    }
}
