//! `docker logs`.

use super::Containers;
use crate::error::{Error, Result, conflict, failed, internal, invalid, not_implemented, system};
use crate::logging::Records;
use crate::state::{Handle, View};
use futures_util::FutureExt;
use futures_util::stream::try_unfold;
use shoal_api_backend::{BoxStream, Bytes, LogStream, Logs, log_details};
use shoal_node_core_host::lifecycle::Phase;
use shoal_node_drivers_logs::{Line, ReadOptions, Stop, Stream, Time, read};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;

/// Pieces between the reading thread and the client; a slow client holds the reader back.
const PIECES_MAX: usize = 4;
/// Pieces are joined up to this length while they wait.
const PIECE_BYTES: usize = 64 * 1024;
/// Lines that share a frame do so up to this length, the size of Docker's own frames of an attach.
const FRAME_BYTES: usize = 32 * 1024;
/// A follower of a plugin ends this long after the later of the exit and the last record.
const PLUGIN_END_TIMEOUT: Duration = Duration::from_secs(2);

impl Containers {
    pub async fn logs(&self, reference: &str, options: Logs) -> Result<LogStream> {
        let handle = self.registry.get(reference)?;
        if !options.stdout && !options.stderr {
            return Err(invalid("Bad parameters: you must choose at least one stream"));
        }
        let view = handle.view();
        if matches!(view.phase(), Phase::Removing | Phase::Dead) {
            return Err(conflict(
                "can not get logs from container which is dead or marked for removal",
            ));
        }
        // Opened first, so that a follower misses nothing while the plugin fails to respond.
        let local = stream(&handle, &options);
        let logs = &self.actors.logs;
        let is_running = matches!(view.phase(), Phase::Running | Phase::Paused);
        let frames = match logs
            .read_plugin(&view.record, handle.dir(), is_running, read_options(&options))
            .await?
        {
            Some(records) => plugin_stream(&handle, options, records),
            None => local?,
        };
        Ok(LogStream {
            tty: view.record.config.tty,
            frames,
        })
    }
}

/// Ends the reading thread when the client has gone, and the watch over the container.
struct Guard {
    stop: Stop,
    watch: Option<AbortHandle>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.stop.stop();
        if let Some(watch) = &self.watch {
            watch.abort();
        }
    }
}

/// The log as bytes for a client.
pub(super) fn stream(handle: &Handle, options: &Logs) -> Result<BoxStream<Result<Bytes>>> {
    let view = handle.view();
    let (path, format) = crate::logging::readable(&view.record, handle.dir())
        .ok_or_else(|| not_implemented("configured logging driver does not support reading"))?;
    let mut reader = read(&path, format, read_options(options)).map_err(internal)?;
    let stop = reader.stopper();
    let guard = Guard {
        watch: options.follow.then(|| stop_with(handle, stop.clone())),
        stop,
    };
    let (sender, receiver) = mpsc::channel::<Result<Bytes>>(PIECES_MAX);
    let mut shape = Shape {
        options: options.clone(),
        labels: encoded_labels(handle),
        tty: view.record.config.tty,
        open: None,
    };
    let work = move || {
        loop {
            let mut piece = Vec::new();
            shape.open = None;
            let more = match reader.step(|line| shape.put(line, &mut piece)) {
                Ok(more) => more,
                Err(e) => {
                    let _ = sender.blocking_send(Err(internal(e)));
                    return;
                }
            };
            if !piece.is_empty() && sender.blocking_send(Ok(piece.into())).is_err() || !more {
                return;
            }
        }
    };
    std::thread::Builder::new()
        .name("logs".into())
        .stack_size(256 << 10)
        .spawn(work)
        .map_err(|e| failed("start a thread to read the log", e))?;
    Ok(joined(receiver, guard))
}

/// Joins the pieces that are waiting. `guard` lives as long as the stream.
fn joined(receiver: mpsc::Receiver<Result<Bytes>>, guard: impl Send + 'static) -> BoxStream<Result<Bytes>> {
    let state = (receiver, guard, None);
    Box::pin(try_unfold(
        state,
        |(mut receiver, guard, mut failure)| async move {
            if let Some(error) = failure {
                return Err::<_, Error>(error);
            }
            let Some(first) = receiver.recv().await.transpose()? else {
                return Ok(None);
            };
            let mut piece = Vec::from(first);
            while piece.len() < PIECE_BYTES
                && let Ok(more) = receiver.try_recv()
            {
                match more {
                    Ok(more) => piece.extend_from_slice(&more),
                    Err(error) => failure = Some(error),
                }
            }
            Ok(Some((Bytes::from(piece), (receiver, guard, failure))))
        },
    ))
}

fn read_options(options: &Logs) -> ReadOptions {
    ReadOptions {
        since: options.since.and_then(|t| t.system_time()),
        until: options.until.and_then(|t| t.system_time()),
        tail: options.tail,
        follow: options.follow,
    }
}

fn plugin_stream(handle: &Handle, options: Logs, records: Records) -> BoxStream<Result<Bytes>> {
    let (follow, tty) = (options.follow, handle.view().record.config.tty);
    let state = (
        records,
        Shape {
            options,
            labels: encoded_labels(handle),
            tty,
            open: None,
        },
        run_ended(handle).shared(),
    );
    Box::pin(try_unfold(
        state,
        move |(mut records, mut shape, ended)| async move {
            let mut piece = Vec::new();
            shape.open = None;
            while piece.is_empty() {
                let next = tokio::select! {
                    next = records.next() => next,
                    () = ended.clone().then(|()| tokio::time::sleep(PLUGIN_END_TIMEOUT)), if follow => Ok(None),
                };
                let Some(entries) =
                    next.map_err(|error| system(format!("read the log from its plugin: {error}")))?
                else {
                    return Ok(None);
                };
                for entry in entries {
                    let nanos = entry
                        .time
                        .duration_since(UNIX_EPOCH)
                        .unwrap_or_default()
                        .as_nanos() as u64;
                    let line = Line {
                        stream: entry.stream,
                        time: Time::Nanos(nanos),
                        text: &entry.line,
                        attrs: &[],
                        piece: None,
                        number: 0,
                    };
                    shape.put(&line, &mut piece);
                }
            }
            Ok::<_, Error>(Some((Bytes::from(piece), (records, shape, ended))))
        },
    ))
}

/// A follower reads to the end of the log once the present run is over, as with Docker: Compose follows each run anew, and would
/// show the lines of the next one twice.
fn stop_with(handle: &Handle, stop: Stop) -> AbortHandle {
    shoal_node_spawn::spawn(run_ended(handle).map(move |()| stop.stop())).abort_handle()
}

fn run_ended(handle: &Handle) -> impl Future<Output = ()> + Send + use<> {
    let mut watch = handle.watch();
    let exits = watch.borrow().state.exits;
    async move {
        let over = |view: &Arc<View>| view.gone || !view.phase().is_live() || view.state.exits > exits;
        let _ = watch.wait_for(over).await.map(drop);
    }
}

fn encoded_labels(handle: &Handle) -> Vec<String> {
    handle
        .view()
        .record
        .config
        .labels
        .iter()
        .map(log_details::encode)
        .collect()
}

struct Shape {
    options: Logs,
    labels: Vec<String>,
    tty: bool,
    /// The frame that may go on: its stream, and where it begins.
    open: Option<(u8, usize)>,
}

impl Shape {
    /// A frame for each record, as Docker has it, however many of them go out in one piece; fewer for those who do not see
    /// them.
    fn put(&mut self, line: &Line<'_>, out: &mut Vec<u8>) {
        let (wanted, number) = match line.stream {
            Stream::Stdout => (self.options.stdout, 1u8),
            Stream::Stderr => (self.options.stderr, 2),
        };
        if !wanted {
            return;
        }
        let joins = |begin: usize| self.options.joined && out.len() - begin + line.text.len() < FRAME_BYTES;
        let begin = match self.open {
            Some((stream, begin)) if stream == number && joins(begin) => begin,
            _ => {
                let begin = out.len();
                if !self.tty {
                    out.extend_from_slice(&[number, 0, 0, 0, 0, 0, 0, 0]);
                }
                begin
            }
        };
        self.open = Some((number, begin));
        if self.options.timestamps {
            line.time.push_fixed(out);
            out.push(b' ');
        }
        if self.options.details {
            let mut details = details(line.attrs);
            if self.options.hide_env {
                details = log_details::hide_env(&details, &self.labels);
            }
            out.extend(details.bytes());
            out.push(b' ');
        }
        out.extend_from_slice(line.text);
        if !self.tty {
            let length = u32::try_from(out.len() - begin - 8).unwrap_or(u32::MAX);
            out[begin + 4..begin + 8].copy_from_slice(&length.to_be_bytes());
        }
    }
}

/// `key=value,key=value`, by key.
fn details(attrs: &[u8]) -> String {
    if attrs.is_empty() {
        return String::new();
    }
    let attrs: BTreeMap<String, String> = serde_json::from_slice(attrs).unwrap_or_default();
    attrs
        .iter()
        .map(log_details::encode)
        .collect::<Vec<_>>()
        .join(",")
}

#[cfg(test)]
mod tests {
    use super::{Logs, Shape};
    use shoal_node_drivers_logs::{Line, Stream, Time};

    fn shaped(joined: bool) -> Vec<(u8, String)> {
        let options = Logs {
            stdout: true,
            stderr: true,
            joined,
            ..Logs::default()
        };
        let mut shape = Shape {
            options,
            labels: Vec::new(),
            tty: false,
            open: None,
        };
        let mut out = Vec::new();
        for (stream, text) in [
            (Stream::Stdout, "a\n"),
            (Stream::Stdout, "b\n"),
            (Stream::Stderr, "c\n"),
            (Stream::Stdout, "d\n"),
        ] {
            let line = Line {
                stream,
                time: Time::Nanos(0),
                text: text.as_bytes(),
                attrs: &[],
                piece: None,
                number: 0,
            };
            shape.put(&line, &mut out);
        }
        let mut frames = Vec::new();
        let mut rest = &out[..];
        while let Some((head, tail)) = rest.split_first_chunk::<8>() {
            let length = u32::from_be_bytes([head[4], head[5], head[6], head[7]]) as usize;
            frames.push((head[0], String::from_utf8_lossy(&tail[..length]).into_owned()));
            rest = &tail[length..];
        }
        frames
    }

    #[tokio::test]
    async fn a_read_error_follows_the_pieces_before_it() {
        use futures_util::StreamExt;
        let (sender, receiver) = tokio::sync::mpsc::channel(3);
        for item in [Ok("a".into()), Ok("b".into()), Err(super::system("unreadable"))] {
            sender.try_send(item).unwrap();
        }
        drop(sender);
        let mut pieces = super::joined(receiver, ());
        assert_eq!(pieces.next().await.unwrap().unwrap(), "ab");
        assert!(pieces.next().await.unwrap().is_err());
    }

    #[test]
    fn a_line_is_a_frame_unless_nobody_looks_at_frames() {
        let frame = |stream, text: &str| (stream, text.to_owned());
        let each = [frame(1, "a\n"), frame(1, "b\n"), frame(2, "c\n"), frame(1, "d\n")];
        assert_eq!(shaped(false), each);
        assert_eq!(
            shaped(true),
            [frame(1, "a\nb\n"), frame(2, "c\n"), frame(1, "d\n")]
        );
    }
}
