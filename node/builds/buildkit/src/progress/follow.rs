//! Reading a build's progress, while it is written or afterwards.

use super::{Length, MESSAGE_BYTES_MAX};
use futures_util::Stream;
use futures_util::stream;
use prost::Message;
use shoal_api_buildkit::control::StatusResponse;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::watch;
use tonic::Status;

/// Clients draw ten times a second: what comes within this time goes out together.
const GATHER: Duration = Duration::from_millis(20);

/// A reader's place in the file.
pub(crate) struct Follow {
    path: PathBuf,
    file: Arc<OnceLock<File>>,
    offset: u64,
    length: watch::Receiver<Length>,
}

/// All that a finished build told.
pub(crate) fn replay(path: &Path) -> Follow {
    let bytes = std::fs::metadata(path).map_or(0, |about| about.len());
    let (_, length) = watch::channel(Length { bytes, ended: true });
    Follow::new(path, Arc::default(), length)
}

impl Follow {
    pub(super) fn new(path: &Path, file: Arc<OnceLock<File>>, length: watch::Receiver<Length>) -> Follow {
        Follow {
            path: path.to_owned(),
            file,
            offset: 0,
            length,
        }
    }

    /// Ends with the build.
    pub fn messages(self) -> impl Stream<Item = Result<StatusResponse, Status>> + Send {
        stream::try_unfold(self, |mut follow| async move {
            let failed = |error| Status::internal(format!("could not read the log of a build: {error}"));
            let message = follow.next().await.map_err(failed)?;
            Ok(message.map(|message| (message, follow)))
        })
    }

    async fn next(&mut self) -> io::Result<Option<StatusResponse>> {
        let offset = self.offset;
        let news = self
            .length
            .wait_for(|length| length.bytes > offset || length.ended);
        let Ok(mut length) = news.await.map(|length| *length) else {
            return Ok(None);
        };
        if !length.ended {
            let ended = self.length.wait_for(|length| length.ended);
            let _ = tokio::time::timeout(GATHER, async { ended.await.map(drop) }).await;
            length = *self.length.borrow();
        }
        if length.bytes <= offset {
            return Ok(None);
        }
        let (file, path) = (self.file.clone(), self.path.clone());
        let read = shoal_node_spawn::spawn_blocking(move || {
            let file = match file.get() {
                Some(file) => file,
                None => File::open(path).map(|opened| file.get_or_init(|| opened))?,
            };
            read(file, offset, length.bytes)
        });
        let read = read.await;
        let (message, offset) = read.map_err(io::Error::other)??;
        self.offset = offset;
        Ok(Some(message))
    }
}

/// As many whole messages as go well into one, and where the next begins.
fn read(file: &File, offset: u64, end: u64) -> io::Result<(StatusResponse, u64)> {
    let wanted = (end - offset).min(2 * MESSAGE_BYTES_MAX as u64);
    let mut bytes = vec![0; usize::try_from(wanted).map_err(io::Error::other)?];
    file.read_exact_at(&mut bytes, offset)?;
    let (mut message, mut rest) = (StatusResponse::default(), &bytes[..]);
    while let Some((length, after)) = rest.split_first_chunk::<4>() {
        let length = u32::from_le_bytes(*length) as usize;
        let full = rest.len() < bytes.len() && bytes.len() - rest.len() + length > MESSAGE_BYTES_MAX;
        let Some(one) = after.get(..length).filter(|_| !full) else {
            break;
        };
        message.merge(one).map_err(io::Error::other)?;
        rest = &after[length..];
    }
    if rest.len() == bytes.len() {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a message is corrupt"));
    }
    Ok((message, offset + (bytes.len() - rest.len()) as u64))
}
