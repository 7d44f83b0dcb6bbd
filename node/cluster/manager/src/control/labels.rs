//! Checks of Shoal's own labels on the cluster's objects, with the API's errors.

use crate::convert::service::invalid_argument;
use crate::feature_level::{self, Scope};
use crate::ledger::Ledger;
use shoal_api_backend::Result;
use shoal_api_types::Slice;
use shoal_api_types::container::Config;
use shoal_api_types::labels::{Level, SELINUX_RELABEL};
use shoal_api_types::mount::MountType;
use shoal_node_core_cluster::port_options::{self, LOCAL_FIRST, PROXY_PROTOCOL};
pub(super) use shoal_node_core_host::labels::Place;
use shoal_node_core_host::{binds, labels, selinux, volume_options};
use shoal_raft_objects::{FeatureLevel, ServiceSpec};
use std::borrow::Cow;
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// For a new object.
pub(super) fn check(place: Place, given: &Labels) -> Result<()> {
    check_change(place, given, &Labels::new())
}

pub(super) fn check_change(place: Place, given: &Labels, stored: &Labels) -> Result<()> {
    labels::check(place, given, stored).map_err(|why| invalid_argument(&why))
}

/// Checks a service's labels. Returns the spec for further validation: without the labels of ours that are already stored,
/// so that a wrong one does not block an unrelated update.
pub(super) fn check_service<'a>(
    spec: &'a ServiceSpec,
    old: Option<&ServiceSpec>,
) -> Result<Cow<'a, ServiceSpec>> {
    labels::check_service(spec, old).map_err(|why| invalid_argument(&why))?;
    let is_stored = |key: &String, value: &String| {
        labels::is_own(key) && old.is_some_and(|old| old.labels.get(key) == Some(value))
    };
    let mut rest = Cow::Borrowed(spec);
    if spec.labels.iter().any(|(key, value)| is_stored(key, value)) {
        rest.to_mut().labels.retain(|key, value| !is_stored(key, value));
    }
    Ok(rest)
}

/// Refuses a new label while a node that has to know it runs an earlier build.
pub(super) async fn require_levels(
    ledger: &Ledger,
    spec: &ServiceSpec,
    old: Option<&ServiceSpec>,
) -> Result<()> {
    for (key, level) in labels::required_levels(spec, old) {
        let (scope, level) = match level {
            Level::Managers(level) => (Scope::Managers, level),
            Level::Nodes(level) => (Scope::Nodes, level),
        };
        feature_level::require(ledger, scope, FeatureLevel(level), &format!("the label {key}")).await?;
    }
    Ok(())
}

/// Describes what was accepted in a service's spec and has no effect, or may have none.
pub(super) fn service_warnings(spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Slice<String> {
    let mut warnings = labels::service_warnings(spec);
    warnings.extend(shoal_node_core_schedule::cron::days_warning(spec));
    if let Some(container) = &spec.task_template.container_spec {
        let config = Config {
            labels: container.labels.clone().into(),
            ..Config::default()
        };
        let mut targets = selinux::relabelled_binds(&config).unwrap_or_default();
        for mount in container
            .mounts
            .iter()
            .filter(|mount| mount.kind == MountType::Bind)
        {
            targets.remove(&binds::clean(&mount.target));
        }
        for target in targets.keys() {
            warnings.push(format!(
                "the label {SELINUX_RELABEL} has no effect on {target}: no bind has that target"
            ));
        }
    }
    for key in [LOCAL_FIRST, PROXY_PROTOCOL] {
        let Some(value) = spec.labels.get(key) else {
            continue;
        };
        let ports = spec.endpoint_spec.iter().flat_map(|endpoint| &endpoint.ports);
        if port_options::named(&spec.labels, key, ports).len() < value.split(',').count() {
            warnings.push(format!(
                "label {key}={value} names a port that the service's spec does not publish"
            ));
        }
    }
    let changes = old.into_iter().flat_map(|old| volume_options::changes(old, spec));
    warnings.extend(
        changes.map(|change| format!("{change}; nodes that already have the volume keep it unchanged")),
    );
    Slice((!warnings.is_empty()).then_some(warnings))
}
