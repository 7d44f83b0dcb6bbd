//! Streams over SPDY/3.1, as Kubernetes uses it: only the client opens streams, and flow control windows are ignored.

mod frame;
mod headers;
#[cfg(test)]
mod tests;

use crate::connection::{CHUNK_MAX, Connection, Input, LINGER_TIMEOUT, Outgoing, Stream};
use frame::{Decoder, Encoder, Frame};
use futures_util::{SinkExt, StreamExt};
use std::collections::HashMap;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;
use tokio_util::codec::{FramedRead, FramedWrite};

/// Open streams per connection; a forwarded connection takes two.
const STREAMS_MAX: usize = 4096;
/// Clients disconnect when they read GOAWAY. An earlier end of file makes the proxies in between close both directions.
const GOAWAY_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn run(
    socket: impl AsyncRead + AsyncWrite,
    connection: &Connection,
    outgoing: mpsc::Receiver<Outgoing>,
    opened: mpsc::Sender<Stream>,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(socket);
    tokio::select! {
        outcome = read(reader, connection, opened) => outcome,
        outcome = write(writer, outgoing) => outcome,
    }
}

async fn read(
    socket: impl AsyncRead + Unpin,
    connection: &Connection,
    opened: mpsc::Sender<Stream>,
) -> io::Result<()> {
    let mut frames = FramedRead::with_capacity(socket, Decoder::default(), CHUNK_MAX);
    let mut inputs = HashMap::<u32, Input>::new();
    while let Some(frame) = frames.next().await {
        match frame? {
            Frame::Open { id, headers, fin } => {
                inputs.retain(|_, input| !input.ended.is_cancelled());
                if inputs.len() < STREAMS_MAX
                    && headers.kind.is_some()
                    && let Ok(slot) = opened.reserve().await
                {
                    let (stream, mut input) = connection.open(id, headers);
                    if fin {
                        input.finish();
                    }
                    inputs.insert(id, input);
                    connection.send(Outgoing::Accept(id)).await;
                    slot.send(stream);
                } else {
                    connection.send(Outgoing::Refuse(id)).await;
                }
            }
            Frame::Data { id, data, fin } => {
                let Some(input) = inputs.get_mut(&id) else {
                    continue;
                };
                input.deliver(data, connection).await;
                if fin {
                    input.finish();
                }
            }
            Frame::Reset(id) => {
                if let Some(input) = inputs.remove(&id) {
                    input.ended.cancel();
                }
            }
            Frame::Ping(id) if id % 2 == 1 => connection.send(Outgoing::Ping(id)).await,
            Frame::Ping(_) | Frame::Ignored => {}
            Frame::GoAway => break,
        }
    }
    Ok(())
}

async fn write(socket: impl AsyncWrite + Unpin, mut outgoing: mpsc::Receiver<Outgoing>) -> io::Result<()> {
    let mut frames = FramedWrite::new(socket, Encoder::default());
    while let Some(message) = outgoing.recv().await
        && !matches!(message, Outgoing::Close)
    {
        frames.feed(message).await?;
        if outgoing.is_empty() {
            frames.flush().await?;
        }
    }
    drop(outgoing);
    frames.send(Outgoing::Close).await?;
    tokio::time::sleep(GOAWAY_TIMEOUT).await;
    frames.close().await?;
    tokio::time::sleep(LINGER_TIMEOUT).await;
    Ok(())
}

fn malformed(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("malformed SPDY frame: {reason}"),
    )
}
