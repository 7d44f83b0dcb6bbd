//! An exec or attach session: collects its streams, calls the runtime and reports the outcome.

use crate::connection::{Connection, Kind, OPEN_TIMEOUT, Stream};
use crate::handshake::{Protocol, Transport};
use crate::requests::Command;
use crate::{Runtime, Stdio, Streams, TerminalSize};
use bytes::Bytes;
use serde_json::json;
use std::collections::HashMap;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

/// Programs read the terminal's size when they start, but not every client sends one.
const FIRST_SIZE_TIMEOUT: Duration = Duration::from_millis(250);
const SIZE_MESSAGE_MAX: usize = 1024;

pub(crate) async fn serve(
    runtime: &dyn Runtime,
    command: &Command,
    protocol: Protocol,
    connection: &Connection,
    incoming: mpsc::Receiver<Stream>,
) {
    let expected = expected_streams(command.stdio, protocol);
    let Ok(Some(opened)) = timeout(OPEN_TIMEOUT, collect(expected, incoming)).await else {
        return;
    };
    let (mut inputs, mut outputs, mut guards) = (HashMap::new(), HashMap::new(), Vec::new());
    for (kind, stream) in opened {
        if matches!(kind, Kind::Stdin | Kind::Resize) {
            inputs.insert(kind, stream.input);
        }
        outputs.insert(kind, stream.output);
        guards.push(stream.guard);
    }
    if protocol.transport != Transport::Spdy
        && let Some(first) = [Kind::Stdout, Kind::Stderr, Kind::Error]
            .iter()
            .find_map(|kind| outputs.get(kind))
    {
        // WebSocket clients take an empty message as the start of the session.
        let _ = first.send_chunk(Bytes::new()).await;
    }

    let (sizes, resize) = watch::channel(None);
    let resizer = inputs
        .remove(&Kind::Resize)
        .map(|input| AbortOnDropHandle::new(tokio::spawn(read_sizes(input, sizes.clone()))));
    if resizer.is_some() && command.arguments.is_some() {
        let _ = timeout(FIRST_SIZE_TIMEOUT, resize.clone().changed()).await;
    }
    let streams = Streams {
        stdin: inputs.remove(&Kind::Stdin),
        stdout: outputs.get(&Kind::Stdout).cloned(),
        stderr: outputs.get(&Kind::Stderr).cloned(),
        tty: command.stdio.tty,
        resize,
        disconnected: connection.disconnected.child_token(),
    };
    let outcome = match &command.arguments {
        Some(arguments) => runtime.exec(&command.container_id, arguments, streams).await,
        None => runtime.attach(&command.container_id, streams).await.map(|()| 0),
    };
    if let Some(error) = outputs.get(&Kind::Error) {
        let _ = error.send(encode_outcome(outcome, protocol.version).into()).await;
    }
    for output in outputs.values() {
        output.finish().await;
    }
}

fn expected_streams(stdio: Stdio, protocol: Protocol) -> Vec<Kind> {
    let resizable = protocol.version >= 3 || protocol.transport != Transport::Spdy;
    let kinds = [
        (Kind::Error, true),
        (Kind::Stdin, stdio.stdin),
        (Kind::Stdout, stdio.stdout),
        (Kind::Stderr, stdio.stderr),
        (Kind::Resize, stdio.tty && resizable),
    ];
    kinds
        .into_iter()
        .filter_map(|(kind, expected)| expected.then_some(kind))
        .collect()
}

async fn collect(
    mut missing: Vec<Kind>,
    mut incoming: mpsc::Receiver<Stream>,
) -> Option<Vec<(Kind, Stream)>> {
    let mut streams = Vec::new();
    while !missing.is_empty() {
        let stream = incoming.recv().await?;
        match missing.iter().position(|kind| stream.headers.kind == Some(*kind)) {
            Some(index) => streams.push((missing.swap_remove(index), stream)),
            None => stream.output.refuse().await,
        }
    }
    Some(streams)
}

/// Reads JSON objects, which frames may split anywhere, up to the first invalid one.
async fn read_sizes(mut input: mpsc::Receiver<Bytes>, sizes: watch::Sender<Option<TerminalSize>>) {
    let mut buffer = Vec::new();
    while buffer.len() <= SIZE_MESSAGE_MAX
        && let Some(data) = input.recv().await
    {
        buffer.extend_from_slice(&data);
        let mut objects = serde_json::Deserializer::from_slice(&buffer).into_iter();
        while let Some(Ok(size)) = objects.next() {
            sizes.send_replace(Some(size));
        }
        let parsed = objects.byte_offset();
        buffer.drain(..parsed);
    }
}

/// The content of the error stream: a Kubernetes `Status` since version 4, and before that an error message or nothing.
fn encode_outcome(outcome: Result<i32, String>, version: u8) -> String {
    let status = match outcome {
        Ok(0) => json!({"metadata": {}, "status": "Success"}),
        Ok(code) => json!({
            "metadata": {},
            "status": "Failure",
            "message": format!("command terminated with non-zero exit code: {code}"),
            "reason": "NonZeroExitCode",
            // Clients parse eight bits.
            "details": {"causes": [{"reason": "ExitCode", "message": u8::try_from(code).unwrap_or(u8::MAX).to_string()}]},
        }),
        Err(message) => json!({
            "metadata": {},
            "status": "Failure",
            "message": message,
            "reason": "InternalError",
            "details": {"causes": [{"message": message}]},
            "code": 500,
        }),
    };
    if version >= 4 {
        status.to_string()
    } else {
        status["message"].as_str().unwrap_or_default().to_owned()
    }
}
