//! Reading a blob that is still arriving.

use std::io::{self, BufRead, Read};
use std::sync::Arc;

use bytes::Bytes;

use super::{Found, PartialDownload, Role, STEP};
use crate::block::{BLOCK, Block};
use crate::read_filled;

/// Reads from its beginning, waiting for what has not come yet. Blocks.
#[derive(Debug)]
pub struct PartialReader {
    from: PartialDownload,
    /// From the first read on: before, nobody is to wait for it.
    reader: Option<u64>,
    at: u64,
    block: Option<Arc<Block>>,
}

impl PartialReader {
    pub(super) fn new(from: PartialDownload) -> PartialReader {
        PartialReader {
            from,
            reader: None,
            at: 0,
            block: None,
        }
    }
}

impl BufRead for PartialReader {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        let reader = *self
            .reader
            .get_or_insert_with(|| self.from.enter(self.at, Role::Unpacker));
        let has = |block: &Arc<Block>| block.from(self.at).is_some();
        while !self.block.as_ref().is_some_and(has) {
            let (found, direct) = {
                let inner = &self.from.0;
                let mut state = inner.state.lock();
                loop {
                    match self.from.look(&mut state, reader, self.at)? {
                        Some(found) => break (found, state.direct),
                        None => inner.grown.wait(&mut state),
                    }
                }
            };
            let block = match found {
                Found::End => return Ok(&[]),
                Found::Block(block) => block,
                Found::File(file, there) => {
                    let spare = self.block.take().and_then(|block| Arc::try_unwrap(block).ok());
                    Arc::new(read_block(spare, &file, self.at, there, direct)?)
                }
            };
            self.block = Some(block);
        }
        let rest = self.block.as_ref().and_then(|block| block.from(self.at));
        Ok(rest.unwrap_or_default())
    }

    fn consume(&mut self, count: usize) {
        self.at += count as u64;
    }
}

impl Read for PartialReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        read_filled(self, buffer)
    }
}

impl Drop for PartialReader {
    fn drop(&mut self) {
        if let Some(reader) = self.reader {
            self.from.leave(reader);
        }
    }
}

/// Relays a blob to another node, piece by piece. Its digest is not checked yet: the receiver has to.
#[derive(Debug)]
pub struct Relay {
    from: PartialDownload,
    reader: u64,
    at: u64,
    block: Option<Arc<Block>>,
}

impl Relay {
    pub(super) fn new(from: PartialDownload, at: u64) -> Relay {
        let reader = from.enter(at, Role::Relay);
        Relay {
            from,
            reader,
            at,
            block: None,
        }
    }

    /// Bytes that have come; the number changes as long as something comes.
    pub fn received(&self) -> u64 {
        self.from.received()
    }

    /// The next bytes, so many at most; none at the end. May be dropped and asked again.
    pub async fn next(&mut self, max: usize) -> io::Result<Bytes> {
        loop {
            if let Some(piece) = self.block.as_ref().and_then(|block| block.piece(self.at, max)) {
                self.at += piece.len() as u64;
                return Ok(piece);
            }
            self.block = None;
            let moved = self.from.0.moved.notified();
            tokio::pin!(moved);
            // Before it is looked: what comes between is not missed.
            moved.as_mut().enable();
            let (found, direct) = {
                let mut state = self.from.0.state.lock();
                (self.from.look(&mut state, self.reader, self.at)?, state.direct)
            };
            match found {
                None => moved.await,
                Some(Found::End) => return Ok(Bytes::new()),
                Some(Found::Block(block)) => self.block = Some(block),
                Some(Found::File(file, there)) => {
                    let at = self.at;
                    let read = move || read_block(None, &file, at, there, direct);
                    let read = shoal_node_spawn::spawn_blocking(read).await;
                    self.block = Some(Arc::new(read.map_err(io::Error::other)??));
                }
            }
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.from.leave(self.reader);
    }
}

/// A block that has the byte at `at`, from the file: a whole one if it is read `direct`, past the page cache.
pub(crate) fn read_block(
    spare: Option<Block>,
    file: &std::fs::File,
    at: u64,
    there: u64,
    direct: bool,
) -> io::Result<Block> {
    let mut block = match spare {
        Some(block) => block,
        None => Block::new()?,
    };
    match direct {
        true => block.read(file, at / BLOCK as u64 * BLOCK as u64, there)?,
        false => block.read(file, at, there.min(at + STEP))?,
    }
    match block.from(at) {
        Some(_) => Ok(block),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
