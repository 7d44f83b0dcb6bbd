//! `Read` for a type that implements `BufRead`.

use std::io::{self, BufRead};

/// Copies from the reader's own buffer.
pub fn read_filled(reader: &mut impl BufRead, buffer: &mut [u8]) -> io::Result<usize> {
    let there = reader.fill_buf()?;
    let count = buffer.len().min(there.len());
    buffer[..count].copy_from_slice(&there[..count]);
    reader.consume(count);
    Ok(count)
}
