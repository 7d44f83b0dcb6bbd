//! The figures of start order, schedules and rebalancing. Only services that use these have series.

use shoal_api_types::swarm::{DependencyState, RunState};
use shoal_node_core_cluster::orchestrator::{depends, rebalance};
use shoal_node_metrics::{Labels, Scrape};
use shoal_raft_consensus::State;
use shoal_raft_objects::Service;

pub(super) fn add(out: &mut Scrape, state: &State, services: &[(&Service, &Labels)]) {
    let held = services
        .iter()
        .filter(|(service, _)| depends::is_held(state, service));
    let unmet = held.flat_map(|(service, labels)| {
        depends::statuses(state, service)
            .into_iter()
            .filter_map(move |status| {
                let word = match status.state {
                    DependencyState::Met => return None,
                    DependencyState::Waiting => "waiting",
                    DependencyState::Failed => "failed",
                };
                Some((
                    labels.with("dependency", &status.service).with("state", word),
                    1.0,
                ))
            })
    });
    out.gauges(
        "shoal_service_dependency_unmet",
        "A dependency that holds a service back",
        unmet,
    );
    let series = |value: fn(&Service) -> Option<f64>| {
        services
            .iter()
            .filter_map(move |(service, labels)| Some((*labels, value(service)?)))
    };
    out.gauges(
        "shoal_job_next_run_timestamp_seconds",
        "Unix time of a job's next scheduled run",
        series(|job| Some(job.next_run()?.0 as f64 / 1e9)),
    );
    out.gauges(
        "shoal_job_last_skipped_timestamp_seconds",
        "Unix time of the last scheduled run that was skipped",
        series(|job| Some(job.schedule.as_ref()?.last_skipped?.0 as f64 / 1e9)),
    );
    out.gauges(
        "shoal_job_last_run_success",
        "Whether the last run that has ended completed",
        series(|job| {
            let ended = job.runs.iter().rfind(|run| run.state != RunState::Running)?;
            Some(f64::from(ended.state == RunState::Completed))
        }),
    );
    out.gauges(
        "shoal_service_rebalancing",
        "Whether a rebalance is under way",
        series(|service| {
            service
                .rebalance
                .is_some()
                .then(|| f64::from(rebalance::is_running(service)))
        }),
    );
}
