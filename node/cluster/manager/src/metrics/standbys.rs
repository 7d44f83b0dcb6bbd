//! The age and the cost of each standby copy.

use shoal_api_types::swarm::StandbyStatus;
use shoal_node_core_cluster::standby;
use shoal_node_metrics::{Labels, Scrape};
use shoal_raft_consensus::State;
use shoal_raft_objects::Now;

type Gauge = (&'static str, &'static str, fn(&StandbyStatus) -> Option<f64>);

const GAUGES: [Gauge; 7] = [
    (
        "shoal_standby_age_seconds",
        "Age of the last complete copy",
        |status| Some(status.point.as_ref()?.age as f64 / 1e9),
    ),
    (
        "shoal_standby_interval_seconds",
        "Interval between copies",
        |status| Some(status.interval as f64 / 1e9),
    ),
    (
        "shoal_standby_healthy",
        "Whether a complete copy exists and has no problem",
        |status| Some(f64::from(status.point.is_some() && status.problem.is_none())),
    ),
    (
        "shoal_standby_sent_bytes",
        "Size of the changes in the last round",
        |status| Some(status.point.as_ref()?.sent_bytes as f64),
    ),
    (
        "shoal_standby_freeze_seconds",
        "Duration of the freeze in the last round",
        |status| Some(status.point.as_ref()?.freeze_time as f64 / 1e9),
    ),
    (
        "shoal_standby_last_failover_timestamp_seconds",
        "Unix time of the last failover, or 0",
        |status| Some(status.last_promotion.as_ref().map_or(0, |past| past.at.seconds) as f64),
    ),
    (
        "shoal_standby_kept_volumes",
        "Volumes that are kept from before a failover",
        |status| Some(status.kept.len() as f64),
    ),
];

pub(super) fn add(out: &mut Scrape, state: &State, now: Now) {
    let mut all = standby::statuses(state, None, now);
    all.retain(|status| !status.service_id.is_empty());
    // Prometheus refuses a series that appears twice.
    all.dedup_by(|a, b| a.replica == b.replica);
    for (name, help, value) in GAUGES {
        let series = all.iter().filter_map(|status| {
            let labels = [
                ("service", &*status.service),
                ("replica", &status.replica),
                ("stack", &status.stack),
            ];
            Some((Labels::new(labels), value(status)?))
        });
        out.gauges(name, help, series);
    }
}
