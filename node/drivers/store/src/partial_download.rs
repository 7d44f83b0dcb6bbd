//! A blob that is read while it arrives: by the thread that unpacks it, and by tasks that relay it to other nodes.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::block::{Block, open_direct};

mod reader;

pub(crate) use reader::read_block;
pub use reader::{PartialReader, Relay};

/// Bytes that a reader waits for, unless the blob ends before: waking it for each piece takes longer than using that.
const STEP: u64 = 256 << 10;
/// Blocks kept in memory while a blob that goes past the page cache is read.
const KEPT: usize = 4;
/// How long the writer waits for the unpacker before it drops a block that the unpacker has not read.
const PATIENCE: Duration = Duration::from_secs(2);
/// The same for all relays, in sum: they must not slow the download down.
const RELAY_PATIENCE: Duration = Duration::from_secs(1);

/// Shared by the writer, the readers and whoever waits for either.
#[derive(Debug, Clone)]
pub struct PartialDownload(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// Bytes that it will have.
    size: u64,
    state: Mutex<State>,
    grown: Condvar,
    /// The same for those who do not block.
    moved: Notify,
    /// A reader went on.
    used: Condvar,
    begun: Notify,
}

#[derive(Debug)]
struct State {
    file: Option<Arc<File>>,
    /// It goes past the page cache, in blocks.
    direct: bool,
    /// Bytes that can be read.
    len: u64,
    /// Bytes that have come, not all of which can be read.
    received: u64,
    /// The last blocks that were written. A reader that is further behind reads the file.
    kept: VecDeque<Arc<Block>>,
    readers: Vec<Position>,
    last_reader: u64,
    relay_patience: Duration,
    /// How many bytes somebody waits for.
    wanted: Option<u64>,
    /// It began anew: what was read before may be wrong.
    restarted: bool,
    /// Whether all of it came and was right.
    end: Option<bool>,
}

/// How far a reader is.
#[derive(Debug)]
struct Position {
    reader: u64,
    at: u64,
    role: Role,
    /// The writer does not wait for it until it has caught up.
    behind: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Unpacker,
    Relay,
}

/// Where a reader finds what comes next.
enum Found {
    Block(Arc<Block>),
    /// In the file, of which so much can be read.
    File(Arc<File>, u64),
    End,
}

impl PartialDownload {
    pub fn new(size: u64) -> PartialDownload {
        PartialDownload(Arc::new(Inner {
            size,
            state: Mutex::new(State {
                file: None,
                direct: false,
                len: 0,
                received: 0,
                kept: VecDeque::new(),
                readers: Vec::new(),
                last_reader: 0,
                relay_patience: RELAY_PATIENCE,
                wanted: None,
                restarted: false,
                end: None,
            }),
            grown: Condvar::new(),
            moved: Notify::new(),
            used: Condvar::new(),
            begun: Notify::new(),
        }))
    }

    pub fn size(&self) -> u64 {
        self.0.size
    }

    /// Whether both are the same download.
    pub fn is(&self, other: &PartialDownload) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// It is being written to this file; anew, if it was to another before. With `direct` the writer calls
    /// [`PartialDownload::push`] for each block that went past the page cache, else [`PartialDownload::grow`].
    pub fn begin(&self, path: &Path, direct: bool) -> io::Result<()> {
        let file = match direct {
            true => open_direct(path)?,
            false => File::open(path)?,
        };
        let mut state = self.0.state.lock();
        state.restarted |= state.file.is_some();
        state.kept.clear();
        (state.len, state.received, state.direct) = (0, 0, direct);
        state.file = Some(Arc::new(file));
        drop(state);
        self.wake();
        self.0.begun.notify_one();
        Ok(())
    }

    pub fn grow(&self, len: u64) {
        let mut state = self.0.state.lock();
        state.received = len;
        self.reached(state, len);
    }

    /// Bytes that have come, of which the last cannot be read yet.
    pub fn set_received(&self, bytes: u64) {
        self.0.state.lock().received = bytes;
    }

    /// Bytes that have come.
    pub fn received(&self) -> u64 {
        self.0.state.lock().received
    }

    /// The next block is in the file. Blocks while a reader needs one that would have to go.
    pub fn push(&self, block: &Arc<Block>) {
        let mut state = self.0.state.lock();
        if state.readers.is_empty() {
            state.kept.clear();
        } else {
            while state.kept.len() >= KEPT {
                self.make_room(&mut state);
            }
            state.kept.push_back(block.clone());
        }
        self.reached(state, block.end());
    }

    /// Drops the oldest block, or waits for a reader that needs it.
    fn make_room(&self, state: &mut MutexGuard<State>) {
        let Some(end) = state.kept.front().map(|block| block.end()) else {
            return;
        };
        let needs = |position: &&Position| !position.behind && position.at < end;
        let roles = state.readers.iter().filter(needs).map(|position| position.role);
        let slowest = roles.min_by_key(|role| *role != Role::Unpacker);
        let patience = match slowest {
            Some(Role::Unpacker) => PATIENCE,
            Some(Role::Relay) => state.relay_patience,
            None => Duration::ZERO,
        };
        if !patience.is_zero() && !state.restarted {
            let begun = Instant::now();
            let late = self.0.used.wait_for(state, patience).timed_out();
            if slowest == Some(Role::Relay) {
                state.relay_patience = patience.saturating_sub(begun.elapsed());
            }
            if !late {
                return;
            }
        }
        for position in state.readers.iter_mut().filter(|position| position.at < end) {
            position.behind = true;
        }
        state.kept.pop_front();
    }

    fn reached(&self, mut state: MutexGuard<State>, len: u64) {
        state.len = len;
        if state.wanted.is_some_and(|wanted| len >= wanted) {
            state.wanted = None;
            drop(state);
            self.wake();
        }
    }

    fn wake(&self) {
        self.0.grown.notify_all();
        self.0.moved.notify_waiters();
    }

    pub fn restart(&self) {
        {
            let mut state = self.0.state.lock();
            state.restarted = true;
            state.kept.clear();
        }
        self.wake();
    }

    /// Nothing more comes. Only the first word counts.
    pub fn end(&self, whole: bool) {
        self.0.state.lock().end.get_or_insert(whole);
        self.wake();
        self.0.begun.notify_one();
    }

    pub fn has_ended(&self) -> bool {
        self.0.state.lock().end.is_some()
    }

    /// Whether what was read of it may be wrong.
    pub fn has_restarted(&self) -> bool {
        self.0.state.lock().restarted
    }

    /// Waits until it can be read; `None` if it ended before: it was here already, or did not come. Only one may wait.
    pub async fn begun(&self) -> Option<PartialReader> {
        loop {
            if let Some(reader) = self.reader() {
                return Some(reader);
            }
            if self.has_ended() {
                return None;
            }
            self.0.begun.notified().await;
        }
    }

    /// From its beginning, if it has begun.
    pub fn reader(&self) -> Option<PartialReader> {
        let begun = self.0.state.lock().file.is_some();
        begun.then(|| PartialReader::new(self.clone()))
    }

    /// For another node, from an offset on; `None` if it has not begun, or may be wrong.
    pub fn relay(&self, from: u64) -> Option<Relay> {
        let state = self.0.state.lock();
        let can = state.file.is_some() && !state.restarted && state.end != Some(false);
        drop(state);
        can.then(|| Relay::new(self.clone(), from))
    }

    fn enter(&self, at: u64, role: Role) -> u64 {
        let mut state = self.0.state.lock();
        state.last_reader += 1;
        let reader = state.last_reader;
        let behind = state.kept.front().is_none_or(|first| at < first.offset()) && at < state.len;
        state.readers.push(Position {
            reader,
            at,
            role,
            behind,
        });
        reader
    }

    fn leave(&self, reader: u64) {
        self.0
            .state
            .lock()
            .readers
            .retain(|position| position.reader != reader);
        self.0.used.notify_all();
    }

    /// What is there at `at`; `None` if it has to be waited for.
    fn look(&self, state: &mut State, reader: u64, at: u64) -> io::Result<Option<Found>> {
        if state.restarted || state.end == Some(false) {
            return Err(io::Error::other("the layer download is incomplete"));
        }
        let enough = match state.direct {
            true => at.saturating_add(1),
            false => at.saturating_add(STEP).min(self.0.size).max(at),
        };
        let whole = state.len >= self.0.size || state.end.is_some();
        if whole && at >= state.len {
            return Ok(Some(Found::End));
        }
        if state.len < enough && !whole {
            state.wanted = Some(state.wanted.map_or(enough, |other| other.min(enough)));
            return Ok(None);
        }
        let kept = state.kept.iter().find(|block| block.from(at).is_some()).cloned();
        let (found, next) = match (kept, &state.file) {
            (Some(block), _) => (Found::Block(block.clone()), block.end()),
            (None, Some(file)) => (Found::File(file.clone(), state.len), at),
            (None, None) => return Ok(None),
        };
        if let Some(position) = state
            .readers
            .iter_mut()
            .find(|position| position.reader == reader)
        {
            position.at = next;
            position.behind = matches!(found, Found::File(..));
        }
        self.0.used.notify_all();
        Ok(Some(found))
    }
}

/// Ends a download when dropped, so that no reader waits for ever.
#[derive(Debug)]
pub struct EndOnDrop(pub PartialDownload);

impl Drop for EndOnDrop {
    fn drop(&mut self) {
        self.0.end(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};

    use crate::block::{BLOCK, DirectWriter};

    fn file() -> (tempfile::TempDir, std::path::PathBuf) {
        let folder = tempfile::tempdir().expect("dir");
        let path = folder.path().join("blob");
        (folder, path)
    }

    #[tokio::test]
    async fn reads_what_comes_and_stops_where_it_ends() {
        let (_folder, path) = file();
        let mut writer = File::create(&path).expect("file");
        let partial = PartialDownload::new(10);
        partial.begin(&path, false).expect("begin");
        let mut reader = partial.begun().await.expect("begun");
        let reading = std::thread::spawn(move || {
            let mut all = Vec::new();
            reader.read_to_end(&mut all).map(|_| all)
        });
        for (at, piece) in [b"hello", b"there"].iter().enumerate() {
            writer.write_all(*piece).expect("write");
            partial.grow(5 * (at as u64 + 1));
        }
        // All is there: no word about the end is needed.
        assert_eq!(reading.join().expect("thread").expect("read"), b"hellothere");
        assert!(!partial.has_ended());
    }

    #[tokio::test]
    async fn nobody_waits_for_ever() {
        let (_folder, path) = file();
        File::create(&path).expect("file");
        for spoil in [true, false] {
            let partial = PartialDownload::new(10);
            partial.begin(&path, false).expect("begin");
            let mut reader = partial.begun().await.expect("begun");
            let mut passing = partial.relay(0).expect("passing");
            let reading = std::thread::spawn(move || reader.read(&mut [0; 4]));
            let passed = tokio::spawn(async move { passing.next(4).await });
            match spoil {
                true => partial.restart(),
                false => drop(EndOnDrop(partial.clone())),
            }
            assert!(reading.join().expect("thread").is_err());
            assert!(passed.await.expect("task").is_err());
            assert_eq!(partial.has_restarted(), spoil);
            assert!(partial.relay(0).is_none());
        }
        let never = PartialDownload::new(1);
        never.end(true);
        assert!(never.begun().await.is_none());
        assert!(never.relay(0).is_none());
    }

    /// Blocks pushed as fast as they are taken, to who unpacks, who passes on from the beginning and from the middle, and
    /// who comes only when half of it is there; one more never reads at all.
    #[tokio::test(flavor = "multi_thread")]
    async fn blocks_reach_all_readers_and_one_that_sleeps_holds_nobody_up_for_long() {
        let (_folder, path) = file();
        let all: Vec<u8> = (0..BLOCK * 12 + 777).map(|n| (n / 5) as u8).collect();
        let file = File::create(&path).expect("file");
        let partial = PartialDownload::new(all.len() as u64);
        partial.begin(&path, true).expect("begin");
        let relay = |from: usize| {
            let mut passing = partial.relay(from as u64).expect("passing");
            let rest = all[from..].to_vec();
            tokio::spawn(async move {
                let mut got = Vec::new();
                loop {
                    match passing.next(100_000).await.expect("piece") {
                        piece if piece.is_empty() => break,
                        piece => got.extend_from_slice(&piece),
                    }
                }
                assert!(got == rest, "from {from}: {} bytes", got.len());
            })
        };
        let mut passed = vec![relay(0), relay(BLOCK * 2 + 5)];
        let sleeping = partial.relay(0).expect("passing");
        let mut reader = partial.begun().await.expect("begun");
        let unpacking = std::thread::spawn(move || {
            let mut got = Vec::new();
            reader.read_to_end(&mut got).map(|_| got)
        });
        let (mut past, mut pool) = (DirectWriter::new(&file), Vec::<Arc<Block>>::new());
        let begun = Instant::now();
        for (at, bytes) in all.chunks(BLOCK).enumerate() {
            if at == 6 {
                passed.push(relay(7));
            }
            let mut block = Block::new().expect("memory");
            block.begin((at * BLOCK) as u64);
            assert_eq!(block.take(bytes), bytes.len());
            past.write(&file, &block).expect("write");
            let block = Arc::new(block);
            partial.push(&block);
            pool.push(block);
            // Only the last ones are kept, and what a reader is at.
            let kept = pool.iter().filter(|block| Arc::strong_count(block) > 1).count();
            assert!(kept <= KEPT + 5, "{kept} blocks are kept");
        }
        let took = begun.elapsed();
        assert!(took < RELAY_PATIENCE + PATIENCE / 2, "{took:?}");
        assert!(unpacking.join().expect("thread").expect("read") == all);
        for passed in passed {
            passed.await.expect("passed on");
        }
        drop(sleeping);
    }
}
