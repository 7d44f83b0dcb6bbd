//! Passes on their way to the receiver, in order.
//!
//! They wait in spool files until the thaw. A block that changes between two passes is sent twice, so even a pass before the
//! freeze should not wait for the network.

use crate::error::{Error, Result};
use crate::scratch::Scratch;
use shoal_api_backend::{self as backend, BoxStream, Bytes};
use shoal_node_drivers_archive as archive;
use shoal_node_volumes::pipe::{self, PipeWriter};
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, Write};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::mpsc::Sender;
use tokio_util::sync::CancellationToken;

const BUFFER_BYTES: usize = 256 << 10;
/// Of all spools before the freeze.
const SPOOLED_BYTES_MAX: u64 = 4 << 30;

/// One pass of a volume's mirror.
pub struct Pass {
    pub volume: String,
    pub tar: BoxStream<backend::Result<Bytes>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Spooling {
    Never,
    WhileSpaceLasts,
    Always,
}

pub struct Outbox {
    /// The receiver writes to the same disk, so a spool before the freeze would only take space.
    pub is_local: bool,
    scratch: Arc<Scratch>,
    receiver: Sender<Pass>,
    cancel: CancellationToken,
    spools: Vec<(String, File)>,
    spooled_bytes: u64,
    /// The stream of the latest pass, once it is no longer spooled.
    stream: Option<PipeWriter>,
    spooling: Spooling,
}

impl Outbox {
    pub fn new(scratch: Arc<Scratch>, receiver: Sender<Pass>, cancel: CancellationToken) -> Self {
        Self {
            is_local: false,
            scratch,
            receiver,
            cancel,
            spools: Vec::new(),
            spooled_bytes: 0,
            stream: None,
            spooling: Spooling::Never,
        }
    }

    pub fn add<T>(
        &mut self,
        volume: &str,
        spooling: Spooling,
        write: impl FnOnce(&mut dyn Write) -> archive::Result<T>,
    ) -> Result<T> {
        self.spools.push((volume.to_owned(), self.scratch.file()?));
        self.spooling = spooling;
        let mut out = BufWriter::with_capacity(BUFFER_BYTES, &mut *self);
        let written =
            write(&mut out).and_then(|value| out.flush().map(|()| value).map_err(archive::Error::Stream));
        // After an error, the rest of the buffer is not written.
        drop(out.into_parts());
        let written = written.map_err(|e| Error::archive(volume, e));
        if let (Some(stream), Err(error)) = (self.stream.take(), &written) {
            stream.breaker()(error.clone().into());
        }
        written
    }

    pub fn finish(mut self) -> Result<()> {
        self.send_spools()
            .map_err(|e| Error::io("could not send a point", e))
    }

    pub fn check_wanted(&self) -> Result<()> {
        match self.cancel.is_cancelled() || self.receiver.is_closed() {
            true => Err(Error::cancelled()),
            false => Ok(()),
        }
    }

    /// The stream of the last one stays open.
    fn send_spools(&mut self) -> io::Result<()> {
        self.spooled_bytes = 0;
        for (volume, mut spool) in std::mem::take(&mut self.spools) {
            let (stream, tar) = pipe::writer(self.cancel.clone());
            let stream = self.stream.insert(stream);
            let sending = self
                .cancel
                .run_until_cancelled(self.receiver.send(Pass { volume, tar }));
            if !matches!(Handle::current().block_on(sending), Some(Ok(()))) {
                return Err(io::Error::other(Error::cancelled()));
            }
            spool.rewind()?;
            io::copy(&mut BufReader::with_capacity(BUFFER_BYTES, spool), stream)?;
            stream.flush()?;
        }
        Ok(())
    }

    fn may_spool(&self, bytes: u64) -> Result<bool> {
        self.check_wanted()?;
        let total = self.spooled_bytes + bytes;
        match self.spooling {
            Spooling::Never => Ok(false),
            // Half of the space is left for the pass in the freeze.
            Spooling::WhileSpaceLasts => {
                Ok(total <= SPOOLED_BYTES_MAX && self.scratch.check_space(total).is_ok())
            }
            Spooling::Always => self.scratch.check_space(bytes).map(|()| true),
        }
    }
}

impl Write for Outbox {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.stream.is_none() && !self.may_spool(bytes.len() as u64).map_err(io::Error::other)? {
            self.send_spools()?;
        }
        match (&mut self.stream, self.spools.last_mut()) {
            (Some(stream), _) => stream.write(bytes),
            (None, Some((_, spool))) => spool
                .write(bytes)
                .inspect(|count| self.spooled_bytes += *count as u64),
            (None, None) => Err(io::Error::other("no pass has begun")),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.as_mut().map_or(Ok(()), Write::flush)
    }
}
