//! One round on the owner. Nothing is frozen unless the standby is ready for the data.

use crate::frames::{self, QUEUE, Source, frame};
use crate::problem::{self, Result};
use crate::worker::{Worker, copy_id};
use futures_util::{StreamExt, TryFutureExt};
use shoal_api_backend::{Class, Error};
use shoal_api_types::swarm::StandbyProblemKind;
use shoal_api_wire::standby::frame::Content;
use shoal_api_wire::standby::{self, Begin, Commit, End, Frame};
use shoal_node_agent::boot_time;
use shoal_node_core_cluster::standby::rules;
use shoal_node_drivers_archive::{Mirror, data_bytes};
use shoal_node_points::{Pass, Point, Request};
use shoal_node_volumes::VolumeTable;
use shoal_raft_objects::codec;
use std::collections::BTreeMap;
use std::os::fd::AsFd;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

/// The unused time that the rate limit credits, which makes up for late timers.
const BURST: Duration = Duration::from_millis(50);

/// The block hashes of the standby's copy, by volume.
pub type Mirrors = BTreeMap<String, Mirror>;

/// `stopped_tasks` have ended, and no other container writes to the volumes.
pub async fn round(worker: &Worker, mirrors: &mut Mirrors, stopped_tasks: &[String]) -> Result<Point> {
    let order = worker.order();
    let versions: Vec<_> = order
        .volumes
        .iter()
        .map(|name| (name.clone(), mirrors.get(name).map(Mirror::version)))
        .collect();
    let sources = worker
        .node
        .on_disk(move |table| describe(table, versions))
        .await
        .map_err(problem::failed)?;
    let identities = frames::identities(&sources);
    let versions = frames::versions(&sources);
    rules::check_versions(&order.name, &order.versions, &versions)?;
    rules::check_source(&order, None, &identities)?;
    rules::check_backup_counts(&order, &frames::backup_counts(&sources))?;
    check_no_substitute(worker, order.volumes.clone()).await?;

    let (outgoing, queued) = mpsc::channel(QUEUE);
    let begin = Begin {
        copy: Some(copy_id(&order)),
        sources: codec::encode(&sources).map_err(problem::failed)?.into(),
    };
    frames::send(&outgoing, frame(Content::Begin(begin))).await?;
    let mut client = worker
        .link
        .connector
        .connect(&order.peer, &order.peer_addr)
        .map_err(problem::of_status)?;
    let response = frames::unless_stalled(client.send_point(ReceiverStream::new(queued))).await?;
    let mut incoming = response.map_err(problem::of_status)?.into_inner();
    let Content::Ready(ready) = frames::next(&mut incoming).await? else {
        return Err(frames::unexpected());
    };
    let ready_at = boot_time();
    for volume in ready.manifests {
        if !identities.contains_key(&volume) {
            return Err(frames::unexpected());
        }
        mirrors.remove(&volume);
        let read = |manifest| Mirror::from_manifest(manifest).map_err(problem::failed);
        mirrors.insert(volume, frames::read_data(&mut incoming, read).await?.0);
    }

    let request = Request {
        volumes: order.volumes,
        max_freeze: order.settings.max_freeze,
        previous: identities.clone(),
    };
    let (passes, captured) = mpsc::channel(1);
    let capturing = worker
        .node
        .config
        .points
        .changes(request, mirrors, passes)
        .map_err(problem::of_capture);
    let ((point, updated), ()) = tokio::select! {
        biased;
        // Only an error can arrive before the commit.
        early = incoming.message() => return Err(early.map_or_else(problem::of_status, |_| frames::closed())),
        sent = async { tokio::try_join!(capturing, send_passes(worker, captured, &outgoing)) } => sent?,
    };
    if point.identities != identities {
        return Err(problem::failed("a volume was replaced while it was copied"));
    }
    let total_bytes = sources.iter().map(|source| source.bytes).sum();
    if stopped_tasks.is_empty() {
        check_size(worker, identities.into_keys().collect(), total_bytes).await?;
    }
    // Between capture and commit: a disk with this version has the point's writes, and refused rounds cannot catch up.
    let advance = move |table: &VolumeTable| {
        versions
            .iter()
            .try_for_each(|(name, from)| table.advance_version(name, from))
    };
    worker.node.on_disk(advance).await.map_err(problem::failed)?;
    let commit = Commit {
        stopped_tasks: stopped_tasks.to_vec(),
        delay_us: point.boot_time.saturating_sub(ready_at).as_micros() as u64,
        freeze_us: point.frozen.as_micros() as u64,
        total_bytes,
    };
    frames::send(&outgoing, frame(Content::Commit(commit))).await?;
    drop(outgoing);
    let Content::Committed(_) = frames::next(&mut incoming).await? else {
        return Err(frames::unexpected());
    };
    *mirrors = updated;
    Ok(point)
}

/// A volume keeps its identity and its version while its own disk is not mounted.
async fn check_no_substitute(worker: &Worker, volumes: Vec<String>) -> Result<()> {
    let find = move |table: &VolumeTable| table.find_substitute(volumes);
    match worker.node.on_disk(find).await.map_err(problem::failed)? {
        None => Ok(()),
        Some(name) => Err(problem::new(
            StandbyProblemKind::SourceMissing,
            format!(
                "volume {name} has other files in the place of its data, so the standby copy is no longer updated: \
                 mount its disk, or see `shoal status`"
            ),
        )),
    }
}

/// The standby has decided by the `announced` size whether to keep its last point.
async fn check_size(worker: &Worker, volumes: Vec<String>, announced: u64) -> Result<()> {
    let measure = move |table: &VolumeTable| volumes.iter().map(|name| bytes_of(table, name)).sum();
    let bytes: u64 = worker.node.on_disk(measure).await.map_err(problem::failed)?;
    match rules::is_mass_deletion(announced, bytes) {
        true => Err(problem::failed(
            "most of the data was deleted while it was copied",
        )),
        false => Ok(()),
    }
}

fn bytes_of(table: &VolumeTable, name: &str) -> shoal_api_backend::Result<u64> {
    let top = std::fs::File::open(table.path(name)).map_err(Error::internal)?;
    Ok(data_bytes(top.as_fd()))
}

/// Leaves out missing volumes.
fn describe(
    table: &VolumeTable,
    versions: Vec<(String, Option<u64>)>,
) -> shoal_api_backend::Result<Vec<Source>> {
    let mut sources = Vec::new();
    for (name, version) in versions {
        match describe_volume(table, &name, version) {
            Ok(source) => sources.push(source),
            Err(error) if error.class == Class::NotFound => {}
            Err(error) => return Err(error.context(format!("could not read volume {name}"))),
        }
    }
    Ok(sources)
}

fn describe_volume(
    table: &VolumeTable,
    name: &str,
    version: Option<u64>,
) -> shoal_api_backend::Result<Source> {
    let (identity, volume) = (table.identity(name)?, table.get(name)?);
    Ok(Source {
        name: name.to_owned(),
        identity,
        labels: volume.labels,
        options: volume.options,
        bytes: bytes_of(table, name)?,
        version,
        volume_version: Some(table.version(name)?),
        backup_count: table.count_of(name),
    })
}

async fn send_passes(
    worker: &Worker,
    mut passes: mpsc::Receiver<Pass>,
    outgoing: &mpsc::Sender<Frame>,
) -> Result<()> {
    let mut due = Instant::now();
    while let Some(Pass { volume, mut tar }) = passes.recv().await {
        frames::send(outgoing, frame(Content::Pass(standby::Pass { volume }))).await?;
        while let Some(chunk) = tar.next().await {
            let chunk = chunk.map_err(problem::failed)?;
            // A new rate also applies to the round in progress.
            let rate = worker.order.borrow().settings.rate;
            if let Some(rate) = rate {
                due = due.max(Instant::now() - BURST)
                    + Duration::from_secs_f64(chunk.len() as f64 / rate.max(1) as f64);
                tokio::time::sleep_until(due).await;
            }
            frames::send(outgoing, frame(Content::Data(chunk))).await?;
        }
        frames::send(outgoing, frame(Content::End(End {}))).await?;
    }
    Ok(())
}
