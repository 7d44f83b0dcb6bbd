//! A service's spec against the limits of `shoal_api_types::limits`.

use super::Invalid;
use crate::task::spec_bytes;
use shoal_api_types::limits::{self, Exceeded, Limit, check_labels};
use shoal_raft_objects::ServiceSpec;
use shoal_raft_objects::service::ModeKind;
use std::collections::BTreeMap;

/// `old` is the stored spec of an update. What it has above a limit may stay.
pub fn service_limits(spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), Invalid> {
    check(spec, old).map_err(|error| Invalid(error.to_string()))
}

fn check(spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), Exceeded> {
    let before = old.map(counts);
    for (at, (limit, count)) in counts(spec).into_iter().enumerate() {
        limit.check_update(count, before.map_or(0, |before| before[at].1))?;
    }
    let none = BTreeMap::new();
    check_labels(&spec.labels, old.map_or(&none, |old| &old.labels))?;
    if let Some(container) = &spec.task_template.container_spec {
        let old = old.and_then(|old| old.task_template.container_spec.as_ref());
        check_labels(&container.labels, old.map_or(&none, |old| &old.labels))?;
    }
    let (bytes, bytes_before) = (spec_bytes(spec), old.map_or(0, spec_bytes));
    limits::SPEC_BYTES.check_update(bytes, bytes_before)?;
    let total_before = old.map_or(0, replicas).saturating_mul(bytes_before);
    limits::TASK_BYTES.check_update(replicas(spec).saturating_mul(bytes), total_before)
}

/// How many tasks the service has in the end; one if that depends on the nodes.
fn replicas(spec: &ServiceSpec) -> u64 {
    match spec.mode.kind() {
        ModeKind::Replicated { replicas } => replicas,
        ModeKind::ReplicatedJob { total, .. } => total,
        ModeKind::Global | ModeKind::GlobalJob => 1,
    }
}

fn counts(spec: &ServiceSpec) -> [(Limit, u64); 9] {
    let task = &spec.task_template;
    let concurrent = spec
        .mode
        .replicated_job
        .as_ref()
        .and_then(|job| job.max_concurrent);
    let placement = task.placement.as_ref();
    let reserved = task.resources.as_ref().and_then(|r| r.reservations.as_ref());
    let len = |limit: Limit, len: usize| (limit, len as u64);
    [
        (limits::REPLICAS, replicas(spec)),
        (limits::REPLICAS, concurrent.unwrap_or(0)),
        len(
            limits::SERVICE_PORTS,
            spec.endpoint_spec.as_ref().map_or(0, |e| e.ports.len()),
        ),
        len(limits::NETWORKS, task.networks.len() + spec.networks.len()),
        len(limits::MOUNTS, task.mounts().count()),
        len(
            limits::SERVICE_FILES,
            task.secret_ids().chain(task.config_ids()).count(),
        ),
        len(limits::CONSTRAINTS, placement.map_or(0, |p| p.constraints.len())),
        len(limits::PREFERENCES, placement.map_or(0, |p| p.preferences.len())),
        len(
            limits::GENERIC_RESOURCES,
            reserved.map_or(0, |r| r.generic_resources.len()),
        ),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn spec(replicas: u64, labels: usize, env_bytes: usize) -> ServiceSpec {
        let labels: BTreeMap<_, _> = (0..labels).map(|n| (n.to_string(), "")).collect();
        let spec = json!({
            "Labels": labels, "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": {"Image": "web", "Env": ["x".repeat(env_bytes)]}},
        });
        serde_json::from_value(spec).unwrap()
    }

    #[test]
    fn a_refusal_names_the_limit() {
        let refusal = |spec: ServiceSpec| service_limits(&spec, None).unwrap_err().0;
        assert!(service_limits(&spec(100_000, 10, 1_000), None).is_ok());
        assert_eq!(
            refusal(spec(100_001, 0, 0)),
            "too many replicas: 100001, the limit is 100000"
        );
        assert_eq!(
            refusal(spec(1, 4_097, 0)),
            "too many labels: 4097, the limit is 4096"
        );
        assert!(refusal(spec(1, 0, 3 << 20)).contains("bytes in the service spec"));
        assert!(refusal(spec(1_000, 0, 1 << 20)).contains("replicas times spec size"));
    }

    #[test]
    fn a_stored_excess_may_stay_but_not_grow() {
        let old = spec(100_000_000, 5_000, 3 << 20);
        assert!(service_limits(&spec(100_000_000, 5_000, (3 << 20) + 9), Some(&old)).is_ok());
        assert!(service_limits(&spec(200_000, 4_500, 0), Some(&old)).is_ok());
        assert!(service_limits(&spec(100_000_001, 5_000, 0), Some(&old)).is_err());
        assert!(service_limits(&spec(1, 5_001, 0), Some(&old)).is_err());
    }
}
