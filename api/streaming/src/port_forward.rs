//! A port-forward session. Each forwarded connection is a pair of streams, for its data and for an error message.

use crate::Runtime;
use crate::connection::{CHUNK_MAX, Kind, Output, Stream};
use crate::handshake::{Protocol, Transport};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;

/// kubectl reports a closed connection like a half-closed one, so a pod that then stays silent is disconnected.
const HALF_CLOSED_TIMEOUT: Duration = Duration::from_secs(60);
/// The time to pass on the input that a client sent before it disconnected.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn serve(
    runtime: &dyn Runtime,
    sandbox_id: &str,
    protocol: Protocol,
    mut incoming: mpsc::Receiver<Stream>,
) {
    // Both are bounded by the transport's limit on streams.
    let mut unpaired = HashMap::<String, Stream>::new();
    let mut forwarding = FuturesUnordered::new();
    loop {
        tokio::select! {
            Some(stream) = incoming.recv() => {
                unpaired.retain(|_, stream| !stream.output.ended.is_cancelled());
                let key = request_id(&stream);
                match unpaired.remove(&key) {
                    Some(first) => forwarding.push(forward(runtime, sandbox_id, protocol, first, stream)),
                    None => drop(unpaired.insert(key, stream)),
                }
            }
            Some(()) = forwarding.next() => {}
            else => return,
        }
    }
}

/// Clients that send no request id open the data stream directly after the error stream.
fn request_id(stream: &Stream) -> String {
    let offset = if stream.headers.kind == Some(Kind::Data) {
        2
    } else {
        0
    };
    stream
        .headers
        .request_id
        .clone()
        .unwrap_or_else(|| stream.output.id.wrapping_sub(offset).to_string())
}

async fn forward(runtime: &dyn Runtime, sandbox_id: &str, protocol: Protocol, first: Stream, second: Stream) {
    let (data, mut error) = if first.headers.kind == Some(Kind::Data) {
        (first, second)
    } else {
        (second, first)
    };
    error.input.close();
    let connected = match (data.headers.kind, error.headers.kind, data.headers.port) {
        (Some(Kind::Data), Some(Kind::Error), Some(port)) => runtime.connect(sandbox_id, port).await,
        _ => {
            Err("a connection needs a data stream, an error stream and a port between 1 and 65535".to_owned())
        }
    };
    match connected {
        Ok(socket) => copy(socket, data.input, &data.output, &error.output, protocol).await,
        Err(message) => {
            let _ = error.output.send(message.into()).await;
            data.output.finish().await;
            error.output.finish().await;
        }
    }
}

/// A failure of the socket only ends this connection: at an error message kubectl would exit and drop all others.
async fn copy(
    mut socket: TcpStream,
    mut input: mpsc::Receiver<Bytes>,
    output: &Output,
    error: &Output,
    protocol: Protocol,
) {
    let _ = socket.set_nodelay(true);
    let (mut reader, mut writer) = socket.split();
    let half_closed = AtomicBool::new(false);
    let upload = async {
        while let Some(data) = input.recv().await
            && writer.write_all(&data).await.is_ok()
        {}
        drop(input);
        let _ = writer.shutdown().await;
        half_closed.store(true, Ordering::Relaxed);
    };
    let upload = async {
        tokio::select! {
            () = upload => {}
            () = async { output.ended.cancelled().await; tokio::time::sleep(DRAIN_TIMEOUT).await } => {}
        }
    };
    let download = async {
        loop {
            let mut data = Vec::with_capacity(CHUNK_MAX);
            let may_expire = half_closed.load(Ordering::Relaxed);
            let read = tokio::time::timeout(HALF_CLOSED_TIMEOUT, reader.read_buf(&mut data));
            let open = match output.ended.run_until_cancelled(read).await {
                Some(Ok(Ok(1..))) => output.send(data.into()).await.is_ok(),
                Some(Err(_elapsed)) => !may_expire,
                _ => false,
            };
            if !open {
                break;
            }
        }
        output.finish().await;
        // kubectl closes its side only after the error stream has ended.
        error.finish().await;
    };
    let mut upload = std::pin::pin!(upload);
    let mut download = std::pin::pin!(download);
    tokio::select! {
        () = &mut upload => download.await,
        // A WebSocket client learns of the end only when the session closes.
        () = &mut download => if protocol.transport == Transport::Spdy || output.ended.is_cancelled() {
            upload.await;
        },
    }
}
