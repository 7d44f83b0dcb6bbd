//! Files with holes.

use std::io;

use super::damaged;
use super::pax::number;

/// Pieces of one sparse file.
pub const PIECES_MAX: usize = 1 << 16;

/// What a PAX header says about a sparse file, in GNU's formats 0.0, 0.1 and 1.0.
#[derive(Debug, Default)]
pub(super) struct Holes {
    pub version: (Vec<u8>, Vec<u8>),
    pub name: Option<Vec<u8>>,
    pub size: Option<u64>,
    /// Offset and length of one piece after the other. The last format has them before the data instead.
    pub map: Vec<u64>,
}

/// Where it is said which parts of a file there are.
pub(super) enum Map {
    InHeader(Vec<(u64, u64)>),
    BeforeData,
}

impl Holes {
    /// One record of the header; false if it is about something else.
    pub fn take(&mut self, key: &[u8], value: &[u8]) -> io::Result<bool> {
        match key {
            b"GNU.sparse.major" => self.version.0 = value.to_vec(),
            b"GNU.sparse.minor" => self.version.1 = value.to_vec(),
            b"GNU.sparse.name" => self.name = Some(value.to_vec()),
            b"GNU.sparse.size" | b"GNU.sparse.realsize" => self.size = Some(number(value)?),
            // Counts what comes.
            b"GNU.sparse.numblocks" => {}
            b"GNU.sparse.offset" | b"GNU.sparse.numbytes" => self.map.push(number(value)?),
            b"GNU.sparse.map" => {
                let numbers = value.split(|&b| b == b',').filter(|digits| !digits.is_empty());
                self.map = numbers.map(number).collect::<io::Result<_>>()?;
            }
            _ => return Ok(false),
        }
        match self.map.len() > 2 * PIECES_MAX {
            true => Err(damaged("too many holes in a sparse file")),
            false => Ok(true),
        }
    }

    /// `None` if the file is not sparse.
    pub fn map(&self) -> io::Result<Option<Map>> {
        let in_header = || {
            let (pairs, rest) = self.map.as_chunks::<2>();
            match rest {
                [] => Ok(Some(Map::InHeader(
                    pairs.iter().map(|&[offset, length]| (offset, length)).collect(),
                ))),
                _ => Err(damaged("invalid sparse map")),
            }
        };
        match (&self.version.0[..], &self.version.1[..]) {
            (b"", b"") if self.map.is_empty() => Ok(None),
            // The first ones do not say which they are.
            (b"", b"") | (b"0", b"0" | b"1") => in_header(),
            (b"1", b"0") => Ok(Some(Map::BeforeData)),
            _ => Err(damaged("unsupported sparse format")),
        }
    }
}

/// Pieces must be in order, inside the file, and have as much data as the entry.
pub(super) fn check(pieces: &[(u64, u64)], size: u64, data: u64) -> io::Result<()> {
    let (mut end, mut sum) = (0, 0u64);
    for &(offset, length) in pieces {
        let after = offset
            .checked_add(length)
            .filter(|&after| offset >= end && after <= size);
        end = after.ok_or_else(|| damaged("invalid sparse map"))?;
        sum += length;
    }
    if sum == data {
        Ok(())
    } else {
        Err(damaged("invalid sparse map"))
    }
}
