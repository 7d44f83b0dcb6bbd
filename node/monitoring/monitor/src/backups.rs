//! The metrics of scheduled backups. Only the leader or a single host reports them, so that each appears once.

use shoal_api_types::Timestamp;
use shoal_api_types::backup::SourceStatus;
use shoal_node_membership::Swarm;
use shoal_node_metrics::{Labels, Scrape};
use std::time::UNIX_EPOCH;

type Gauge = (&'static str, &'static str, fn(&SourceStatus) -> Option<f64>);

const GAUGES: [Gauge; 8] = [
    (
        "shoal_backup_last_success_timestamp_seconds",
        "Unix time at which the last good backup began, or 0",
        |status| Some(status.source.last.as_ref().map_or(0, |last| last.time.seconds) as f64),
    ),
    (
        "shoal_backup_failed",
        "Whether the last attempt failed",
        |status| Some(status.source.failure.is_some().into()),
    ),
    (
        "shoal_backup_overdue",
        "Whether a backup is long past its time",
        |status| Some(status.overdue.into()),
    ),
    ("shoal_backup_paused", "Whether the target is paused", |status| {
        Some(status.paused.is_some().into())
    }),
    (
        "shoal_backup_check_failed",
        "Whether the last check of the repository failed",
        |status| Some(status.source.check_failure.is_some().into()),
    ),
    (
        "shoal_backup_size_bytes",
        "Size of the data in the last good backup",
        |status| Some(status.source.last.as_ref()?.bytes as f64),
    ),
    (
        "shoal_backup_duration_seconds",
        "Duration of the last good backup",
        |status| Some(status.source.last.as_ref()?.duration_ms as f64 / 1e3),
    ),
    (
        "shoal_backup_freeze_seconds",
        "Duration of the freeze for the last good backup",
        |status| Some(status.source.last.as_ref()?.frozen_ms as f64 / 1e3),
    ),
];

pub(crate) fn add(out: &mut Scrape, swarm: &Swarm) {
    let raft = swarm.member_status().and_then(|member| member.raft);
    if !raft.map_or(swarm.is_single_host(), |raft| raft.leader && raft.has_quorum) {
        return;
    }
    let now = Timestamp::from_unix(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as i64, 0);
    let (targets, sources) = (
        swarm.known().unwrap_or_default(),
        swarm.known().unwrap_or_default(),
    );
    let all = shoal_node_core_backup::statuses(&targets, &sources, now);
    for (name, help, value) in GAUGES {
        let series = all
            .iter()
            .filter(|status| status.source.active)
            .filter_map(|status| {
                let source = &status.source;
                let labels = [
                    ("name", &*source.name),
                    ("target", &source.target),
                    ("stack", &source.subject.stack),
                ];
                Some((Labels::new(labels), value(status)?))
            });
        out.gauges(name, help, series);
    }
}
