//! Reads the proxy's output, which its shim writes like a container's.

use crate::process::blocking;
use bytes::Bytes;
use futures_util::stream::try_unfold;
use shoal_api_backend::{BoxStream, Error, Result};
use shoal_node_drivers_logs::{self as logs, Format, Line, ReadOptions, Stop};
use std::io;
use std::path::PathBuf;

/// Ends a blocked reader when its client disconnects.
struct StopOnDrop(Stop);

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.0.stop();
    }
}

pub async fn read(path: PathBuf, tail: Option<usize>, follow: bool) -> Result<BoxStream<Result<Bytes>>> {
    if !path.parent().is_some_and(|dir| dir.exists()) {
        return Err(Error::not_found(
            "this node has not run an ingress proxy; \"shoal ingress status\" lists those that do",
        ));
    }
    let options = ReadOptions {
        tail: tail.map(|lines| lines as u64),
        follow,
        ..ReadOptions::default()
    };
    let reader = blocking(move || logs::read(&path, Format::Json, options).map_err(io::Error::other));
    let reader = reader.await.map_err(Error::internal)?;
    let stop = StopOnDrop(reader.stopper());
    Ok(Box::pin(try_unfold(
        (reader, stop),
        |(mut reader, stop)| async move {
            let step = blocking(move || {
                let mut text = Vec::new();
                while text.is_empty()
                    && reader
                        .step(|line| append(&mut text, line))
                        .map_err(io::Error::other)?
                {}
                Ok((text, reader))
            });
            let (text, reader) = step.await.map_err(Error::internal)?;
            Ok((!text.is_empty()).then(|| (Bytes::from(text), (reader, stop))))
        },
    )))
}

/// Adds the shim's time to the lines of the access log, which are JSON objects.
fn append(text: &mut Vec<u8>, line: &Line<'_>) {
    match (line.text, line.time) {
        ([b'{', b'"', rest @ ..], logs::Time::Text(time)) => {
            text.extend([b"{\"time\":\"", time, b"\",\"", rest].concat())
        }
        (other, _) => text.extend(other),
    }
}
