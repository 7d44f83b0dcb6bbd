//! The receiver's side.

use std::io::{self, BufReader, Read, Seek, SeekFrom};

use crate::format::{Run, WINDOW_LOG};

/// Reads the archive that a delta describes. It yields exactly the declared size, or fails.
pub struct Decoder<B, D> {
    base: B,
    delta: zstd::Decoder<'static, BufReader<D>>,
    /// Its length counts down.
    run: Run,
    /// Bytes after that run.
    left: u64,
}

impl<B: Read + Seek, D: Read> Decoder<B, D> {
    pub fn new(base: B, delta: D, size: u64) -> io::Result<Self> {
        let mut delta = zstd::Decoder::new(delta)?;
        delta.window_log_max(WINDOW_LOG)?;
        Ok(Decoder {
            base,
            delta,
            run: Run::default(),
            left: size,
        })
    }

    fn next_run(&mut self) -> io::Result<()> {
        let run = Run::read(&mut self.delta)?;
        if !(1..=self.left).contains(&run.length.into()) {
            return Err(invalid("the delta does not match the layer's size"));
        }
        if let Some(offset) = run.offset {
            self.base.seek(SeekFrom::Start(offset))?;
        }
        self.left -= u64::from(run.length);
        self.run = run;
        Ok(())
    }
}

impl<B: Read + Seek, D: Read> Read for Decoder<B, D> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.run.length == 0 && self.left > 0 {
            self.next_run()?;
        }
        let wanted = buffer.len().min(self.run.length as usize);
        let (count, if_empty) = match self.run.offset {
            _ if wanted == 0 => return Ok(0),
            Some(_) => (
                self.base.read(&mut buffer[..wanted])?,
                "the base layer is truncated",
            ),
            None => (self.delta.read(&mut buffer[..wanted])?, "the delta is truncated"),
        };
        self.run.length -= count as u32;
        match count {
            0 => Err(invalid(if_empty)),
            count => Ok(count),
        }
    }
}

fn invalid(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}
