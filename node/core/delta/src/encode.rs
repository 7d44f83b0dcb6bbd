//! The sender's side.

use std::collections::HashMap;
use std::io::{self, Read, Write};

use xxhash_rust::xxh3::xxh3_64;

use crate::chunks::Chunks;
use crate::format::{Run, WINDOW_LOG};

/// An index of 17 MiB, for about 450,000 files or 30 GB. The rest of a larger base is not used.
pub(crate) const CHUNKS_MAX: usize = 900_000;
/// Bytes of the archive after which the delta is flushed, so that the receiver works at the same time.
const FLUSH_EVERY: usize = 8 << 20;
const LEVEL: i32 = 1;
const LITERAL_MAX: usize = 120 << 10;

/// Writes the delta that makes `archive` from `base`.
pub fn encode(base: impl Read, archive: impl Read, delta: impl Write) -> io::Result<()> {
    let mut offsets = Offsets::default();
    each_chunk(base, |hash, length| offsets.add(hash, length))?;
    let mut out = compressor(delta, LEVEL)?;
    write_runs(&offsets, archive, &mut out)?;
    out.finish()?.flush()
}

/// Writes a delta that only compresses, so `bytes` may be any part of an archive.
pub fn encode_without_base(mut bytes: impl Read, delta: impl Write) -> io::Result<()> {
    let (mut out, mut buffer) = (compressor(delta, LEVEL)?, vec![0; LITERAL_MAX]);
    while let count @ 1.. = bytes.read(&mut buffer)? {
        let (offset, length) = (None, count as u32);
        Run { offset, length }.write(&mut out)?;
        out.write_all(&buffer[..count])?;
    }
    out.finish()?.flush()
}

pub(crate) fn compressor<W: Write>(out: W, level: i32) -> io::Result<zstd::Encoder<'static, W>> {
    let mut out = zstd::Encoder::new(out, level)?;
    out.window_log(WINDOW_LOG)?;
    Ok(out)
}

pub(crate) fn write_runs(offsets: &Offsets, archive: impl Read, mut out: impl Write) -> io::Result<()> {
    let (mut chunks, mut copy, mut unflushed) = (Chunks::new(archive), Run::default(), 0);
    while let Some(chunk) = chunks.next()? {
        let run = Run {
            offset: offsets.find(chunk),
            length: chunk.len() as u32,
        };
        if run.offset.is_none() {
            end_copy(&mut copy, &mut out)?;
            run.write(&mut out)?;
            out.write_all(chunk)?;
        } else if run.offset == copy.offset.map(|start| start + u64::from(copy.length)) {
            copy.length += run.length;
        } else {
            end_copy(&mut copy, &mut out)?;
            copy = run;
        }
        unflushed += chunk.len();
        if unflushed >= FLUSH_EVERY {
            end_copy(&mut copy, &mut out)?;
            out.flush()?;
            unflushed = 0;
        }
    }
    end_copy(&mut copy, &mut out)
}

fn end_copy(copy: &mut Run, out: &mut impl Write) -> io::Result<()> {
    match std::mem::take(copy) {
        Run { length: 0, .. } => Ok(()),
        run => run.write(out),
    }
}

/// Where the base has its chunks.
#[derive(Default)]
pub(crate) struct Offsets {
    by_hash: HashMap<u64, u64>,
    end: u64,
}

impl Offsets {
    pub fn add(&mut self, hash: u64, length: u32) {
        self.by_hash.entry(hash).or_insert(self.end);
        self.end += u64::from(length);
    }

    pub fn find(&self, chunk: &[u8]) -> Option<u64> {
        self.by_hash.get(&xxh3_64(chunk)).copied()
    }
}

/// Visits the hash and length of each chunk that a delta may refer to.
pub(crate) fn each_chunk(base: impl Read, mut visit: impl FnMut(u64, u32)) -> io::Result<()> {
    let mut chunks = Chunks::new(base);
    for _ in 0..CHUNKS_MAX {
        let Some(chunk) = chunks.next()? else { break };
        visit(xxh3_64(chunk), chunk.len() as u32);
    }
    Ok(())
}
