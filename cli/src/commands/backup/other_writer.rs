//! Finds that the original of a recovered or copied cluster still writes to its target.

use super::api::{self, BACKUPS};
use crate::format::created_at;
use crate::leaf::Session;
use anyhow::{Result, bail};
use serde_json::Value as Json;
use shoal_api_client::query;
use shoal_api_types::Timestamp;
use shoal_api_types::backup::{SnapshotSummary, Source, SourceKind, TargetSummary};

/// Refuses only on evidence, so a target that cannot be read passes.
pub async fn check(s: &Session, target: &TargetSummary) -> Result<()> {
    let name = &target.name;
    let is_state = |source: &Source| source.target == *name && source.subject.kind == SourceKind::Cluster;
    let mut sources = api::sources(s).await?.into_iter().map(|status| status.source);
    let Some(state) = sources.find(is_state) else {
        return Ok(());
    };
    let series = format!("{name}/{}", state.name);
    let path = query(&format!("{BACKUPS}/snapshots"), &[("name", series.as_str())]);
    let all: Vec<SnapshotSummary> = s.client.get(&path).await.unwrap_or_default();
    // A recovery creates the swarm anew, or on a single host the target.
    let swarm: Json = s.client.get("/swarm").await.unwrap_or_default();
    let formed: Timestamp = serde_json::from_value(swarm["CreatedAt"].clone()).unwrap_or_default();
    let own = state.last.as_ref().map(|last| last.snapshot.as_str());
    if let Some(time) = foreign_time(&all, own, formed.max(target.created_at)) {
        bail!(
            "could not resume {name}: another cluster wrote to it at {}, after this one was recovered or copied. \
             Do not resume in a rehearsal. If that cluster is gone, pass --yes",
            created_at(time.seconds)
        );
    }
    Ok(())
}

/// The time of the newest snapshot, if it is later than both the recovery and the last one that this cluster knows as its `own`.
fn foreign_time(all: &[SnapshotSummary], own: Option<&str>, recovered: Timestamp) -> Option<Timestamp> {
    let own = all.iter().find(|snapshot| Some(snapshot.id.as_str()) == own);
    let known = own.map_or(recovered, |own| own.time.max(recovered));
    let newest = all.iter().map(|snapshot| snapshot.time).max();
    newest.filter(|time| *time > known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_snapshot_after_the_recovery_or_the_copy_is_foreign() {
        let at = |seconds| Timestamp::from_unix(seconds, 0);
        let all = [("a", 10), ("b", 20), ("c", 30)].map(|(id, seconds)| SnapshotSummary {
            id: id.into(),
            time: at(seconds),
            ..SnapshotSummary::default()
        });
        // A recovered state never knows the snapshot that holds it, and may be an earlier one.
        assert_eq!(foreign_time(&all, Some("a"), at(35)), None);
        assert_eq!(foreign_time(&all, Some("a"), at(25)), Some(at(30)));
        // A copied server is as old as its original.
        assert_eq!(foreign_time(&all, Some("c"), at(1)), None);
        assert_eq!(foreign_time(&all, Some("b"), at(1)), Some(at(30)));
    }
}
