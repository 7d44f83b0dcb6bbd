//! Receives the archive of an `--output`.

use super::{Call, Offer, Reply, metadata, offered};
use crate::commands::container_shared::cp::{extract::extract, rename::Destination};
use anyhow::{Context, Result};
use bytes::{Buf, Bytes};
use shoal_api_buildkit::filesync::{BytesMessage, file_send_server::FileSend};
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use tonic::codegen::BoxStream;
use tonic::{Request, Streaming};

#[derive(Clone, PartialEq, Eq)]
pub enum Sink {
    Stdout,
    File(String),
    /// The archive is unpacked there.
    Directory(String),
}

#[tonic::async_trait]
impl FileSend for Offer {
    async fn diff_copy(&self, request: Request<Streaming<BytesMessage>>) -> Reply<BoxStream<BytesMessage>> {
        let sink = offered(
            &self.sinks,
            &metadata(&request, "buildkit-attachable-exporter-id").concat(),
        )?
        .clone();
        Ok(Call::serve(request, move |call| {
            sink.write(&mut Incoming {
                call,
                rest: Bytes::new(),
            })
            .with_context(|| match &sink {
                Sink::Stdout => "could not write to standard output".into(),
                Sink::File(path) | Sink::Directory(path) => format!("could not write {path}"),
            })
        }))
    }
}

impl Sink {
    fn write(&self, archive: &mut impl Read) -> Result<()> {
        let mut out: Box<dyn Write> = match self {
            Sink::Stdout => Box::new(io::stdout()),
            Sink::File(path) => {
                Path::new(path).parent().map_or(Ok(()), fs::create_dir_all)?;
                Box::new(File::create(path)?)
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
