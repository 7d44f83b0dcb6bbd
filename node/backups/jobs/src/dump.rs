//! Snapshots of a command's output.
//!
//! An exit code of 0 does not prove that all output has arrived: the shim drops a reader that stalls. So the shell appends a
//! marker after the command has succeeded, and only output that ends with it is saved.

use crate::Jobs;
use crate::error::{Result, blocking, failed, no_point};
use futures_util::{StreamExt, TryStreamExt, stream};
use shoal_api_backend::{BoxStream, Bytes, Class, Execs};
use shoal_api_types::backup::{BackupJob, DumpCommand, FailureKind, JobError, JobReport, dump_entry};
use shoal_api_types::exec::{ExecCreateRequest, ExecStartRequest};
use shoal_api_types::transfer::VolumeIdentity;
use shoal_node_drivers_restic::{Description, Session};
use shoal_node_points as points;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;
use tokio::fs::File;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

/// The command is in the environment, which events do not show. Without `pipefail`, `pg_dump | gzip` would never fail.
const SCRIPT: &str = r#"if (set -o pipefail) 2>/dev/null; then set sh -o pipefail; elif command -v bash >/dev/null; then set bash -o pipefail; else set sh; fi; "$@" -c 'eval "$SHOAL_DUMP"' && printf %s "$SHOAL_DUMP_END""#;
const MARKER: &str = "shoal-dump-end-7c1f0b94e35a4d268f60";
/// Some tools first write a file, and print it at the end.
const SILENCE_MAX: Duration = Duration::from_secs(30 * 60);
/// A dump that never ends must leave time for the files, within the limit of the whole backup.
const SPOOLING_HOURS_MAX: u64 = 24;
const FRAME_BYTES_MAX: usize = 16 << 20;
const STDERR_BYTES_MAX: usize = 600;

/// A complete dump on the volumes' file system, which is deleted when this is dropped.
pub(crate) struct SpooledDump {
    pub path: PathBuf,
    _directory: Box<dyn Send + Sync>,
}

impl Jobs {
    pub(crate) async fn back_up_dump(
        &self,
        session: &Session,
        job: &BackupJob,
        dump: &DumpCommand,
    ) -> Result<JobReport> {
        let identities = self.continued_identities(job).await?;
        self.check_dumped_disks(job).await?;
        let description = Description {
            host: job.host.clone(),
            tags: job.tags.clone(),
            dump: true,
            ..Description::default()
        };
        let pieces = self.start_dump(dump).await?;
        let snapshot = session
            .back_up_stream(dump_entry(&[]), pieces, description)
            .await?;
        Ok(JobReport {
            snapshots: vec![snapshot],
            identities,
            ..Default::default()
        })
    }

    /// restic cannot read both a stream and files into one snapshot.
    pub(crate) async fn spool_dump(&self, job: &BackupJob, dump: &DumpCommand) -> Result<SpooledDump> {
        self.check_dumped_disks(job).await?;
        let limit = Duration::from_secs(SPOOLING_HOURS_MAX * 3600);
        let late = |_| Err(failure(format!("did not end within {SPOOLING_HOURS_MAX} hours")));
        let spooled = tokio::time::timeout(limit, self.write_dump(dump)).await;
        spooled.unwrap_or_else(late)
    }

    async fn write_dump(&self, dump: &DumpCommand) -> Result<SpooledDump> {
        const ATTEMPT: &str = "store the dump in the data root";
        let table = self.engine.volumes.table().clone();
        let stage = move || {
            table
                .driver()
                .stage("dump", BTreeMap::new())
                .map_err(failed(ATTEMPT))
        };
        let directory = blocking(stage).await?;
        let path = directory.path().join(dump_entry(&[]));
        let file = File::options()
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(&path)
            .await;
        let (mut file, mut pieces) = (file.map_err(failed(ATTEMPT))?, self.start_dump(dump).await?);
        while let Some(piece) = pieces.try_next().await? {
            if self.engine.volumes.table().spare_bytes() == Ok(0) {
                return Err(failed(ATTEMPT)(
                    "only the reserve for running containers is left: free some space",
                ));
            }
            file.write_all(&piece).await.map_err(failed(ATTEMPT))?;
        }
        file.flush().await.map_err(failed(ATTEMPT))?;
        Ok(SpooledDump {
            path,
            _directory: Box::new(directory),
        })
    }

    async fn start_dump(&self, dump: &DumpCommand) -> Result<stream::BoxStream<'_, Result<Bytes>>> {
        let request = ExecCreateRequest {
            attach_stdout: true,
            attach_stderr: true,
            env: vec![
                format!("SHOAL_DUMP={}", dump.command.0),
                format!("SHOAL_DUMP_END={MARKER}"),
            ]
            .into(),
            cmd: ["sh", "-c", SCRIPT].into_iter().map(String::from).collect(),
            ..Default::default()
        };
        let execs = &self.engine.execs;
        let not_started = |error| failure(format!("could not be started: {error}"));
        let id = execs
            .create(&dump.container, request)
            .await
            .map_err(not_started)?;
        // Dropping the stream then ends the command and its children.
        let start = ExecStartRequest {
            hang_up: true,
            ..Default::default()
        };
        let output = Output::new(execs.start(&id, start).await.map_err(not_started)?.stream);
        let pieces = stream::try_unfold((output, id), move |(mut output, id)| async move {
            match tokio::time::timeout(SILENCE_MAX, output.next()).await {
                Ok(Ok(piece)) => Ok(Some((piece, (output, id)))),
                Ok(Err(_)) => {
                    let code = execs.inspect(&id).await.ok().and_then(|exec| exec.exit_code);
                    output.check_end(code).map(|()| None)
                }
                Err(_) => Err(output.failure(&format!(
                    "wrote nothing for {} minutes",
                    SILENCE_MAX.as_secs() / 60
                ))),
            }
        });
        Ok(pieces.boxed())
    }

    /// Dumps of a database that has started on an empty volume must not expire the real ones.
    async fn continued_identities(&self, job: &BackupJob) -> Result<BTreeMap<String, VolumeIdentity>> {
        let (table, volumes) = (self.engine.volumes.table().clone(), job.volumes.clone());
        blocking(move || {
            let mut identities = BTreeMap::new();
            for (name, previous) in volumes {
                match (table.identity(&name), previous) {
                    (Ok(now), Some(previous)) if !now.continues(&previous) => {
                        return Err(no_point(points::Error::Recreated(name)));
                    }
                    (Ok(now), _) => drop(identities.insert(name, now)),
                    // A plugin's volume has no identity.
                    (Err(_), None) => {}
                    (Err(error), _) if error.class == Class::NotFound => {
                        return Err(no_point(points::Error::Missing(name)));
                    }
                    (Err(error), _) => return Err(failed("identify a volume")(error)),
                }
            }
            Ok(identities)
        })
        .await
    }
}

/// Waits for the first piece, since a later error reaches an HTTP client without its text.
pub(crate) async fn read(session: &Session, snapshot: &str) -> Result<BoxStream<Result<Bytes>>> {
    let snapshot = crate::jobs::find(session.snapshots().await?, snapshot)?;
    let mut rest = session
        .stream(&snapshot.id, dump_entry(&snapshot.volumes))
        .await?;
    let first = rest.try_next().await?;
    Ok(Box::pin(stream::iter(first.map(Ok)).chain(rest)))
}

fn failure(what: String) -> JobError {
    JobError::new(FailureKind::Dump, format!("the dump command {what}"))
}

/// Splits an exec's frames.
struct Output<R> {
    frames: R,
    /// The last bytes of the standard output, which may be the marker.
    held: Vec<u8>,
    stderr: Vec<u8>,
    is_empty: bool,
}

impl<R: AsyncRead + Unpin> Output<R> {
    fn new(frames: R) -> Self {
        Self {
            frames,
            held: Vec::new(),
            stderr: Vec::new(),
            is_empty: true,
        }
    }

    /// Fails at the end of the frames too.
    async fn next(&mut self) -> io::Result<Bytes> {
        while self.held.len() <= MARKER.len() {
            let header = self.frames.read_u64().await?;
            let (is_stdout, length) = (header >> 56 == 1, header as u32 as usize);
            if length > FRAME_BYTES_MAX {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let buffer = if is_stdout {
                &mut self.held
            } else {
                &mut self.stderr
            };
            (&mut self.frames).take(length as u64).read_to_end(buffer).await?;
            self.stderr
                .drain(..self.stderr.len().saturating_sub(STDERR_BYTES_MAX));
        }
        self.is_empty = false;
        let last = self.held.split_off(self.held.len() - MARKER.len());
        Ok(std::mem::replace(&mut self.held, last).into())
    }

    fn check_end(&self, code: Option<i64>) -> Result<()> {
        Err(match (self.held == MARKER.as_bytes(), code) {
            (_, Some(code @ 1..)) => self.failure(&format!("exited with code {code}")),
            (false, _) => self.failure("was interrupted before all its output was read"),
            (true, _) if self.is_empty => self.failure("wrote nothing to its standard output"),
            (true, _) => return Ok(()),
        })
    }

    fn failure(&self, what: &str) -> JobError {
        match String::from_utf8_lossy(&self.stderr).trim() {
            "" => failure(what.to_owned()),
            stderr => failure(format!("{what}: {}", stderr.replace(char::is_control, " "))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt;

    fn split(frames: &[u8]) -> Result<Vec<u8>> {
        let (mut output, mut all) = (Output::new(frames), Vec::new());
        while let Some(Ok(piece)) = output.next().now_or_never() {
            all.extend(piece);
        }
        output.check_end(Some(0)).map(|()| all)
    }

    #[test]
    fn truncated_output_fails_despite_its_exit_code() {
        let frame = |(stream, text): (u8, &str)| {
            [&[stream, 0, 0, 0, 0, 0, 0, text.len() as u8], text.as_bytes()].concat()
        };
        let frames = [(1, "rows"), (1, &MARKER[..5]), (2, "notice"), (1, &MARKER[5..])]
            .map(frame)
            .concat();
        assert_eq!(split(&frames).unwrap(), b"rows");
        assert!((0..frames.len()).all(|end| split(&frames[..end]).is_err()));
        assert!(split(&frame((1, MARKER))).is_err());
        shoal_tests_mutate::mutations(&[frames], 1000, |input| {
            assert!(split(input).unwrap_or_default().len() <= input.len())
        });
    }
}
