//! The steps of a promotion, and the end of a copy. Each can be repeated.

use crate::node::Node;
use crate::problem;
use crate::stored_point::StoredPoint;
use crate::worker::{RETRY_MAX, RETRY_MIN, Worker};
use shoal_api_backend::Result;
use shoal_raft_objects::{StandbyId, StandbyOrder};

/// Repeats a step until it succeeds or its order is withdrawn. The step returns the volumes that it has set aside.
pub async fn complete<F: Future<Output = Result<Vec<String>>>>(worker: &Worker, step: impl Fn() -> F) {
    let mut pause = RETRY_MIN;
    while !worker.stop.is_cancelled() {
        match step().await {
            Ok(kept) => {
                worker
                    .update(|progress| (progress.done, progress.kept, progress.problem) = (true, kept, None));
                return;
            }
            Err(error) if pause == RETRY_MAX => worker.set_problem(Some(problem::failed(error))),
            Err(error) => {
                tracing::debug!(%error, "could not carry out an order for a standby copy; retrying")
            }
        }
        worker.stop.run_until_cancelled(tokio::time::sleep(pause)).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}

/// The stored order already refuses data and renewals, so this only finds the point to report.
pub async fn fence(worker: &Worker) -> Result<Vec<String>> {
    load_point(worker).await.map(|()| Vec::new())
}

pub async fn load_point(worker: &Worker) -> Result<()> {
    let id = worker.order().id;
    let point = worker
        .node
        .on_disk(move |table| StoredPoint::load(table, &id))
        .await;
    let point = point.map_err(|error| error.context("could not read the standby copy"))?;
    worker.update(|progress| progress.point = point);
    Ok(())
}

pub async fn activate(worker: &Worker) -> Result<Vec<String>> {
    let StandbyOrder { id, volumes, .. } = worker.order();
    let kept = worker
        .node
        .on_disk(move |table| table.standbys().activate(id.as_str(), &volumes))
        .await;
    kept.map_err(|error| error.context("could not activate the standby copy"))
}

pub async fn retire(worker: &Worker) -> Result<Vec<String>> {
    let (node, volumes) = (&worker.node, worker.order().volumes);
    for (container, _) in node.config.containers.writers(&volumes) {
        // If it still runs, the volumes are refused below.
        if let Err(error) = node.config.containers.kill(&container, "KILL").await {
            tracing::debug!(%error, container, "could not kill a container with replaced volumes");
        }
    }
    let kept = node.on_disk(move |table| table.standbys().retire(&volumes)).await;
    kept.map_err(|error| error.context("could not set the previous owner's volumes aside"))
}

pub async fn discard(worker: &Worker) -> Result<Vec<String>> {
    let StandbyOrder { id, spares, .. } = worker.order();
    let kept = worker.node.on_disk(move |table| match spares {
        true => table.standbys().set_aside(id.as_str()),
        false => table.standbys().discard(id.as_str()).map(|()| Vec::new()),
    });
    let mut kept = kept
        .await
        .map_err(|error| error.context("could not remove the standby copy"))?;
    if spares {
        add_earlier_kept(worker, &mut kept);
    }
    Ok(kept)
}

/// A daemon may have been killed between setting a copy aside and its report.
pub fn add_earlier_kept(worker: &Worker, kept: &mut Vec<String>) {
    let table = &worker.node.config.volumes;
    kept.extend(
        worker
            .order()
            .volumes
            .iter()
            .flat_map(|name| table.retired_as(name)),
    );
    kept.sort();
    kept.dedup();
}

pub async fn list_copies(node: &Node) -> Vec<StandbyId> {
    let ids = node.on_disk(|table| table.standbys().list()).await;
    let ids = ids.inspect_err(|error| tracing::warn!(%error, "could not list the standby copies"));
    ids.into_iter().flatten().map(Into::into).collect()
}

/// Hands a copy without an order to the user, since it may be the only one.
pub async fn set_aside(node: &Node, id: StandbyId) {
    match node
        .on_disk(move |table| table.standbys().set_aside(id.as_str()))
        .await
    {
        Ok(kept) if kept.is_empty() => {}
        Ok(kept) => tracing::warn!(volumes = ?kept, "kept an unused standby copy as locked volumes"),
        Err(error) => tracing::warn!(%error, "could not set an unused standby copy aside"),
    }
}
