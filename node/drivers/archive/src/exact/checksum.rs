//! A last block, after tar's end mark, with the checksum of everything before it. Tar alone does not notice damaged data,
//! nor an archive that ends between two members.

use std::io::{self, Read, Write};

use xxhash_rust::xxh3::Xxh3Default;

const BLOCK: usize = 512;

fn trailer(hasher: &Xxh3Default) -> Vec<u8> {
    let mut block = format!("shoal xxh128 {:032x}\n", hasher.digest128()).into_bytes();
    block.resize(BLOCK, 0);
    block
}

pub(super) struct Writer<W> {
    out: W,
    hasher: Xxh3Default,
}

impl<W: Write> Writer<W> {
    pub fn new(out: W) -> Self {
        Self {
            out,
            hasher: Xxh3Default::new(),
        }
    }

    pub fn finish(mut self) -> io::Result<W> {
        self.out.write_all(&trailer(&self.hasher))?;
        self.out.flush()?;
        Ok(self.out)
    }
}

impl<W: Write> Write for Writer<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.out.write(bytes)?;
        self.hasher.update(&bytes[..count]);
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

pub(crate) struct Reader<R> {
    source: R,
    hasher: Xxh3Default,
    /// The last block so far, which is not hashed yet.
    tail: Vec<u8>,
}

impl<R> Reader<R> {
    pub fn new(source: R) -> Self {
        Self {
            source,
            hasher: Xxh3Default::new(),
            tail: Vec::new(),
        }
    }

    pub fn ends_with_checksum(&self) -> bool {
        self.tail == trailer(&self.hasher)
    }

    /// How the archives of other programs end.
    pub fn ends_with_zeros(&self) -> bool {
        self.tail == [0; BLOCK]
    }
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.source.read(buffer)?;
        self.tail.extend_from_slice(&buffer[..count]);
        let before = self.tail.len().saturating_sub(BLOCK);
        self.hasher.update(&self.tail[..before]);
        self.tail.drain(..before);
        Ok(count)
    }
}
