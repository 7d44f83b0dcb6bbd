//! The body of a response.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::{Frame, Incoming, SizeHint};

use crate::{Error, Result};

/// Dropping it closes the connection.
pub struct Body {
    pub(crate) incoming: Incoming,
    /// hyper ends a connection whose sender is gone.
    pub(crate) _sender: Box<dyn Send>,
}

impl Body {
    /// The next bytes; `None` at the end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>> {
        while let Some(frame) = self.incoming.frame().await {
            if let Ok(data) = frame?.into_data() {
                return Ok(Some(data));
            }
        }
        Ok(None)
    }

    /// Appends the rest to `buffer`, which may grow to `limit` bytes. After an error it holds what has arrived.
    pub async fn read_to_end(mut self, buffer: &mut Vec<u8>, limit: usize) -> Result<()> {
        while let Some(chunk) = self.chunk().await? {
            if buffer.len() + chunk.len() > limit {
                return Err(Error::TooLarge(limit));
            }
            buffer.extend_from_slice(&chunk);
        }
        Ok(())
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        Pin::new(&mut self.incoming).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}
