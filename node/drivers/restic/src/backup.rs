//! New snapshots, of a directory or of a stream.

use crate::process::{Exit, local};
use crate::snapshot::{self, DUMP_TAG, FILES_TAG, REUSED_TAG, Snapshot, VOLUME_TAG};
use crate::{Result, Session};
use bytes::Bytes;
use futures_util::future::{Either, select};
use futures_util::{Stream, TryStreamExt};
use shoal_api_types::backup::StoredSnapshot;
use std::io::{self, Write};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::process::Command;
use std::sync::atomic::Ordering;
use std::time::SystemTime;
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;

/// What a list shows of a new snapshot.
#[derive(Clone, Default)]
pub struct Description {
    pub host: String,
    pub tags: Vec<String>,
    pub volumes: Vec<String>,
    pub dump: bool,
    /// Literal paths in the directory, which are left out.
    pub exclude: Vec<String>,
    /// A draft's id, and the number of files that have their path, size and mtime in it. Their data is taken from there.
    pub draft: Option<(String, u64)>,
}

/// restic records `PWD` as the snapshot's path, and groups snapshots by it. This one is the same on every node.
const TOP: &str = "/proc/self/cwd";

impl Session {
    /// The entries of `directory`, which must not change meanwhile, become the snapshot's top level.
    pub async fn back_up_directory(
        &self,
        directory: &Path,
        description: Description,
    ) -> Result<StoredSnapshot> {
        let top = directory.to_owned();
        let excluded = Vec::from_iter(description.exclude.iter().map(|path| top.join(path)));
        let files = shoal_node_spawn::spawn_blocking(move || count_files(top, &excluded)).await;
        let files = files
            .map_err(local("count the files"))?
            .map_err(local("count the files"))?;
        let (command, snapshot) = self.directory_command(directory, description, &files.to_string())?;
        self.conclude(self.run(command).await?, snapshot).await
    }

    pub(crate) fn directory_command(
        &self,
        directory: &Path,
        description: Description,
        files: &str,
    ) -> Result<(Command, Snapshot)> {
        let (mut command, snapshot) = self.backup_command(description, files)?;
        command.arg(".").current_dir(directory).env("PWD", TOP);
        Ok((command, snapshot))
    }

    /// Saves `input` as one file, unless it ends with an error.
    pub async fn back_up_stream(
        &self,
        file: &str,
        input: impl Stream<Item = Result<Bytes>>,
        description: Description,
    ) -> Result<StoredSnapshot> {
        let (mut command, snapshot) = self.backup_command(description, "1")?;
        let (mut socket, stdin) = input_socket().map_err(local("create a socket"))?;
        command.args(["--stdin", "--stdin-filename", file]).stdin(stdin);
        let process = self.start(command).await?;
        let (waits, interrupt) = (process.waits_for_us.clone(), process.interrupter()?);
        let feed = async move {
            let mut input = pin!(input);
            loop {
                waits.store(true, Ordering::Relaxed);
                let piece = input.try_next().await;
                waits.store(false, Ordering::Relaxed);
                match piece {
                    Ok(Some(piece)) if socket.write_all(&piece).await.is_ok() => {}
                    // restic has ended, and reports why.
                    Ok(Some(_)) => return Ok(socket),
                    Ok(None) => {
                        return socket
                            .shutdown()
                            .await
                            .map(|()| socket)
                            .map_err(local("end restic's input"));
                    }
                    Err(error) => {
                        interrupt();
                        return Err(error);
                    }
                }
            }
        };
        let exit = match select(pin!(feed), pin!(process.finish())).await {
            // The socket stays open until restic has read its end.
            Either::Left((fed, exit)) => {
                let exit = exit.await?;
                Exit {
                    result: fed.and(exit.result),
                    ..exit
                }
            }
            Either::Right((exit, _)) => exit?,
        };
        self.conclude(exit, snapshot).await
    }

    fn backup_command(&self, description: Description, files: &str) -> Result<(Command, Snapshot)> {
        let Description {
            host,
            mut tags,
            volumes,
            dump,
            exclude,
            draft,
        } = description;
        tags.extend(volumes.iter().map(|name| format!("{VOLUME_TAG}{name}")));
        tags.extend(dump.then(|| DUMP_TAG.to_owned()));
        tags.push(format!("{FILES_TAG}{files}"));
        let mut command = self.writing(&["backup", "--json", "--no-scan", "--host", &host])?;
        match &draft {
            Some((id, _)) => command.args(["--ignore-inode", "--ignore-ctime", "--parent", id]),
            // Reads every file: one that is written through a mapping can change without a new time or size.
            None => command.arg("--force"),
        };
        tags.extend(draft.map(|(_, reused)| format!("{REUSED_TAG}{reused}")));
        command.args(
            exclude
                .iter()
                .map(|path| format!("--exclude={TOP}/{}", escape_pattern(path))),
        );
        command.args(tags.iter().flat_map(|tag| ["--tag", tag]));
        Ok((
            command,
            Snapshot {
                time: SystemTime::now().into(),
                hostname: host,
                tags,
                ..Default::default()
            },
        ))
    }

    async fn conclude(&self, exit: Exit, snapshot: Snapshot) -> Result<StoredSnapshot> {
        let saved = snapshot::parse_summary(&exit.output).map(|summary| {
            StoredSnapshot::from(Snapshot {
                id: summary.snapshot_id.clone(),
                summary: Some(summary),
                ..snapshot
            })
        });
        match (self.output(exit).await, saved) {
            (Ok(_), Some(saved)) if saved.complete => Ok(saved),
            (result, saved) => {
                // A user of restic alone would take it for the latest backup.
                let _ = self.forget(saved.map(|saved| saved.id).as_slice(), false).await;
                result.and(Err(local("verify the snapshot")(
                    "restic did not save every file",
                )))
            }
        }
    }
}

/// restic takes a closed pipe for the end of its input, and saves a truncated file. Our end of this socket has an unread
/// byte, so closing it fails restic's read, even when the daemon is killed. Only a shutdown ends the input.
fn input_socket() -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, mut theirs) = std::os::unix::net::UnixStream::pair()?;
    theirs.write_all(&[0])?;
    ours.set_nonblocking(true)?;
    Ok((UnixStream::from_std(ours)?, theirs.into()))
}

fn escape_pattern(path: &str) -> String {
    let escaped = path
        .chars()
        .flat_map(|c| "\\*?[]".contains(c).then_some('\\').into_iter().chain([c]));
    escaped.collect()
}

/// By path, as restic reads them: only the daemon can reach the tree, and no link is followed.
fn count_files(top: PathBuf, excluded: &[PathBuf]) -> io::Result<u64> {
    let (mut count, mut levels) = (0, vec![top.read_dir()?]);
    while let Some(level) = levels.last_mut() {
        match level.next().transpose()? {
            Some(entry) if excluded.contains(&entry.path()) => {}
            Some(entry) if entry.file_type()?.is_dir() => levels.push(entry.path().read_dir()?),
            Some(entry) => count += u64::from(entry.file_type()?.is_file()),
            None => drop(levels.pop()),
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_shutdown_ends_the_input() {
        let read = |stdin: OwnedFd| io::read_to_string(std::fs::File::from(stdin));
        let (mut socket, stdin) = input_socket().unwrap();
        socket.write_all(b"part").await.unwrap();
        drop(socket);
        assert!(read(stdin).is_err());

        let (mut socket, stdin) = input_socket().unwrap();
        socket.write_all(b"whole").await.unwrap();
        socket.shutdown().await.unwrap();
        assert_eq!(read(stdin).unwrap(), "whole");
    }
}
