//! Cuts an archive so that unchanged data gives equal chunks, wherever it has moved.
//!
//! A tar header is a chunk of its own, since a new checkout changes the time in each. A small file is one chunk, and a large one is
//! cut by its content. So is all that follows an unreadable header.

use std::io::{self, Read};

use fastcdc::v2020::FastCDC;

const HEADER: usize = 512;
const CHUNK_MIN: usize = 16 << 10;
const CHUNK_AVERAGE: usize = 32 << 10;
const CHUNK_MAX: usize = 128 << 10;
const BUFFER: usize = 8 * CHUNK_MAX;

pub(crate) struct Chunks<R> {
    source: R,
    buffer: Box<[u8]>,
    start: usize,
    end: usize,
    /// Bytes before the next header.
    data_left: u64,
}

impl<R: Read> Chunks<R> {
    pub fn new(source: R) -> Self {
        Chunks {
            source,
            buffer: vec![0; BUFFER].into(),
            start: 0,
            end: 0,
            data_left: 0,
        }
    }

    pub fn next(&mut self) -> io::Result<Option<&[u8]>> {
        let is_header = self.data_left == 0;
        let wanted = match is_header {
            true => HEADER,
            false => self.data_left.min(CHUNK_MAX as u64) as usize,
        };
        self.fill(wanted)?;
        let mut chunk = &self.buffer[self.start..self.end.min(self.start + wanted)];
        if chunk.len() == CHUNK_MAX {
            let (_, end) = FastCDC::new(chunk, CHUNK_MIN, CHUNK_AVERAGE, CHUNK_MAX).cut(0, CHUNK_MAX);
            chunk = &chunk[..end];
        }
        self.data_left = match is_header {
            true => padded_size(chunk).unwrap_or(u64::MAX),
            false => self.data_left - chunk.len() as u64,
        };
        self.start += chunk.len();
        Ok(Some(chunk).filter(|chunk| !chunk.is_empty()))
    }

    /// Reads until `wanted` bytes are buffered or the source ends.
    fn fill(&mut self, wanted: usize) -> io::Result<()> {
        if self.start + wanted > BUFFER {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        while self.end - self.start < wanted {
            match self.source.read(&mut self.buffer[self.end..])? {
                0 => break,
                count => self.end += count,
            }
        }
        Ok(())
    }
}

fn padded_size(header: &[u8]) -> Option<u64> {
    let size = tar::Header::from_byte_slice(header.get(..HEADER)?).entry_size();
    size.ok()?.checked_next_multiple_of(HEADER as u64)
}
