//! A container's log as lines with their times, out of the stream that the API gives.

use futures_util::StreamExt;
use shoal_api_backend::{Class, Containers, LogSplitter, Logs};
use shoal_api_types::Timestamp;
use shoal_node_agent::{LogLine, LogOptions, LogStream, TaskError};
use shoal_raft_objects::Time;
use tokio::sync::mpsc;

/// Lines held while the reader is slow.
const LINES_AHEAD: usize = 64;

pub async fn read(
    containers: &dyn Containers,
    name: &str,
    options: LogOptions,
) -> Result<mpsc::Receiver<LogLine>, TaskError> {
    let since =
        (options.since != Time::ZERO).then(|| Timestamp::from_unix_nanos(i128::from(options.since.0)));
    let request = Logs {
        stdout: options.stdout,
        stderr: options.stderr,
        follow: options.follow,
        timestamps: true,
        details: options.details,
        tail: options.tail,
        since,
        until: None,
        joined: false,
        hide_env: false,
    };
    let (send, receive) = mpsc::channel(LINES_AHEAD);
    let mut log = match containers.logs(name, request).await {
        Ok(log) => log,
        // Removed by a user or not made yet: it says nothing, and the service's other tasks are heard.
        Err(e) if e.class == Class::NotFound => return Ok(receive),
        Err(e) => return Err(TaskError::Fatal(e.to_string())),
    };
    shoal_node_spawn::spawn(async move {
        let mut splitter = LogSplitter::new(log.tty, options.details);
        while let Some(Ok(chunk)) = log.frames.next().await
            && let Ok(lines) = splitter.push(&chunk)
        {
            for line in lines {
                if send.send(for_agent(line)).await.is_err() {
                    return;
                }
            }
        }
        if let Some(last) = splitter.rest() {
            let _ = send.send(for_agent(last)).await;
        }
    });
    Ok(receive)
}

fn for_agent(line: shoal_api_backend::LogLine) -> LogLine {
    LogLine {
        stream: if line.stderr {
            LogStream::Stderr
        } else {
            LogStream::Stdout
        },
        timestamp: Time(line.nanos),
        details: line.details,
        data: line.data,
    }
}
