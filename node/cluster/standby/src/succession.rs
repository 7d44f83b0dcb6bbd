//! Keeps a round from overwriting a point that it does not descend from, or that has the data from before a mass deletion.

use crate::frames::{self, Source};
use crate::problem::{self, Result};
use crate::stored_point::StoredPoint;
use crate::worker::Worker;
use shoal_node_core_cluster::standby::rules;
use shoal_raft_objects::StandbyOrder;
use shoal_raft_objects::standby::Point;

/// Of one volume. A queue that fills and drains must not fill the disk with kept copies.
const KEPT_MAX: usize = 3;

/// Returns the outline of the new point. Refuses the round, or sets `last` aside, unless the sources succeed it.
pub async fn admit(
    worker: &Worker,
    order: &StandbyOrder,
    sources: &[Source],
    last: &mut Option<StoredPoint>,
) -> Result<Point> {
    let (found, point) = (frames::versions(sources), last.as_ref().map(|last| &last.point));
    let new = Point {
        epoch: order.epoch,
        generation: order.generation,
        identities: frames::identities(sources),
        versions: found
            .iter()
            .map(|(name, version)| (name.clone(), version.next()))
            .collect(),
        ..Point::default()
    };
    rules::check_versions(
        &order.name,
        &rules::required_versions(point, order.epoch, order.replaced),
        &found,
    )?;
    rules::check_source(order, point, &new.identities)?;
    rules::check_backup_counts(order, &frames::backup_counts(sources))?;
    let is_worth_keeping = precedes_deletion(worker, point, sources).await;
    if last
        .take_if(|last| is_worth_keeping || !rules::succeeds(&new, &last.point, order.replaced))
        .is_some()
    {
        let id = order.id.clone();
        let kept = worker
            .node
            .on_disk(move |table| table.standbys().set_aside(id.as_str()))
            .await;
        let kept = kept.map_err(problem::of_store)?;
        tracing::warn!(replica = order.name, volumes = ?kept, "kept a replaced standby copy as locked volumes");
        worker.update(|progress| (progress.point, progress.kept) = (None, kept));
    }
    Ok(new)
}

/// False without room for both, since copying has to continue.
async fn precedes_deletion(worker: &Worker, last: Option<&Point>, sources: &[Source]) -> bool {
    let (node, bytes) = (
        &worker.node,
        sources
            .iter()
            .map(|source| source.bytes)
            .fold(0, u64::saturating_add),
    );
    // A volume that has left the set was not deleted.
    let has_shrunk = |last: &Point| {
        last.identities.len() <= sources.len() && rules::is_mass_deletion(last.total_bytes, bytes)
    };
    last.is_some_and(has_shrunk)
        && sources
            .iter()
            .all(|source| node.config.volumes.retired_as(&source.name).len() < KEPT_MAX)
        && node
            .on_disk(|table| table.spare_bytes())
            .await
            .is_ok_and(|spare| spare / 2 > bytes)
}
