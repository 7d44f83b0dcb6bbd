//! One round on the standby. The last point stays whole until the commit.

use crate::frames::{self, Call, Source, frame};
use crate::problem::{self, Result};
use crate::stored_point::StoredPoint;
use crate::succession;
use crate::worker::Worker;
use futures_util::StreamExt;
use shoal_api_backend::Error;
use shoal_api_types::event::STACK;
use shoal_api_types::swarm::StandbyProblem;
use shoal_api_wire::standby::frame::Content;
use shoal_api_wire::standby::{End, Frame, Ready};
use shoal_node_agent::boot_time;
use shoal_node_core_cluster::keys;
use shoal_node_core_cluster::standby::rules;
use shoal_node_volumes::{CopySpec, Round, pipe};
use shoal_raft_objects::standby::Point;
use shoal_raft_objects::{StandbyOrder, Time, codec};
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

pub async fn round(worker: &Worker, call: &mut Call) -> Result<()> {
    let received = worker.stop.run_until_cancelled(receive(worker, call)).await;
    let (round, stored) = received.ok_or_else(withdrawn)??;
    let id = worker.order().id;
    if !worker
        .node
        .orders
        .lock()
        .of(&id)
        .any(|order| rules::accepts_round(order, &call.peer))
    {
        return Err(withdrawn());
    }
    let metadata = serde_json::to_string(&stored).map_err(problem::failed)?;
    worker
        .node
        .on_disk(move |_| round.commit(metadata))
        .await
        .map_err(problem::of_store)
}

fn withdrawn() -> StandbyProblem {
    problem::unreachable("the managers have given it other orders")
}

async fn receive(worker: &Worker, call: &mut Call) -> Result<(Round, StoredPoint)> {
    let order = worker.order();
    let sources: Vec<Source> = codec::decode(&call.sources).map_err(problem::failed)?;
    if !rules::accepts_round(&order, &call.peer)
        || !sources.iter().map(|source| &source.name).eq(&order.volumes)
    {
        return Err(withdrawn());
    }
    let id = order.id.clone();
    let mut last = worker
        .node
        .on_disk(move |table| StoredPoint::load(table, &id))
        .await
        .map_err(problem::of_store)?;
    let outline = succession::admit(worker, &order, &sources, &mut last).await?;
    let versions = last.map(|last| last.versions).unwrap_or_default();
    let is_unknown =
        |source: &&Source| source.version.is_none() || source.version.as_ref() != versions.get(&source.name);
    let manifests: Vec<_> = sources
        .iter()
        .filter(is_unknown)
        .map(|source| source.name.clone())
        .collect();
    let (id, specs) = (
        order.id.clone(),
        sources
            .into_iter()
            .map(|source| spec_of(&order, source))
            .collect(),
    );
    let round = worker
        .node
        .on_disk(move |table| table.standbys().begin(id.as_str(), specs));
    let mut round = round.await.map_err(problem::of_store)?;

    let (ready_at, wall_time) = (boot_time(), UNIX_EPOCH.elapsed().unwrap_or_default());
    let ready = Ready {
        manifests: manifests.clone(),
    };
    frames::send(&call.outgoing, Ok(frame(Content::Ready(ready)))).await?;
    for volume in manifests {
        round = send_manifest(round, volume, &call.outgoing).await?;
    }
    let mut sent_bytes = 0;
    let commit = loop {
        let volume = match frames::next(&mut call.incoming).await? {
            Content::Pass(pass) => pass.volume,
            Content::Commit(commit) => break commit,
            _ => return Err(frames::unexpected()),
        };
        let store = move |pass| {
            round
                .receive(&volume, pass)
                .map(|()| round)
                .map_err(problem::of_store)
        };
        let bytes;
        (round, bytes) = frames::read_data(&mut call.incoming, store).await?;
        sent_bytes += bytes;
    };
    let delay = Duration::from_micros(commit.delay_us).min(boot_time().saturating_sub(ready_at));
    let point = Point {
        taken_at: Time((wall_time + delay).as_nanos() as i64),
        stopped_tasks: commit.stopped_tasks.into_iter().map(Into::into).collect(),
        sent_bytes,
        total_bytes: commit.total_bytes,
        freeze_time: Duration::from_micros(commit.freeze_us),
        ..outline
    };
    Ok((round, StoredPoint::new(point, ready_at + delay)))
}

/// Of the options, the volumes' driver accepts only the size.
fn spec_of(order: &StandbyOrder, source: Source) -> CopySpec {
    let stacks = order
        .templates
        .iter()
        .filter_map(|task| task.service.labels.get(STACK));
    let stacks: Vec<_> = stacks.map(String::as_str).collect();
    CopySpec {
        labels: keys::volume_labels(&source.name, source.labels, &stacks),
        name: source.name,
        options: source.options,
        // 0 would mean that the size is unknown.
        bytes: source.bytes.max(1),
    }
}

async fn send_manifest(
    mut round: Round,
    volume: String,
    outgoing: &mpsc::Sender<tonic::Result<Frame>>,
) -> Result<Round> {
    let (mut writer, mut chunks) = pipe::writer(CancellationToken::new());
    let written = pipe::thread(move || {
        round.manifest(&volume, &mut writer)?;
        writer.flush().map_err(Error::internal)?;
        Ok(round)
    });
    let written = written.map_err(problem::failed)?;
    while let Some(chunk) = chunks.next().await {
        frames::send(
            outgoing,
            Ok(frame(Content::Data(chunk.map_err(problem::failed)?))),
        )
        .await?;
    }
    let round = written.await.map_err(problem::of_store)?;
    frames::send(outgoing, Ok(frame(Content::End(End {})))).await?;
    Ok(round)
}
