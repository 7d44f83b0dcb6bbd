//! A delta from a client, which lacks the base and does not know the archive's size in advance.
//!
//! ```text
//! node:    base ─▶ list_chunks ─▶ list
//! client:  list + archive ─▶ encode_upload ─▶ delta
//! node:    delta + base ─▶ Upload ─▶ archive
//! ```
//! The list is a zstd frame with each chunk's 64-bit hash and 32-bit length, little-endian; without a base it is empty.
//! The delta's runs end with one of length 0 and the archive's SHA-256.

use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};

use sha2::{Digest, Sha256};

use crate::chunks::Chunks;
use crate::decode::{Runs, invalid};
use crate::encode::{CHUNKS_MAX, Offsets, compressor, each_chunk, write_runs};
use crate::format::{Run, WINDOW_LOG};

const LISTED_BYTES: usize = 12;
/// No list is longer.
pub const LIST_BYTES_MAX: usize = (LISTED_BYTES + 1) * CHUNKS_MAX;
/// A client's link is slower than the one between nodes.
const LEVEL: i32 = 3;

pub fn list_chunks(base: impl Read) -> io::Result<Vec<u8>> {
    let mut list = Vec::new();
    each_chunk(base, |hash, length| {
        list.extend(hash.to_le_bytes());
        list.extend(length.to_le_bytes());
    })?;
    let mut out = compressor(Vec::new(), LEVEL)?;
    out.write_all(&list)?;
    out.finish()
}

/// Writes no end if `archive` fails, so that the node never takes a part for the whole.
pub fn encode_upload(list: &[u8], archive: impl Read, delta: impl Write) -> io::Result<()> {
    let mut archive = Hashed(archive, Sha256::new());
    let mut out = compressor(delta, LEVEL)?;
    write_runs(&offsets(list)?, &mut archive, &mut out)?;
    Run::default().write(&mut out)?;
    out.write_all(&archive.1.finalize())?;
    out.finish()?.flush()
}

/// Counts the bytes of `archive` that the base lacks, before compression.
pub fn count_new_bytes(list: &[u8], archive: impl Read) -> io::Result<u64> {
    let (offsets, mut chunks, mut count) = (offsets(list)?, Chunks::new(archive), 0);
    while let Some(chunk) = chunks.next()? {
        if offsets.find(chunk).is_none() {
            count += chunk.len() as u64;
        }
    }
    Ok(count)
}

fn offsets(list: &[u8]) -> io::Result<Offsets> {
    let (mut offsets, mut listed) = (Offsets::default(), Vec::new());
    if !list.is_empty() {
        let mut list = zstd::Decoder::new(list)?;
        list.window_log_max(WINDOW_LOG)?;
        (list.take((LISTED_BYTES * CHUNKS_MAX) as u64)).read_to_end(&mut listed)?;
    }
    for &[hash @ .., a, b, c, d] in listed.as_chunks::<LISTED_BYTES>().0 {
        offsets.add(u64::from_le_bytes(hash), u32::from_le_bytes([a, b, c, d]));
    }
    Ok(offsets)
}

struct Hashed<R>(R, Sha256);

impl<R: Read> Read for Hashed<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.update(&buffer[..count]);
        Ok(count)
    }
}

/// Reads an uploaded archive. It ends without an error only if that is what the client has sent.
pub struct Upload<B, D> {
    runs: Runs<Base<B>, D>,
    hash: Sha256,
    /// Bytes that the archive may still have.
    room: u64,
    digest: Option<[u8; 32]>,
}

impl<B: Read + Seek, D: Read> Upload<B, D> {
    pub fn new(base: Option<B>, delta: D, size_max: u64) -> io::Result<Self> {
        Ok(Upload {
            runs: Runs::new(Base(base), delta)?,
            hash: Sha256::new(),
            room: size_max,
            digest: None,
        })
    }

    /// The archive's SHA-256, once it was read to its end.
    pub fn digest(&self) -> Option<[u8; 32]> {
        self.digest
    }

    fn next_run(&mut self) -> io::Result<()> {
        let length = u64::from(self.runs.next()?);
        self.room = (self.room.checked_sub(length)).ok_or_else(|| invalid("the upload is too large"))?;
        if length > 0 {
            return Ok(());
        }
        let mut sent = [0; 32];
        self.runs.delta.read_exact(&mut sent)?;
        if self.hash.finalize_reset()[..] != sent {
            return Err(invalid(
                "the upload differs from its digest; its base may have changed",
            ));
        }
        self.digest = Some(sent);
        Ok(())
    }
}

impl<B: Read + Seek, D: Read> Read for Upload<B, D> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.runs.is_between() && self.digest.is_none() {
            self.next_run()?;
        }
        let count = self.runs.read(buffer)?;
        self.hash.update(&buffer[..count]);
        Ok(count)
    }
}

/// Only a delta that refers to it needs one.
struct Base<B>(Option<B>);

impl<B> Base<B> {
    fn get(&mut self) -> io::Result<&mut B> {
        let gone = || io::Error::new(ErrorKind::NotFound, "the upload's base is gone");
        self.0.as_mut().ok_or_else(gone)
    }
}

impl<B: Read> Read for Base<B> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.get()?.read(buffer)
    }
}

impl<B: Seek> Seek for Base<B> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.get()?.seek(to)
    }
}
