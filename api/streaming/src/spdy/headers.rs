//! Header blocks. All blocks of one direction form a single zlib stream with a preset dictionary.

use super::malformed;
use crate::connection::{Headers, Kind};
use bytes::Buf;
use flate2::{Decompress, FlushDecompress};
use std::io;

pub(super) const DICTIONARY: &[u8] = include_bytes!("dictionary.bin");
/// The start of a zlib stream, with the dictionary's checksum.
pub(super) const ZLIB_HEADER: &[u8] = &[0x78, 0xbb, 0xe3, 0xc6, 0xa7, 0xc2];
/// A count of zero as a stored deflate block, and a sync marker. The server sends no headers, so it needs no compressor.
pub(super) const EMPTY_BLOCK: &[u8] = &[0, 4, 0, 0xfb, 0xff, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff];
const BLOCK_MAX: usize = 8 << 10;

pub(super) struct Decompressor(Decompress);

impl Default for Decompressor {
    fn default() -> Decompressor {
        Decompressor(Decompress::new(true))
    }
}

impl Decompressor {
    pub fn read(&mut self, mut compressed: &[u8]) -> io::Result<Headers> {
        let mut block = Vec::with_capacity(BLOCK_MAX + 1);
        while !compressed.is_empty() {
            let before = self.0.total_in();
            if let Err(error) = self
                .0
                .decompress_vec(compressed, &mut block, FlushDecompress::Sync)
            {
                error.needs_dictionary().ok_or_else(|| malformed(error))?;
                self.0.set_dictionary(DICTIONARY).map_err(malformed)?;
            }
            if block.len() > BLOCK_MAX {
                return Err(malformed(format!("the headers exceed {BLOCK_MAX} bytes")));
            }
            let consumed = (self.0.total_in() - before) as usize;
            compressed = compressed
                .get(consumed..)
                .filter(|_| consumed > 0)
                .ok_or_else(|| malformed("data after the headers"))?;
        }
        parse(&block).ok_or_else(|| malformed("the headers are truncated"))
    }
}

fn parse(mut block: &[u8]) -> Option<Headers> {
    let mut headers = Headers::default();
    for _ in 0..block.try_get_u32().ok()? {
        let (name, value) = (take_string(&mut block)?, take_string(&mut block)?);
        match name.to_ascii_lowercase().as_str() {
            "streamtype" => headers.kind = parse_kind(&value),
            "port" => headers.port = value.parse().ok().filter(|port| *port != 0),
            "requestid" => headers.request_id = Some(value),
            _ => {}
        }
    }
    Some(headers)
}

fn take_string(block: &mut &[u8]) -> Option<String> {
    let length = block.try_get_u32().ok()? as usize;
    Some(String::from_utf8_lossy(block.split_off(..length)?).into_owned())
}

fn parse_kind(name: &str) -> Option<Kind> {
    Some(match name {
        "stdin" => Kind::Stdin,
        "stdout" => Kind::Stdout,
        "stderr" => Kind::Stderr,
        "error" => Kind::Error,
        "resize" => Kind::Resize,
        "data" => Kind::Data,
        _ => return None,
    })
}
