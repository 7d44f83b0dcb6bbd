//! Hashes a range of a file and keeps the blocks that have changed. A large range is shared among threads.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::mpsc::sync_channel;
use std::thread;

use xxhash_rust::xxh3::xxh3_128_with_seed;

use crate::error::{Error, Result};
use crate::exact::extents;

/// Read at a time, so that it is still in the CPU's cache when it is hashed.
const PIECE_BYTES: u64 = 256 << 10;
/// The least work for a thread, and how far it may be ahead.
const THREAD_BYTES: u64 = 2 << 20;
static THREADS: LazyLock<u64> =
    LazyLock::new(|| thread::available_parallelism().map_or(1, |count| count.get().min(8) as u64));

#[derive(PartialEq, Eq)]
pub(super) struct Block {
    pub offset: u64,
    pub end: u64,
    pub hash: u128,
}

pub(super) struct Scan<'a> {
    pub file: &'a File,
    pub old: &'a [Block],
    pub block_bytes: u64,
    pub seed: u64,
}

#[derive(Default)]
pub(super) struct Piece {
    pub blocks: Vec<Block>,
    /// Offsets and lengths.
    pub changed: Vec<(u64, u64)>,
    /// Of the changed blocks, exactly as it was hashed.
    pub data: Vec<u8>,
}

impl Scan<'_> {
    /// The old blocks that end after `offset`.
    pub fn old_after(&self, offset: u64) -> &[Block] {
        &self.old[self.old.partition_point(|block| block.end <= offset)..]
    }

    /// Passes the pieces to `take` in order.
    pub fn run(
        &self,
        range: Range<u64>,
        mut take: impl FnMut(io::Result<Piece>) -> Result<()>,
    ) -> Result<()> {
        let (Range { start, end }, step) = (range, self.block_bytes.max(PIECE_BYTES));
        let mut pieces =
            (start / step..end.div_ceil(step)).map(move |n| (n * step).max(start)..((n + 1) * step).min(end));
        let threads = THREADS.min((end - start) / THREAD_BYTES) as usize;
        if threads < 2 {
            let mut buffer = vec![0; step.min(end - start) as usize];
            return pieces.try_for_each(|piece| take(self.piece(piece, &mut buffer)));
        }
        thread::scope(|scope| {
            let mut results = Vec::new();
            for first in 0..threads {
                let (sender, receiver) = sync_channel((THREAD_BYTES / step) as usize);
                let mut own = pieces.clone().skip(first).step_by(threads);
                let work = move || {
                    let mut buffer = vec![0; step as usize];
                    own.all(|piece| sender.send(self.piece(piece, &mut buffer)).is_ok())
                };
                thread::Builder::new()
                    .spawn_scoped(scope, work)
                    .map_err(Error::Stream)?;
                results.push(receiver);
            }
            let mut turns = pieces.zip(results.iter().cycle());
            turns.try_for_each(|(_, result)| take(result.recv().unwrap_or_else(|e| Err(io::Error::other(e)))))
        })
    }

    fn piece(&self, range: Range<u64>, buffer: &mut [u8]) -> io::Result<Piece> {
        let buffer = &mut buffer[..(range.end - range.start) as usize];
        extents::read_at(self.file, buffer, range.start)?;
        let (mut piece, mut offset) = (Piece::default(), range.start);
        let mut old = self.old_after(offset);
        while offset < range.end {
            let end = (offset - offset % self.block_bytes + self.block_bytes).min(range.end);
            let data = &buffer[(offset - range.start) as usize..(end - range.start) as usize];
            let hash = xxh3_128_with_seed(data, self.seed);
            let block = Block { offset, end, hash };
            while old.first().is_some_and(|block| block.end <= offset) {
                old = &old[1..];
            }
            if old.first() != Some(&block) {
                piece.changed.push((offset, end - offset));
                piece.data.extend_from_slice(data);
            }
            piece.blocks.push(block);
            offset = end;
        }
        Ok(piece)
    }
}
