//! restic's JSON for snapshots.
//!
//! restic also saves a snapshot when it could not read some files. So each has a tag with the number of files that it should
//! have, and is complete if restic's own count agrees. Unlike a tag that is added afterwards, this needs neither an exclusive
//! lock nor a target that allows deletion.

use crate::Result;
use crate::process::local;
use serde::Deserialize;
use shoal_api_types::Timestamp;
pub(crate) use shoal_api_types::backup::FILES_TAG;
use shoal_api_types::backup::{REPAIRED_TAG, StoredSnapshot};

/// The number of files whose data must come from a draft. If restic cannot load that, it reads their empty stand-ins.
pub(crate) const REUSED_TAG: &str = "reused=";
pub(crate) const VOLUME_TAG: &str = "volume=";
pub(crate) const DUMP_TAG: &str = "dump";

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Snapshot {
    pub id: String,
    pub time: Timestamp,
    pub hostname: String,
    pub tags: Vec<String>,
    pub summary: Option<Summary>,
    /// The snapshot from which restic has derived this one.
    pub original: String,
}

impl Snapshot {
    fn is_salvaged(&self) -> bool {
        self.tags.iter().any(|tag| tag == REPAIRED_TAG)
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
pub(crate) struct Summary {
    /// Only in the output of a backup.
    pub snapshot_id: String,
    total_files_processed: u64,
    files_unmodified: u64,
    total_bytes_processed: u64,
    data_added_packed: u64,
}

impl From<Snapshot> for StoredSnapshot {
    fn from(from: Snapshot) -> Self {
        let is_salvaged = from.is_salvaged();
        let summary = from.summary.unwrap_or_default();
        let volumes = from.tags.iter().filter_map(|tag| tag.strip_prefix(VOLUME_TAG));
        let mut reused = from.tags.iter().filter_map(|tag| tag.strip_prefix(REUSED_TAG));
        Self {
            id: from.id,
            time: from.time,
            host: from.hostname,
            complete: reused.all(|count| count == summary.files_unmodified.to_string())
                && !is_salvaged
                && from
                    .tags
                    .contains(&format!("{FILES_TAG}{}", summary.total_files_processed)),
            volumes: volumes.map(str::to_owned).collect(),
            dump: from.tags.iter().any(|tag| tag == DUMP_TAG),
            bytes: summary.total_bytes_processed,
            added_bytes: summary.data_added_packed,
            tags: from.tags,
        }
    }
}

/// Oldest first. Omits the snapshots that users have made themselves, so that retention leaves those alone.
pub(crate) fn parse_list(output: &[u8]) -> Result<Vec<StoredSnapshot>> {
    let mut all: Vec<Snapshot> = serde_json::from_slice(output).map_err(local("parse restic's snapshots"))?;
    all.retain(|snapshot| snapshot.tags.iter().any(|tag| tag.starts_with(FILES_TAG)));
    all.sort_by_key(|snapshot| snapshot.time);
    Ok(all.into_iter().map(Into::into).collect())
}

/// The ids of the snapshots whose remains a repair has saved as new ones.
pub(crate) fn parse_replaced(output: &[u8]) -> Result<Vec<String>> {
    let all: Vec<Snapshot> = serde_json::from_slice(output).map_err(local("parse restic's snapshots"))?;
    let salvaged: Vec<_> = all.iter().filter(|new| new.is_salvaged()).collect();
    let replaced = all
        .iter()
        .filter(|old| salvaged.iter().any(|new| new.original == old.id));
    Ok(replaced.map(|old| old.id.clone()).collect())
}

pub(crate) fn parse_summary(output: &[u8]) -> Option<Summary> {
    let lines = output.rsplit(|byte| *byte == b'\n');
    lines
        .filter_map(|line| serde_json::from_slice::<Summary>(line).ok())
        .find(|summary| !summary.snapshot_id.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = r#"[
        {"id":"partial","time":"2026-01-01T01:00:00Z","tags":["files=3"],"summary":{"total_files_processed":2}},
        {"id":"whole","time":"2026-01-01T02:00:00+02:00","tags":["files=3"],"summary":{"total_files_processed":3}},
        {"id":"draft","time":"2026-01-01T02:00:00Z","tags":["files=draft"],"summary":{"total_files_processed":3}},
        {"id":"zeros","time":"2026-01-01T02:30:00Z","tags":["files=3","reused=2"],"summary":{"total_files_processed":3,"files_unmodified":1}},
        {"id":"foreign","time":"2026-01-01T03:00:00Z"}]"#;

    #[test]
    fn only_a_snapshot_with_all_files_is_complete() {
        let all = parse_list(LIST.as_bytes()).unwrap();
        let found: Vec<_> = all.iter().map(|one| (one.id.as_str(), one.complete)).collect();
        assert_eq!(
            found,
            [
                ("whole", true),
                ("partial", false),
                ("draft", false),
                ("zeros", false)
            ]
        );
        shoal_tests_mutate::mutations(&[LIST], 1000, |input| {
            drop((parse_list(input), parse_summary(input)))
        });
    }
}
