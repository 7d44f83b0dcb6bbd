//! A list of a copy's paths and block hashes, from which a sender that has never seen the copy builds its [`Mirror`].
//!
//! ```text
//! manifest  MAGIC, version, block size, seed, count of paths, the paths, checksum
//! path      length, name, and 0; or for a regular file 1, hash of its attributes, count of blocks, the blocks
//! block     offset, end, hash
//! ```
//!
//! Numbers have 64 bits and hashes 128, in little-endian order.

use std::collections::BTreeMap;
use std::io::{self, BufReader, BufWriter, ErrorKind, Read, Write};
use std::os::fd::BorrowedFd;

use super::{BLOCK_MAX, BLOCK_MIN, Block, MEMORY_MAX, Mirror, SentFile};
use crate::error::{Error, Result};
use crate::exact::{checksum, data_bytes};

const MAGIC: [u8; 16] = *b"shoal manifest 1";
/// More than the longest path of the deepest tree.
const PATH_BYTES_MAX: u64 = 256 << 10;
/// More than the checksum takes.
const TRAILER_BYTES_MAX: u64 = 1024;

/// Reads a whole copy, which nothing may write to. `bytes` is about the size of its original, and `version` becomes the base
/// of the sender's next pass.
pub fn manifest(top: BorrowedFd<'_>, bytes: u64, version: u64, out: impl Write) -> Result<()> {
    let mut mirror = Mirror::new(bytes.max(data_bytes(top))).send(top, None, io::sink())?;
    mirror.version = version;
    encode(&mirror, out).map_err(Error::Stream)
}

impl Mirror {
    /// The copy that a [`manifest`] describes. The next pass reads every file, and cannot detect renames.
    pub fn from_manifest(source: impl Read) -> Result<Self> {
        decode(source).map_err(|error| match error.kind() {
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof => Error::Refused(format!(
                "the manifest of the copy is truncated or damaged: {error}"
            )),
            _ => Error::Stream(error),
        })
    }
}

fn encode(mirror: &Mirror, out: impl Write) -> io::Result<()> {
    let mut out = BufWriter::new(checksum::Writer::new(out));
    out.write_all(&MAGIC)?;
    for number in [
        mirror.version,
        mirror.block_bytes,
        mirror.seed,
        mirror.paths.len() as u64,
    ] {
        out.write_all(&number.to_le_bytes())?;
    }
    for (path, file) in &mirror.paths {
        out.write_all(&(path.len() as u64).to_le_bytes())?;
        out.write_all(path)?;
        out.write_all(&u64::from(file.is_some()).to_le_bytes())?;
        let Some(file) = file else { continue };
        out.write_all(&file.attributes.to_le_bytes())?;
        out.write_all(&(file.blocks.len() as u64).to_le_bytes())?;
        for block in file.blocks.iter() {
            out.write_all(&block.offset.to_le_bytes())?;
            out.write_all(&block.end.to_le_bytes())?;
            out.write_all(&block.hash.to_le_bytes())?;
        }
    }
    out.into_inner()?.finish().map(drop)
}

fn decode(source: impl Read) -> io::Result<Mirror> {
    let mut input = Decoder {
        source: BufReader::new(checksum::Reader::new(source)),
        memory: 0,
    };
    require(input.bytes()? == MAGIC, "unknown format")?;
    let mut mirror = Mirror {
        version: input.number()?,
        block_bytes: input.number()?,
        seed: input.number()?,
        paths: BTreeMap::new(),
        stored: Default::default(),
    };
    let step = mirror.block_bytes;
    require(
        step.is_power_of_two() && (BLOCK_MIN..=BLOCK_MAX).contains(&step),
        "invalid block size",
    )?;
    for _ in 0..input.number()? {
        let path = input.path()?;
        let file = (input.number()? != 0).then(|| input.file(step)).transpose()?;
        require(mirror.paths.insert(path, file).is_none(), "repeated path")?;
    }
    io::copy(
        &mut input.source.by_ref().take(TRAILER_BYTES_MAX),
        &mut io::sink(),
    )?;
    require(input.source.get_ref().ends_with_checksum(), "wrong checksum")?;
    Ok(mirror)
}

struct Decoder<R> {
    source: R,
    memory: usize,
}

impl<R: Read> Decoder<R> {
    fn path(&mut self) -> io::Result<Vec<u8>> {
        let length = self.number()?;
        require(length <= PATH_BYTES_MAX, "a path is too long")?;
        self.count(size_of::<(Vec<u8>, SentFile)>() + length as usize)?;
        let mut path = vec![0; length as usize];
        self.source.read_exact(&mut path)?;
        require(path == b"." || path.starts_with(b"./"), "invalid path")?;
        Ok(path)
    }

    fn file(&mut self, step: u64) -> io::Result<SentFile> {
        let attributes = u128::from_le_bytes(self.bytes()?);
        let (mut blocks, mut at) = (Vec::new(), 0);
        for _ in 0..self.number()? {
            self.count(size_of::<Block>())?;
            let (offset, end) = (self.number()?, self.number()?);
            let is_ordered = at <= offset && offset < end && i64::try_from(end).is_ok();
            require(is_ordered && offset / step == (end - 1) / step, "invalid block")?;
            let hash = u128::from_le_bytes(self.bytes()?);
            blocks.push(Block { offset, end, hash });
            at = end;
        }
        Ok(SentFile {
            attributes,
            blocks: blocks.into_boxed_slice().into(),
            ..SentFile::default()
        })
    }

    fn number(&mut self) -> io::Result<u64> {
        self.bytes().map(u64::from_le_bytes)
    }

    fn bytes<const N: usize>(&mut self) -> io::Result<[u8; N]> {
        let mut bytes = [0; N];
        self.source.read_exact(&mut bytes).map(|()| bytes)
    }

    fn count(&mut self, bytes: usize) -> io::Result<()> {
        self.memory += bytes;
        require(self.memory <= MEMORY_MAX, "it exceeds 1 GiB")
    }
}

fn require(holds: bool, fault: &'static str) -> io::Result<()> {
    match holds {
        true => Ok(()),
        false => Err(io::Error::new(ErrorKind::InvalidData, fault)),
    }
}
