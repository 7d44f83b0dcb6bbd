//! A version's files as a stream.

use super::refusal;
use crate::Jobs;
use crate::error::{Result, failed};
use crate::manifest::{MANIFEST, Manifest};
use futures_util::{StreamExt, TryStreamExt, stream};
use shoal_api_backend::{BoxStream, Bytes};
use shoal_api_types::backup::{FailureKind, Job, JobError, Operation, Origin, snapshot_entry};
use shoal_node_drivers_restic::Session;
use shoal_node_volumes::SQLITE_JOURNALS;

impl Jobs {
    /// A dump, a file, or a directory as a tar archive.
    pub(crate) async fn read(&self, job: Job) -> Result<BoxStream<Result<Bytes>>> {
        let mut rest: BoxStream<Result<Bytes>> = match job.operation {
            Operation::ReadDump { snapshot } => {
                return crate::dump::read(&self.session(&job.repository).await?, &snapshot).await;
            }
            Operation::Read {
                origin: Origin::Snapshot(id),
                name,
                mut path,
            } => {
                let session = self.session(&job.repository).await?;
                if name.starts_with('/')
                    && path.is_empty()
                    && manifest(&session, &id)
                        .await?
                        .get(&name)
                        .is_some_and(|saved| saved.file)
                {
                    path = base_name(&name).to_owned();
                }
                let directory = format!("{id}:/{}", snapshot_entry(&name));
                let mut rest = session.stream(&directory, &path).await?;
                let first = rest.try_next().await?;
                check_no_journal(&session, &directory, &path, first.as_deref().unwrap_or_default()).await?;
                Box::pin(stream::iter(first.map(Ok)).chain(rest))
            }
            Operation::Read {
                origin: Origin::Kept(until),
                name,
                path,
            } => Box::pin(
                self.table()
                    .read_kept(&name, until, &path)
                    .await
                    .map_err(refusal)?
                    .map_err(refusal),
            ),
            Operation::Read {
                origin: Origin::Empty,
                ..
            } => {
                return Err(JobError::new(
                    FailureKind::Config,
                    "the empty version has no files: omit -o",
                ));
            }
            _ => {
                return Err(JobError::new(
                    FailureKind::Config,
                    "a standby's copy keeps changing: copy it with --as, and read that",
                ));
            }
        };
        // A later error reaches an HTTP client without its text.
        let first = rest.try_next().await?;
        Ok(Box::pin(stream::iter(first.map(Ok)).chain(rest)))
    }
}

/// Refuses a saved SQLite file, which begins with `head`, if a part of its data is in a journal beside it.
pub(super) async fn check_no_journal(
    session: &Session,
    directory: &str,
    path: &str,
    head: &[u8],
) -> Result<()> {
    if !head.starts_with(b"SQLite format 3\0") {
        return Ok(());
    }
    for suffix in SQLITE_JOURNALS {
        let mut journal = session.stream(directory, &format!("{path}{suffix}")).await?;
        if let Ok(Some(_)) = journal.try_next().await {
            let why = format!(
                "the saved database {path} is whole only with {path}{suffix}: name their directory instead"
            );
            return Err(JobError::new(FailureKind::Config, why));
        }
    }
    Ok(())
}

pub(super) async fn manifest(session: &Session, id: &str) -> Result<Manifest> {
    serde_json::from_slice(&session.read(id, MANIFEST).await?)
        .map_err(failed("parse the snapshot's manifest"))
}

pub(super) fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}
