//! The sender's side.

use std::collections::HashMap;
use std::io::{self, Read, Write};

use xxhash_rust::xxh3::xxh3_64;

use crate::chunks::Chunks;
use crate::format::{Run, WINDOW_LOG};

/// An index of 17 MiB, for about 450,000 files or 30 GB. The rest of a larger base is not used.
const CHUNKS_MAX: usize = 900_000;
/// Bytes of the archive after which the delta is flushed, so that the receiver works at the same time.
const FLUSH_EVERY: usize = 8 << 20;
const LEVEL: i32 = 1;

/// Writes the delta that makes `archive` from `base`.
pub fn encode(base: impl Read, archive: impl Read, delta: impl Write) -> io::Result<()> {
    let offsets = index(base)?;
    let mut out = zstd::Encoder::new(delta, LEVEL)?;
    out.window_log(WINDOW_LOG)?;
    let (mut chunks, mut copy, mut unflushed) = (Chunks::new(archive), Run::default(), 0);
    while let Some(chunk) = chunks.next()? {
        let run = Run {
            offset: offsets.get(&xxh3_64(chunk)).copied(),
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
    end_copy(&mut copy, &mut out)?;
    out.finish()?.flush()
}

fn end_copy(copy: &mut Run, out: &mut impl Write) -> io::Result<()> {
    match std::mem::take(copy) {
        Run { length: 0, .. } => Ok(()),
        run => run.write(out),
    }
}

/// The offsets of the base's chunks, by hash.
fn index(base: impl Read) -> io::Result<HashMap<u64, u64>> {
    let (mut chunks, mut offsets, mut offset) = (Chunks::new(base), HashMap::new(), 0);
    while offsets.len() < CHUNKS_MAX
        && let Some(chunk) = chunks.next()?
    {
        offsets.entry(xxh3_64(chunk)).or_insert(offset);
        offset += chunk.len() as u64;
    }
    Ok(offsets)
}
