//! Receives the archive of an `--output`.

use super::call::Call;
use crate::commands::container::cp::{extract::extract, rename::Destination};
use crate::commands::output_file::OutputFile;
use anyhow::Result;
use bytes::{Buf, Bytes};
use shoal_api_buildkit::filesync::BytesMessage;
use shoal_cli_platform::file::Access;
use std::fs;
use std::io::{self, Read, Write};
use std::path::Path;

#[derive(Clone, PartialEq, Eq)]
pub enum Sink {
    Stdout,
    File(String),
    /// The archive is unpacked there.
    Directory(String),
}

impl Sink {
    pub(super) fn receive(&self, call: &mut Call<BytesMessage, BytesMessage>) -> Result<()> {
        let rest = Bytes::new();
        self.write(&mut Incoming { call, rest })
    }

    fn write(&self, archive: &mut impl Read) -> Result<()> {
        let mut out: Box<dyn Write> = match self {
            Sink::Stdout => Box::new(io::stdout()),
            Sink::File(path) => {
                Path::new(path).parent().map_or(Ok(()), fs::create_dir_all)?;
                // A link's target receives the archive, as with buildx.
                let path = fs::canonicalize(path).unwrap_or_else(|_| path.into());
                let mut file = OutputFile::create(&path, Access::Default)?;
                io::copy(archive, file.writer())?;
                return Ok(file.commit()?);
            }
            Sink::Directory(path) => {
                fs::create_dir_all(path)?;
                extract(
                    &mut *archive,
                    &Destination {
                        directory: format!("{path}/"),
                        rename: None,
                    },
                )?;
                // Takes the padding after the last entry.
                Box::new(io::sink())
            }
        };
        io::copy(archive, &mut out)?;
        Ok(out.flush()?)
    }
}

struct Incoming<'a> {
    call: &'a mut Call<BytesMessage, BytesMessage>,
    rest: Bytes,
}

impl Read for Incoming<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty()
            && let Some(message) = self.call.receive().map_err(io::Error::other)?
        {
            self.rest = message.data;
        }
        (&mut self.rest).reader().read(buffer)
    }
}
