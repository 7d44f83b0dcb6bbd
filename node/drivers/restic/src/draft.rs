//! A draft: a snapshot of files that may change meanwhile. It never counts as a backup, but another snapshot can build on it.

use crate::diagnosis::INCOMPLETE;
use crate::process::local;
use crate::snapshot;
use crate::{Description, Result, Session};
use serde::Deserialize;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::KEPT_DIRECTORY;
use std::path::Path;

/// In place of the number of files, so that no count makes the snapshot complete.
const DRAFT: &str = "draft";

/// A line of `restic ls`.
#[derive(Deserialize, Default)]
#[serde(default)]
pub struct DraftFile {
    #[serde(rename = "type")]
    kind: String,
    /// Begins with a slash. Bytes that are no UTF-8 are replaced.
    pub path: String,
    pub size: u64,
    pub inode: u64,
    pub mtime: Timestamp,
    pub ctime: Timestamp,
}

impl Session {
    /// Returns the draft's id. Files that vanish or cannot be read are left out.
    pub async fn save_draft(&self, directory: &Path, description: &Description) -> Result<String> {
        let description = Description {
            host: description.host.clone(),
            exclude: description.exclude.clone(),
            ..Description::default()
        };
        let (mut command, _) = self.directory_command(directory, description, DRAFT)?;
        command.args(["--exclude", KEPT_DIRECTORY]);
        let exit = self.run(command).await?;
        let output = match exit.code {
            Some(INCOMPLETE) => exit.output,
            _ => self.output(exit).await?,
        };
        let id = snapshot::parse_summary(&output).map(|summary| summary.snapshot_id);
        id.ok_or_else(|| local("upload the unchanging files")("restic has saved no snapshot"))
    }

    /// Passes each regular file to `take`.
    pub async fn list_draft(&self, id: &str, mut take: impl FnMut(DraftFile) -> Result<()>) -> Result<()> {
        let mut process = self
            .start(self.writing(&["--no-lock", "ls", "--json", "--", id])?)
            .await?;
        let mut line = Vec::new();
        loop {
            let piece = match process.next().await? {
                Ok(piece) => piece,
                Err(exit) => return self.output(exit).await.map(drop),
            };
            for part in piece.split_inclusive(|byte| *byte == b'\n') {
                line.extend_from_slice(part);
                if line.ends_with(b"\n") {
                    let file: DraftFile =
                        serde_json::from_slice(&line).map_err(local("parse restic's list of files"))?;
                    line.clear();
                    if file.kind == "file" {
                        take(file)?;
                    }
                }
            }
        }
    }
}
