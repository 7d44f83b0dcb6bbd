//! Earlier releases bound a read-only folder on the node, and gave a single file to root with mode 0444 or 0555. The present forms
//! are no reason to restart a task. A service keeps the old ones until it restarts anyway, or its files change.

use crate::diff::{self, TEMPLATE};
use crate::placement::{constraints_mut, earlier_tie, is_compose};
use crate::translate::file_object_name;
use crate::{Cluster, Finding, Service, names};
use shoal_api_types::labels::STACK_TAKEOVER;
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::{self as api, ContainerSpec, SecretFile, ServiceSpec};

/// Labels a service that may keep its old form, with a hash of the new one. `written` has its mounts as the file has them.
pub(super) fn mark(service: &mut Service, written: &[Mount], old: &ServiceSpec) -> Option<Finding> {
    let replaced = use_old_form(&mut service.spec.clone(), old);
    let is_same_source = |target: &String| {
        let had = old.task_template.mounts().find(|mount| mount.target == *target);
        had.is_none_or(|had| {
            written
                .iter()
                .any(|mount| mount.target == *target && mount.source == had.source)
        })
    };
    let hash = names::hash(&format!("{replaced:?}"));
    let is_unchanged = !is_compose(old) || old.labels.get(STACK_TAKEOVER) == Some(&hash);
    if replaced.is_empty() || !is_unchanged || !replaced.iter().all(|(target, _)| is_same_source(target)) {
        return None;
    }
    service.spec.labels.insert(STACK_TAKEOVER.into(), hash);
    let message = format!(
        "keeps {} as an earlier release mounted it, until the files or the service change",
        names::listed(replaced.iter().map(|(target, _)| target.as_str()))
    );
    Some(Finding::new(format!("services.{}.volumes", service.key), message))
}

/// Gives a marked spec its old form if that spares its tasks, and otherwise removes the mark.
pub(crate) fn settle(spec: &mut ServiceSpec, old: &api::Service, cluster: &Cluster, tasks: &[api::Task]) {
    let Some(hash) = spec.labels.remove(STACK_TAKEOVER) else {
        return;
    };
    let mut kept = spec.clone();
    use_old_form(&mut kept, &old.spec);
    if kept.task_template.mounts().ne(spec.task_template.mounts())
        && let Some(node) = earlier_tie(&old.spec, spec)
    {
        constraints_mut(&mut kept).push(format!("node.hostname=={node}"));
    }
    let restarts = diff::changes(&old.spec, &kept, cluster).iter().any(|change| {
        change.field.starts_with(TEMPLATE) && !change.field.starts_with("TaskTemplate.Placement.")
    });
    // The old form may be the cause.
    let has = |state: &str| {
        tasks
            .iter()
            .any(|task| task.service_id == old.id && task.status.state == state)
    };
    let fails = has("failed") && !has("running") && !has("complete");
    if !restarts && !fails {
        *spec = kept;
        // An older manager knows neither label.
        if is_compose(spec) {
            spec.labels.insert(STACK_TAKEOVER.into(), hash);
        }
    }
}

/// Returns the target of each part that it replaced, with what that part was.
fn use_old_form(spec: &mut ServiceSpec, old: &ServiceSpec) -> Vec<(String, String)> {
    let mut replaced = Vec::new();
    let container = spec.task_template.container_spec.get_or_insert_default();
    for mount in container
        .mounts
        .iter_mut()
        .filter(|mount| mount.kind == MountType::Image)
    {
        let had = old.task_template.mounts().find(|had| had.target == mount.target);
        if let Some(had) =
            had.filter(|had| had.read_only && matches!(had.kind, MountType::Bind | MountType::Volume))
        {
            replaced.push((mount.target.clone(), std::mem::replace(mount, had.clone()).source));
        }
    }
    let mut old_container = old.task_template.container_spec.clone().unwrap_or_default();
    let old_files: Vec<_> = files(&mut old_container).collect();
    for (name, file) in
        files(container).filter(|(name, file)| **name == file_object_name(&old.name, &file.name))
    {
        let is_old_form =
            |had: &SecretFile| had.uid == "0" && had.gid == "0" && matches!(had.mode, 0o444 | 0o555);
        let had = old_files
            .iter()
            .find(|(old_name, had)| *old_name == name && is_old_form(had) && **had != *file);
        if let Some((_, had)) = had {
            replaced.push((
                file.name.clone(),
                format!("{}:{}:{:o}", file.uid, file.gid, file.mode),
            ));
            file.clone_from(had);
        }
    }
    replaced
}

pub(super) fn files(container: &mut ContainerSpec) -> impl Iterator<Item = (&String, &mut SecretFile)> {
    let secrets = container
        .secrets
        .iter_mut()
        .map(|secret| (&secret.secret_name, &mut secret.file));
    let configs = container
        .configs
        .iter_mut()
        .map(|config| (&config.config_name, &mut config.file));
    secrets
        .chain(configs)
        .filter_map(|(name, file)| Some((name, file.as_mut()?)))
}
