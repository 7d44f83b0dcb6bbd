//! The updates of a service that an operator may make: scale, restart, pull again and roll back.

use crate::admit::{Denied, Verdict, refuse_if};
use crate::changes::{changed_fields, is_zero};
use crate::confine::host_access;
use crate::deploy::service_stack;
use crate::references::new_ports;
use crate::shapes;
use crate::stacks::is_limited;
use crate::subject::Subject;
use crate::view::View;
use serde_json::{Value, json};
use shoal_api_types::access::{Grant, Role};
use shoal_api_types::labels::{NETWORK_OF, VOLUME_FOLLOW, VOLUME_GROUP};
use shoal_api_types::swarm::ServiceSpec;
use std::collections::BTreeMap;

/// Returns the spec to store: `stored`, with only the replica count, the restart counter and the image's digest from `sent`.
///
/// Clients read a spec and write all of it back, so `sent` has hidden values and lacks the fields that are newer than the
/// client's API version; `as_client_reads` removes those. Any other difference is refused rather than ignored.
pub fn update(
    grant: &Grant,
    stored: &ServiceSpec,
    sent: &ServiceSpec,
    as_client_reads: impl Fn(&mut ServiceSpec),
) -> Verdict<ServiceSpec> {
    let mut spec = stored.clone();
    copy_operations(sent, &mut spec);
    let mut expected = spec.clone();
    as_client_reads(&mut expected);
    // Compared with the redacted spec, so that the verdict cannot confirm a guess of a hidden value.
    let mut service = json!({"Spec": expected});
    View(grant).redact(Some(Subject::Service), &shapes::SERVICE, &mut service);
    let expected = service["Spec"].take();
    let sent = serde_json::to_value(sent).unwrap_or_default();
    match changed_fields(&normalized(expected), &normalized(sent)).as_slice() {
        [] => Ok(spec),
        changed => Err(Denied(format!(
            "changing {} needs the {} role",
            changed.join(", "),
            Role::Deployer
        ))),
    }
}

fn copy_operations(from: &ServiceSpec, to: &mut ServiceSpec) {
    if let (Some(from), Some(to)) = (&from.mode.replicated, &mut to.mode.replicated) {
        to.replicas = from.replicas;
    }
    if let (Some(from), Some(to)) = (&from.mode.replicated_job, &mut to.mode.replicated_job) {
        to.clone_from(from);
    }
    let (from, to) = (&from.task_template, &mut to.task_template);
    to.force_update = from.force_update;
    if to.runtime == "container" && from.runtime.is_empty() {
        to.runtime.clear();
    }
    // Without its digest the tag is resolved again. Another digest could be any image of the repository.
    if let (Some(from), Some(to)) = (&from.container_spec, &mut to.container_spec)
        && let Some((name, _)) = to.image.split_once('@')
        && name == from.image
        && name.rsplit('/').next().is_some_and(|last| last.contains(':'))
    {
        to.image.clone_from(&from.image);
    }
}

/// Removes the differences that clients introduce: they sort lists, and add or drop empty fields.
fn normalized(value: Value) -> Value {
    match value {
        Value::Array(items) => {
            let mut items: Vec<_> = items.into_iter().map(normalized).collect();
            items.sort_by_cached_key(Value::to_string);
            items.into()
        }
        Value::Object(fields) => {
            let fields = fields.into_iter().map(|(name, value)| (name, normalized(value)));
            fields.filter(|(_, value)| !is_zero(value)).collect()
        }
        other => other,
    }
}

/// Judges a rollback, which must not restore access that an admin has since removed.
///
/// Returns `previous` with only the references that `current` lacks, for `references::check`.
pub fn rollback(grant: &Grant, current: &ServiceSpec, previous: &ServiceSpec) -> Verdict<ServiceSpec> {
    let kept = host_access(grant, current);
    if let Some(what) = host_access(grant, previous)
        .iter()
        .find(|what| !kept.contains(what))
    {
        return Err(Denied::needs_admin(format_args!("restoring {what}")));
    }
    refuse_if(
        service_stack(previous) != service_stack(current),
        "moving an object to another stack",
    )?;
    let mut added = previous.clone();
    let is_added = |kept: &BTreeMap<String, String>, key: &str, value: &String| {
        ![VOLUME_GROUP, VOLUME_FOLLOW, NETWORK_OF].contains(&key) || kept.get(key) != Some(value)
    };
    added
        .labels
        .retain(|key, value| is_added(&current.labels, key, value));
    let (task, current) = (&mut added.task_template, &current.task_template);
    task.networks
        .retain(|network| !current.networks.iter().any(|kept| kept.target == network.target));
    if let Some(container) = &mut task.container_spec {
        if let Some(kept) = &current.container_spec {
            container
                .labels
                .retain(|key, value| is_added(&kept.labels, key, value));
            // An earlier version has the same name and another id.
            let same = |old: &str, new: &str| !old.is_empty() && old == new;
            container.secrets.retain(|old| {
                !kept
                    .secrets
                    .iter()
                    .any(|new| same(&old.secret_name, &new.secret_name))
            });
            container.configs.retain(|old| {
                !kept
                    .configs
                    .iter()
                    .any(|new| same(&old.config_name, &new.config_name))
            });
        }
        container.mounts.retain(|mount| {
            !current
                .mounts()
                .any(|kept| kept.source == mount.source && (mount.read_only || !kept.read_only))
        });
        container
            .secrets
            .retain(|secret| !current.secret_ids().any(|id| id == secret.secret_id));
        container
            .configs
            .retain(|config| !current.config_ids().any(|id| id == config.config_id));
    }
    Ok(added)
}

/// The grant by which a rollback's references are judged. A user of all stacks may restore what a deployer of the service's
/// stack could add.
pub fn rollback_grant(grant: &Grant, current: &ServiceSpec) -> Grant {
    match is_limited(grant) {
        true => grant.clone(),
        false => Grant {
            stacks: service_stack(current).map(str::to_owned).into_iter().collect(),
            ..Grant::of(Role::Deployer)
        },
    }
}

/// Words the refusal of `added`, from [`rollback`].
pub fn rollback_refusal(added: &ServiceSpec, current: &ServiceSpec, reason: Denied) -> Denied {
    let (task, mut names) = (&added.task_template, Vec::new());
    if let Some(container) = &task.container_spec {
        names.extend(
            container
                .secrets
                .iter()
                .map(|it| format!("secret {:?}", it.secret_name)),
        );
        names.extend(
            container
                .configs
                .iter()
                .map(|it| format!("config {:?}", it.config_name)),
        );
        names.extend(
            container
                .mounts
                .iter()
                .map(|it| format!("the mount at {:?}", it.target)),
        );
    }
    names.extend(task.networks.iter().map(|it| format!("network {:?}", it.target)));
    names.extend(
        new_ports(added, Some(current))
            .iter()
            .map(|port| format!("port {port}")),
    );
    match names.is_empty() {
        true => reason,
        false => Denied::needs_admin(format_args!("restoring {}", names.join(", "))),
    }
}
