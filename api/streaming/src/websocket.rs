//! Streams over WebSocket. The channels are fixed, and a message's first byte is its channel.

use crate::connection::{CHUNK_MAX, Connection, Headers, Input, Kind, LINGER_TIMEOUT, Outgoing, Stream};
use crate::requests::Request;
use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use futures_util::{SinkExt, StreamExt};
use std::io;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};

/// Client libraries send a whole file as one message.
const MESSAGE_MAX: usize = 32 << 20;
/// A message on this channel names another whose input has ended.
const FINISH_CHANNEL: u8 = 255;

pub(crate) async fn run(
    socket: BufReader<TcpStream>,
    base64: bool,
    request: &Request,
    connection: &Connection,
    mut outgoing: mpsc::Receiver<Outgoing>,
    opened: mpsc::Sender<Stream>,
) -> io::Result<()> {
    let config = WebSocketConfig::default()
        .read_buffer_size(CHUNK_MAX)
        .max_write_buffer_size(MESSAGE_MAX)
        .max_frame_size(Some(MESSAGE_MAX))
        .max_message_size(Some(MESSAGE_MAX));
    let (mut sink, mut source) = WebSocketStream::from_raw_socket(socket, Role::Server, Some(config))
        .await
        .split();
    let read = async {
        let mut inputs = open_channels(request, connection, opened).await?;
        while let Some(message) = source.next().await {
            let Some((channel, data)) = decode(message.map_err(io::Error::other)?, base64)? else {
                continue;
            };
            if channel == FINISH_CHANNEL
                && let Some(input) = data.first().and_then(|id| inputs.get_mut(usize::from(*id)))
            {
                input.finish();
            } else if let Some(input) = inputs.get(usize::from(channel)) {
                for chunk in data.chunks(CHUNK_MAX) {
                    input.deliver(data.slice_ref(chunk), connection).await;
                }
            }
        }
        Ok(())
    };
    let write = async {
        loop {
            match outgoing.recv().await {
                Some(Outgoing::Data(id, data, _permit)) => sink.send(encode(id as u8, &data, base64)).await?,
                Some(Outgoing::Ping(_)) => sink.send(Message::Ping(Bytes::new())).await?,
                Some(Outgoing::Accept(_) | Outgoing::Refuse(_) | Outgoing::Finish(_)) => {}
                Some(Outgoing::Close) | None => break,
            }
        }
        sink.send(Message::Close(Some(CloseFrame {
            code: CloseCode::Normal,
            reason: "".into(),
        })))
        .await?;
        tokio::time::sleep(LINGER_TIMEOUT).await;
        Ok::<_, tokio_tungstenite::tungstenite::Error>(())
    };
    tokio::select! {
        outcome = read => outcome,
        outcome = write => outcome.map_err(io::Error::other),
    }
}

async fn open_channels(
    request: &Request,
    connection: &Connection,
    opened: mpsc::Sender<Stream>,
) -> io::Result<Vec<Input>> {
    let channels: Vec<_> = match request {
        Request::Command(_) => [Kind::Stdin, Kind::Stdout, Kind::Stderr, Kind::Error, Kind::Resize]
            .map(|kind| (kind, None))
            .into(),
        Request::PortForward { ports, .. } => ports
            .iter()
            .flat_map(|port| [(Kind::Data, Some(*port)), (Kind::Error, Some(*port))])
            .collect(),
    };
    let mut inputs = Vec::new();
    for (id, (kind, port)) in (0u32..).zip(channels) {
        let request_id = port.map(|_| (id / 2).to_string());
        let (stream, input) = connection.open(
            id,
            Headers {
                kind: Some(kind),
                port,
                request_id,
            },
        );
        if let Some(port) = port {
            stream.output.send(port.to_le_bytes().to_vec().into()).await?;
        }
        // The session takes only the streams that were requested.
        let _ = opened.send(stream).await;
        inputs.push(input);
    }
    Ok(inputs)
}

fn decode(message: Message, base64: bool) -> io::Result<Option<(u8, Bytes)>> {
    if message.is_empty() || !(message.is_binary() || message.is_text()) {
        return Ok(None);
    }
    let data = message.into_data();
    if !base64 {
        return Ok(Some((data[0], data.slice(1..))));
    }
    let decoded = BASE64_STANDARD.decode(&data[1..]).map_err(io::Error::other)?;
    Ok(Some((data[0].wrapping_sub(b'0'), decoded.into())))
}

fn encode(channel: u8, data: &[u8], base64: bool) -> Message {
    if base64 {
        Message::text(format!(
            "{}{}",
            char::from(channel.wrapping_add(b'0')),
            BASE64_STANDARD.encode(data)
        ))
    } else {
        Message::binary([&[channel], data].concat())
    }
}
