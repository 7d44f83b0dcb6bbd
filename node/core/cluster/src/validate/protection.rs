//! A service's labels for backups and standby copies, and the settings that contradict them.

use super::{Invalid, invalid};
use crate::node_loss::Policy;
use crate::volumes::{is_local, is_system_path};
use shoal_api_types::labels::{
    Affinity, BACKUP, BACKUP_DUMP, BackupOptions, FAILOVER, NODE_LOSS, SHARED_PATHS, STANDBY, ServiceOptions,
    StandbyOptions, VOLUME_AFFINITY,
};
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::ModeKind;
use shoal_node_core_schedule::cron::Schedule;
use shoal_raft_objects::ServiceSpec;

/// A fault that `old` has too blocks no update: earlier builds stored these keys unchecked.
pub fn protection(spec: &ServiceSpec, old: Option<&ServiceSpec>) -> Result<(), Invalid> {
    let check = |spec| [backup(spec), standby(spec)];
    let known = old.map(check);
    let mut results = check(spec).into_iter();
    results
        .find(|result| result.is_err() && known.as_ref().is_none_or(|known| !known.contains(result)))
        .unwrap_or(Ok(()))
}

fn backup(spec: &ServiceSpec) -> Result<(), Invalid> {
    let Some(options) = BackupOptions::of(&spec.labels).map_err(Invalid)? else {
        return Ok(());
    };
    Schedule::of_backup(options.schedule, options.timezone).map_err(Invalid)?;
    if options.dump.is_some() && spec.mode.is_job() {
        return invalid(format!(
            "label {BACKUP_DUMP} needs a running container, which a job lacks: set it on the database's service"
        ));
    }
    has_recorded_data(spec, BACKUP, &[Affinity::Strict, Affinity::Sticky])
}

fn standby(spec: &ServiceSpec) -> Result<(), Invalid> {
    let Some(options) = StandbyOptions::of(&spec.labels).map_err(Invalid)? else {
        return Ok(());
    };
    has_recorded_data(spec, STANDBY, &[Affinity::Strict])?;
    let mut volumes = spec.task_template.mounts().filter(|mount| is_local(mount));
    if let Some(mount) = volumes.find(|mount| mount.source.contains("{{") && mount.source.contains(".Node")) {
        return invalid(format!(
            "label {STANDBY} conflicts with the volume {}, whose name differs between nodes: use a fixed name",
            mount.source
        ));
    }
    match options.auto.and_then(|_| obstacle_to_failover(spec)) {
        Some(obstacle) => invalid(format!("label {FAILOVER}=auto conflicts with {obstacle}")),
        None => Ok(()),
    }
}

fn obstacle_to_failover(spec: &ServiceSpec) -> Option<String> {
    if Policy::of(spec) == Policy::Wait {
        return Some(format!(
            "{NODE_LOSS}=wait, which keeps a replica on its node: remove one"
        ));
    }
    let mut configs = [&spec.update_config, &spec.rollback_config].into_iter().flatten();
    if configs.any(|config| config.order == "start-first") {
        return Some(
            "start-first, which runs two tasks of a replica: set the update and rollback order to stop-first"
                .into(),
        );
    }
    let options = ServiceOptions::of(&spec.labels);
    let mut binds = spec
        .task_template
        .mounts()
        .filter(|mount| mount.kind == MountType::Bind && !mount.read_only);
    let data =
        binds.find(|mount| !is_system_path(&mount.source) && !options.is_shared_path(&mount.source))?;
    Some(format!(
        "the writable bind mount of {}, which a standby lacks: use a volume, mount it read-only, or list it in {SHARED_PATHS}",
        data.source
    ))
}

fn has_recorded_data(spec: &ServiceSpec, key: &str, affinities: &[Affinity]) -> Result<(), Invalid> {
    if spec.task_template.plugin_spec.is_some() {
        return invalid(format!("label {key} does not apply to a plugin"));
    }
    let global = match spec.mode.kind() {
        ModeKind::GlobalJob => Some("job"),
        ModeKind::Global if key == STANDBY => Some("service"),
        _ => None,
    };
    if let Some(kind) = global {
        return invalid(format!(
            "label {key} does not apply to a global {kind}, whose volumes belong to their nodes: use the replicated mode"
        ));
    }
    if !affinities.contains(&ServiceOptions::of(&spec.labels).affinity) {
        return invalid(format!(
            "label {key} conflicts with this {VOLUME_AFFINITY}, which lets a replica start without its data: set the affinity to strict, or remove {key}"
        ));
    }
    Ok(())
}
