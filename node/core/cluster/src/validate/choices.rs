//! Members of a service that take one of a few words. Docker refuses these without its `rpc error` prefix.

use super::{Invalid, invalid};
use shoal_raft_objects::{ServiceSpec, UpdateConfig};

const MOUNT_TYPES: &[&str] = &["bind", "volume", "tmpfs", "image", "npipe", "cluster"];
const PROPAGATIONS: &[&str] = &["private", "rprivate", "shared", "rshared", "slave", "rslave"];

pub fn choices(spec: &ServiceSpec) -> Result<(), Invalid> {
    let modes = [
        spec.mode.replicated.is_some(),
        spec.mode.global.is_some(),
        spec.mode.replicated_job.is_some(),
        spec.mode.global_job.is_some(),
    ];
    if modes.iter().filter(|set| **set).count() > 1 {
        return invalid("must specify only one service mode");
    }
    for mount in spec.task_template.mounts() {
        one_of("MountType", mount.kind.as_str(), MOUNT_TYPES)?;
        if let Some(bind) = &mount.bind_options {
            one_of("MountPropagation", &bind.propagation, PROPAGATIONS)?;
        }
    }
    // Build b149a57 cannot read a record with another condition.
    if let Some(policy) = &spec.task_template.restart_policy {
        one_of(
            "RestartCondition",
            &policy.condition,
            &["none", "on-failure", "any"],
        )?;
    }
    if let Some(endpoint) = &spec.endpoint_spec {
        one_of("resolution mode", &endpoint.mode, &["vip", "dnsrr"])?;
    }
    spec.update_config
        .iter()
        .chain(&spec.rollback_config)
        .try_for_each(update)
}

fn update(config: &UpdateConfig) -> Result<(), Invalid> {
    if !matches!(
        config.failure_action.as_str(),
        "" | "pause" | "continue" | "rollback"
    ) {
        return invalid(format!(
            "unrecognized update failure action {}",
            config.failure_action
        ));
    }
    if !matches!(config.order.as_str(), "" | "stop-first" | "start-first") {
        return invalid(format!("unrecognized update order {}", config.order));
    }
    Ok(())
}

fn one_of(member: &str, word: &str, known: &[&str]) -> Result<(), Invalid> {
    match word.is_empty() || known.contains(&word) {
        true => Ok(()),
        false => invalid(format!("invalid {member}: {word:?}")),
    }
}
