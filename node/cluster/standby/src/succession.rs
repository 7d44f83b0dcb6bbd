//! Keeps a round from overwriting a point that it does not descend from.

use crate::frames::{self, Source};
use crate::problem::{self, Result};
use crate::stored_point::StoredPoint;
use crate::worker::Worker;
use shoal_node_core_cluster::standby::rules;
use shoal_raft_objects::StandbyOrder;
use shoal_raft_objects::standby::Point;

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
    if last
        .take_if(|last| !rules::succeeds(&new, &last.point, order.replaced))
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
