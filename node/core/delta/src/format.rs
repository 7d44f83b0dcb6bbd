//! A delta is one zstd frame of runs. Each has a 64-bit offset in the base and a 32-bit length, little-endian. An offset with all
//! bits set marks a literal run, whose bytes follow. Nodes of different releases exchange this format.

use std::io::{self, Read, Write};

/// Limits the decoder's memory.
pub(crate) const WINDOW_LOG: u32 = 20;
const LITERAL: u64 = u64::MAX;

/// No delta for an archive of this size is longer.
pub fn size_max(archive: u64) -> u64 {
    archive.saturating_add(archive / 16 + 1024)
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Run {
    /// None for a literal.
    pub offset: Option<u64>,
    pub length: u32,
}

impl Run {
    pub fn write(self, out: &mut impl Write) -> io::Result<()> {
        out.write_all(&self.offset.unwrap_or(LITERAL).to_le_bytes())?;
        out.write_all(&self.length.to_le_bytes())
    }

    pub fn read(source: &mut impl Read) -> io::Result<Run> {
        let (mut offset, mut length) = ([0; 8], [0; 4]);
        source.read_exact(&mut offset)?;
        source.read_exact(&mut length)?;
        Ok(Run {
            offset: Some(u64::from_le_bytes(offset)).filter(|&offset| offset != LITERAL),
            length: u32::from_le_bytes(length),
        })
    }
}
