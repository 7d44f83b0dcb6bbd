//! One stream of a WebSocket: an API request whose response is passed on as it arrives.

use crate::connection::Visitor;
use crate::proxy;
use crate::reply::{Request, Response};
use crate::sessions::Session;
use axum::body::Body;
use bytes::Bytes;
use futures_util::StreamExt;
use http::{HeaderValue, Method, StatusCode, header};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::{Value, json};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::sync::mpsc;
use tokio_tungstenite::tungstenite::Message;
use tokio_util::io::ReaderStream;
use tokio_util::task::AbortOnDropHandle;

/// Input that a process does not read holds up the page's other messages, for this long at most.
const INPUT_TIMEOUT: Duration = Duration::from_secs(5);
const OUTPUT_BYTES_MAX: usize = 32 << 10;

/// The page's request for a stream.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Open {
    #[serde(rename = "Open")]
    pub id: u32,
    method: String,
    path: String,
    body: Option<Value>,
    #[serde(default)]
    upgrade: bool,
}

impl Open {
    fn into_request(self) -> Result<Request, String> {
        let method = Method::from_bytes(self.method.as_bytes()).map_err(|error| error.to_string())?;
        let body = self.body.map_or_else(Body::empty, |body| body.to_string().into());
        let mut request = proxy::new_request(method, &self.path, body).map_err(|refusal| refusal.message)?;
        let headers = request.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
        if self.upgrade {
            headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
            headers.insert(header::UPGRADE, HeaderValue::from_static("tcp"));
        }
        Ok(request)
    }
}

/// Dropping it ends the request.
pub(crate) struct Stream {
    input: mpsc::Sender<Bytes>,
    accepts_input: bool,
    task: AbortOnDropHandle<()>,
}

impl Stream {
    pub fn open(open: Open, visitor: Visitor, session: Arc<Session>, output: Output) -> Self {
        let (input, mut inputs) = mpsc::channel(1);
        let accepts_input = open.upgrade;
        let task = shoal_node_spawn::spawn(async move {
            let result = run(open, &visitor, &session, &mut inputs, &output).await;
            output.close(result).await;
        });
        Self {
            input,
            accepts_input,
            task: AbortOnDropHandle::new(task),
        }
    }

    pub fn is_open(&self) -> bool {
        !self.task.is_finished()
    }

    pub async fn write(&self, input: Bytes) -> Result<(), String> {
        if !self.accepts_input {
            return Err("the stream takes no input".into());
        }
        match tokio::time::timeout(INPUT_TIMEOUT, self.input.send(input)).await {
            // A stream that has just ended reports that itself.
            Ok(_) => Ok(()),
            Err(_) => Err("the process does not read its input".into()),
        }
    }
}

async fn run(
    open: Open,
    visitor: &Visitor,
    session: &Session,
    inputs: &mut mpsc::Receiver<Bytes>,
    output: &Output,
) -> Result<(), String> {
    let response = proxy::send(visitor, session, open.into_request()?).await;
    let response = response.map_err(|refusal| refusal.message)?;
    let status = response.status();
    output
        .send_json(json!({"Opened": output.id, "Status": status.as_u16()}))
        .await;
    match status {
        StatusCode::SWITCHING_PROTOCOLS => splice(response, inputs, output).await,
        _ => output.copy(response.into_body().into_data_stream()).await,
    }
}

/// Copies in both directions until the output has ended.
async fn splice(
    response: Response,
    inputs: &mut mpsc::Receiver<Bytes>,
    output: &Output,
) -> Result<(), String> {
    let upgraded = hyper::upgrade::on(response)
        .await
        .map_err(|error| error.to_string())?;
    let (reader, mut writer) = tokio::io::split(TokioIo::new(upgraded));
    let copy_input = async {
        while let Some(input) = inputs.recv().await {
            // A process that has closed its input may still write.
            let _ = writer.write_all(&input).await;
        }
    };
    tokio::select! {
        result = output.copy(ReaderStream::with_capacity(reader, OUTPUT_BYTES_MAX)) => result,
        () = copy_input => Ok(()),
    }
}

/// Sends one stream's messages to the page, and waits while the socket's queue is full.
pub(crate) struct Output {
    id: u32,
    queue: mpsc::Sender<Message>,
}

impl Output {
    pub fn new(id: u32, queue: mpsc::Sender<Message>) -> Self {
        Self { id, queue }
    }

    pub async fn close(self, result: Result<(), String>) {
        let message = match result {
            Ok(()) => json!({"Closed": self.id}),
            Err(error) => json!({"Closed": self.id, "Error": error}),
        };
        self.send_json(message).await;
    }

    async fn copy<E: Display>(
        &self,
        mut pieces: impl futures_util::Stream<Item = Result<Bytes, E>> + Unpin,
    ) -> Result<(), String> {
        loop {
            let piece = match pieces.next().await {
                Some(Ok(piece)) => piece,
                Some(Err(error)) => return Err(format!("the stream was interrupted: {error}")),
                None => return Ok(()),
            };
            for part in piece.chunks(OUTPUT_BYTES_MAX) {
                self.send(Message::binary([&self.id.to_be_bytes()[..], part].concat()))
                    .await;
            }
        }
    }

    async fn send_json(&self, value: Value) {
        self.send(Message::text(value.to_string())).await;
    }

    async fn send(&self, message: Message) {
        // The queue closes only with the socket, which ends this stream too.
        let _ = self.queue.send(message).await;
    }
}
