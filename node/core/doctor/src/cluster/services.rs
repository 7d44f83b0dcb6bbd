//! The checklist's items for services and their data.

use super::state::{Checked, State, advise};
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{Affinity, ServiceOptions, VOLUME_AFFINITY};
use shoal_api_types::swarm::{CopyState, ModeKind, ServiceSpec, VolumeRecord};

/// One note for the long-running services that have a risk.
fn select(state: &State, risk: &str, fix: &str, has_risk: impl Fn(&ServiceSpec) -> bool) -> Checked {
    let specs = state
        .services
        .as_ref()?
        .iter()
        .filter(|service| !service.stopped)
        .map(|service| &service.spec);
    let found = specs
        .filter(|spec| spec.task_template.container_spec.is_some() && !spec.mode.is_job() && has_risk(spec));
    Ok(advise(risk, found.map(|spec| &spec.name), fix))
}

fn is_data_of(spec: &ServiceSpec, record: &VolumeRecord) -> bool {
    record.state == CopyState::Current
        && record
            .last_user
            .rsplit_once('.')
            .is_some_and(|(service, _)| service == spec.name)
        && ServiceOptions::of(&spec.labels).affinity != Affinity::None
}

pub(super) fn affinity(state: &State) -> Checked {
    let records = state.volumes.as_ref()?;
    select(
        state,
        "these services start on empty volumes if their node is drained or removed",
        "add `shoal.volumes.affinity: strict` to `deploy.labels`, or outside a stack run `shoal service update --label-add shoal.volumes.affinity=strict SERVICE`",
        |spec| {
            // A stack's only replica waits for its data without a label.
            let waits = spec.labels.contains_key(STACK)
                && !spec.labels.contains_key(VOLUME_AFFINITY)
                && matches!(spec.mode.kind(), ModeKind::Replicated { replicas: ..2 });
            !waits
                && ServiceOptions::of(&spec.labels).affinity == Affinity::Sticky
                && records.iter().any(|record| is_data_of(spec, record))
        },
    )
}

pub(super) fn health(state: &State) -> Checked {
    let containers = state.containers.as_ref()?;
    select(
        state,
        "these services have no health check",
        "add `healthcheck` to the Compose file, or HEALTHCHECK to the image",
        |spec| {
            let own = spec
                .task_template
                .container_spec
                .as_ref()
                .and_then(|container| container.healthcheck.as_ref()?.test.first());
            match own {
                Some(kind) => kind == "NONE",
                // Only a container shows the check of its image.
                None => !containers.iter().any(|container| {
                    container.labels.get("com.docker.swarm.service.name") == Some(&spec.name)
                        && container.status.contains("health")
                }),
            }
        },
    )
}

pub(super) fn rollback(state: &State) -> Checked {
    select(
        state,
        "a failed update of these services is not rolled back",
        "set `deploy.update_config.failure_action: rollback`, or outside a stack run `shoal service update --update-failure-action rollback SERVICE`",
        |spec| {
            match spec
                .update_config
                .as_ref()
                .map(|config| config.failure_action.as_str())
            {
                Some("rollback") => false,
                Some("continue") => true,
                // `shoal stack deploy` returns by itself. A spec does not show whether `pause` is the default or the file's choice.
                _ => !(spec.labels.contains_key(STACK) && ServiceOptions::of(&spec.labels).compose),
            }
        },
    )
}

pub(super) fn replicas(state: &State) -> Checked {
    let records = state.volumes.as_ref()?;
    select(
        state,
        "these stateless services have one replica",
        "if two may run at once, set `deploy.replicas: 2`, or outside a stack run `shoal service scale SERVICE=2`",
        |spec| {
            matches!(spec.mode.kind(), ModeKind::Replicated { replicas: 1 })
                && spec
                    .task_template
                    .mounts()
                    .all(|mount| mount.read_only || mount.kind.as_str() == "tmpfs")
                && !records.iter().any(|record| is_data_of(spec, record))
        },
    )
}

pub(super) fn memory(state: &State) -> Checked {
    select(
        state,
        "these services have no memory limit",
        "set `deploy.resources.limits.memory`, or outside a stack run `shoal service update --limit-memory SIZE SERVICE`",
        |spec| {
            let limits = spec
                .task_template
                .resources
                .as_ref()
                .and_then(|resources| resources.limits.as_ref());
            limits.is_none_or(|limits| limits.memory_bytes == 0)
        },
    )
}

pub(super) fn exposure(state: &State) -> Checked {
    let ports = select(
        state,
        "these services publish ports, which bypass the hosts' firewalls",
        "review them in `shoal ports`, and serve web services through the ingress: docs/operate/https.md",
        |spec| {
            spec.endpoint_spec
                .as_ref()
                .is_some_and(|endpoint| !endpoint.ports.is_empty())
        },
    )?;
    let sockets = select(
        state,
        "these services mount docker.sock, and so control the cluster",
        "give a proxy the discovery socket instead: docs/security/roles.md",
        |spec| {
            spec.task_template
                .mounts()
                .any(|mount| mount.source.ends_with("run/docker.sock"))
        },
    )?;
    Ok([ports, sockets].concat())
}
