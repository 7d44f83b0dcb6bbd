//! A container's log as lines with their times, out of the stream that the API gives.

use bytes::{Buf, Bytes, BytesMut};
use futures_util::StreamExt;
use shoal_api_backend::{Class, Containers, Logs};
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
    };
    let (send, receive) = mpsc::channel(LINES_AHEAD);
    let mut log = match containers.logs(name, request).await {
        Ok(log) => log,
        // Removed by a user or not made yet: it says nothing, and the service's other tasks are heard.
        Err(e) if e.class == Class::NotFound => return Ok(receive),
        Err(e) => return Err(TaskError::Fatal(e.to_string())),
    };
    tokio::spawn(async move {
        let mut splitter = Splitter::new(log.tty, options.details);
        while let Some(Ok(chunk)) = log.frames.next().await {
            for line in splitter.push(&chunk) {
                if send.send(line).await.is_err() {
                    return;
                }
            }
        }
        if let Some(last) = splitter.rest() {
            let _ = send.send(last).await;
        }
    });
    Ok(receive)
}

/// Cuts a stream into lines: raw with a terminal, Docker's frames without. Each line begins with its time, and with its
/// details where they were asked for.
struct Splitter {
    tty: bool,
    details: bool,
    held: BytesMut,
}

impl Splitter {
    fn new(tty: bool, details: bool) -> Splitter {
        Splitter {
            tty,
            details,
            held: BytesMut::new(),
        }
    }

    fn push(&mut self, chunk: &[u8]) -> Vec<LogLine> {
        self.held.extend_from_slice(chunk);
        let mut lines = Vec::new();
        if self.tty {
            while let Some(end) = self.held.iter().position(|b| *b == b'\n') {
                let line = self.held.split_to(end + 1).freeze();
                lines.extend(stamped(LogStream::Stdout, line, self.details));
            }
            return lines;
        }
        while self.held.len() >= 8 {
            let length =
                u32::from_be_bytes([self.held[4], self.held[5], self.held[6], self.held[7]]) as usize;
            if self.held.len() < 8 + length {
                break;
            }
            let stream = if self.held[0] == 2 {
                LogStream::Stderr
            } else {
                LogStream::Stdout
            };
            self.held.advance(8);
            lines.extend(stamped(stream, self.held.split_to(length).freeze(), self.details));
        }
        lines
    }

    /// What a terminal showed last, such as a prompt, has no line end.
    fn rest(self) -> Option<LogLine> {
        self.tty
            .then(|| stamped(LogStream::Stdout, self.held.freeze(), self.details))
            .flatten()
    }
}

/// `2024-01-01T00:00:00.5Z text` → the time and the text. What has no time is passed on without one.
fn stamped(stream: LogStream, line: Bytes, with_details: bool) -> Option<LogLine> {
    if line.is_empty() {
        return None;
    }
    let space = line.iter().position(|b| *b == b' ');
    let time = space
        .and_then(|at| std::str::from_utf8(&line[..at]).ok())
        .and_then(|t| time::OffsetDateTime::parse(t, &time::format_description::well_known::Rfc3339).ok());
    Some(match (time, space) {
        (Some(time), Some(at)) => {
            let mut data = line.slice(at + 1..);
            let mut details = String::new();
            if with_details && let Some(end) = data.iter().position(|b| *b == b' ') {
                details = String::from_utf8_lossy(&data[..end]).into_owned();
                data.advance(end + 1);
            }
            LogLine {
                stream,
                timestamp: Time(i64::try_from(time.unix_timestamp_nanos()).unwrap_or(0)),
                details,
                data,
            }
        }
        _ => LogLine {
            stream,
            timestamp: Time::ZERO,
            details: String::new(),
            data: line,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_cut_anywhere_become_lines() {
        let mut frame = vec![2, 0, 0, 0, 0, 0, 0, 24];
        frame.extend_from_slice(b"1970-01-01T00:00:01Z ab\n");
        for cut in 0..frame.len() {
            let mut splitter = Splitter::new(false, false);
            let mut lines = splitter.push(&frame[..cut]);
            lines.extend(splitter.push(&frame[cut..]));
            let expected = LogLine {
                stream: LogStream::Stderr,
                timestamp: Time(1_000_000_000),
                details: String::new(),
                data: Bytes::from_static(b"ab\n"),
            };
            assert_eq!(lines, [expected], "cut at {cut}");
        }
        let mut tty = Splitter::new(true, false);
        assert_eq!(tty.push(b"no time\n")[0].data, Bytes::from_static(b"no time\n"));
        assert!(tty.push(b"1970-01-01T00:00:01Z $ ").is_empty());
        assert_eq!(tty.rest().unwrap().data, Bytes::from_static(b"$ "));
    }

    #[test]
    fn details_are_taken_off_the_line() {
        let mut splitter = Splitter::new(true, true);
        let lines = splitter.push(b"1970-01-01T00:00:01Z A=b,c=d said so\n1970-01-01T00:00:01Z  none\n");
        let shown = |line: &LogLine| {
            (
                line.details.clone(),
                String::from_utf8_lossy(&line.data).into_owned(),
            )
        };
        let expected = [("A=b,c=d", "said so\n"), ("", "none\n")];
        let found: Vec<_> = lines.iter().map(shown).collect();
        assert_eq!(found, expected.map(|(a, b)| (a.to_owned(), b.to_owned())));
    }
}
