//! Reports that an attach or exec stream from another node was cut. Clients take the end of such a stream for success, so the
//! failure is written into the stream, and the exec's next inspect fails: the stock CLI reads a missing exit code as 0.

use crate::frames::{MULTIPLEXED, RAW, SYSTEM_ERROR, frame};
use bytes::{Buf, BytesMut};
use http::{HeaderMap, header};
use shoal_api_backend::ApiVersion;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

const HEAD_BYTES: usize = 8;
const READ_BYTES: usize = 64 << 10;
/// A stream with a longer frame is passed on as it comes.
const FRAME_BYTES_MAX: usize = 4 << 20;
const EXECS_MAX: usize = 4096;

/// Execs whose stream was cut, and that no client has inspected since.
#[derive(Clone, Default)]
pub(crate) struct CutExecs(Arc<Mutex<VecDeque<String>>>);

impl CutExecs {
    fn insert(&self, id: String) {
        let mut ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if ids.len() == EXECS_MAX {
            ids.pop_front();
        }
        ids.push_back(id);
    }

    pub fn remove(&self, id: &str) -> bool {
        let mut ids = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let found = ids.iter().position(|known| known == id);
        found.and_then(|index| ids.remove(index)).is_some()
    }
}

pub(crate) fn message(node: &str) -> String {
    format!(
        "lost the connection to node {node}: the output is incomplete, and the process may still be running"
    )
}

/// What a stream from another node is about.
pub(crate) struct Source {
    pub node: String,
    pub exec: Option<(CutExecs, String)>,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Format {
    Frames,
    Terminal,
    /// Nothing can be added to it.
    Unknown,
}

impl Format {
    pub fn of(response: &HeaderMap, version: ApiVersion) -> Format {
        match response.get(header::CONTENT_TYPE) {
            Some(kind) if kind == MULTIPLEXED => Format::Frames,
            Some(kind) if kind == RAW && version.at_least(42) => Format::Terminal,
            _ => Format::Unknown,
        }
    }
}

/// Copies the output until it ends. Only whole frames are passed on, so that an error frame can always follow.
pub(crate) async fn copy(
    source: Source,
    mut format: Format,
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
) -> std::io::Result<()> {
    let mut buffer = BytesMut::new();
    let error = loop {
        buffer.reserve(READ_BYTES);
        match from.read_buf(&mut buffer).await {
            Ok(0) => return to.write_all(&buffer).await,
            Ok(_) => {}
            Err(error) => break error,
        }
        if format == Format::Frames && buffer.len() > FRAME_BYTES_MAX {
            format = Format::Unknown;
        }
        let ready = match format {
            Format::Frames => whole_frames(&buffer),
            _ => buffer.len(),
        };
        to.write_all(&buffer[..ready]).await?;
        to.flush().await?;
        buffer.advance(ready);
    };
    tracing::warn!(node = source.node, %error, "could not read a stream from another node");
    if let Some((execs, id)) = source.exec {
        execs.insert(id);
    }
    let message = message(&source.node);
    match format {
        Format::Frames => to.write_all(&frame(SYSTEM_ERROR, &message)).await,
        Format::Terminal => to.write_all(format!("\r\n{message}\r\n").as_bytes()).await,
        Format::Unknown => Ok(()),
    }
}

/// How many bytes at the start are whole frames.
fn whole_frames(bytes: &[u8]) -> usize {
    let mut rest = bytes;
    while let Some((&[.., a, b, c, d], payload)) = rest.split_first_chunk::<HEAD_BYTES>()
        && let Some(after) = payload.get(u32::from_be_bytes([a, b, c, d]) as usize..)
    {
        rest = after;
    }
    bytes.len() - rest.len()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io;
    use tokio_util::io::StreamReader;

    #[tokio::test]
    async fn a_cut_at_any_byte_ends_in_an_error_frame() {
        let (first, second) = (frame(1, "out"), frame(2, "err"));
        let sent = [&first[..], &second[..]].concat();
        for length in 0..=sent.len() {
            let bytes = sent[..length].chunks(5).map(Ok);
            let reads = bytes.chain([Err(io::Error::from(io::ErrorKind::ConnectionReset))]);
            let mut from = StreamReader::new(futures_util::stream::iter(reads));
            let (execs, mut got) = (CutExecs::default(), Vec::new());
            let source = Source {
                node: "far".into(),
                exec: Some((execs.clone(), "e".into())),
            };
            copy(source, Format::Frames, &mut from, &mut got).await.unwrap();
            let whole = &sent[..length / first.len() * first.len()];
            assert_eq!(got, [whole, &frame(SYSTEM_ERROR, message("far"))].concat());
            assert!(execs.remove("e") && !execs.remove("e"));
        }
    }
}
