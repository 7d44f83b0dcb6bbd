//! A run is the backups that start together. They share its name, and those of one stack on one node share a point.

use shoal_api_types::Timestamp;
use shoal_api_types::backup::{FailureKind, Source, SourceStatus};

/// Bounds a job, and the containers that are frozen together.
const BATCH_MAX: usize = 32;
/// The services of a new stack appear one by one.
const FIRST_SPREAD_SECONDS: i64 = 20;

/// Its start in UTC. No snapshot's id has a dash.
pub fn name(now: Timestamp) -> String {
    let time = jiff::Timestamp::from_second(now.seconds).unwrap_or_default();
    format!(
        "{}.{:03}",
        time.strftime("%Y%m%d-%H%M%S"),
        now.nanoseconds / 1_000_000
    )
}

/// The runs to start. The longest wait comes first, so that frequent backups starve no others.
pub fn due(mut all: Vec<SourceStatus>, now: Timestamp) -> Vec<Vec<Source>> {
    all.sort_by_key(|status| status.next);
    let mut runs: Vec<Vec<Source>> = Vec::new();
    let is_first = |source: &Source| source.last.is_none() && source.failure.is_none();
    for SourceStatus { source, next, .. } in all {
        let Some(next) = next else { continue };
        let is_soon = is_first(&source) && next.seconds <= now.seconds + FIRST_SPREAD_SECONDS;
        if next > now && !is_soon {
            continue;
        }
        // A frequent backup must not wait for the upload of a nightly one.
        let joins =
            |first: &Source| share_stack(first, &source) && first.subject.schedule == source.subject.schedule;
        match runs.iter_mut().find(|run| joins(&run[0])) {
            Some(run) => run.push(source),
            None => runs.extend((next <= now).then(|| vec![source])),
        }
    }
    runs
}

/// Divides a run into the sources that share a job and a point.
pub fn batches(run: Vec<Source>) -> Vec<Vec<Source>> {
    // One whose point has failed would spoil that of the others.
    let is_sound = |source: &Source| {
        let kind = source.failure.as_ref().map(|failure| failure.kind);
        !matches!(kind, Some(FailureKind::Point | FailureKind::Discontinued))
    };
    let mut all: Vec<Vec<Source>> = Vec::new();
    for source in run {
        let joins = |first: &Source| {
            share_stack(first, &source)
                && first.subject.node_id == source.subject.node_id
                && is_sound(first)
                && is_sound(&source)
        };
        match all
            .iter_mut()
            .find(|batch| batch.len() < BATCH_MAX && joins(&batch[0]))
        {
            Some(batch) => batch.push(source),
            None => all.push(vec![source]),
        }
    }
    all
}

fn share_stack(a: &Source, b: &Source) -> bool {
    let (x, y) = (&a.subject, &b.subject);
    a.target == b.target && x.kind == y.kind && x.stack == y.stack && !x.stack.is_empty()
}
