//! No mount target silently leaves data that the stack's tasks have written.
//!
//! A folder that only has another name keeps its volume. A target that evidently gets another folder has a note. Where the
//! project does not tell which of the two it is, the deploy is refused.

use super::paths::{self, inside, join, overlap, shown};
use super::places::{Bind, Place, Places, bound_path};
use super::recorded::{Recorded, last_service};
use super::{Files, PathKind};
use crate::placement::is_compose;
use crate::{Finding, Findings, Service};
use shoal_api_types::mount::Mount;
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_host::project_files::{NO_FILES, TOP, seed};

/// Before a volume's name, a service's label for the folder that it holds, if the name says another. Deployed data depends on it.
pub const FOLDER_LABEL: &str = "stack.folder.";

enum Change {
    /// This folder of the project is the volume's now.
    Renamed(String),
    OtherFolder,
    Unclear,
}

/// How a bind differs from `old`, the deployed mount of its target.
fn compare(places: &Places<'_>, files: &dyn Files, old: &Mount, bind: &Bind) -> Change {
    let Some(folder) = places.folder_of(&old.source) else {
        return Change::Unclear;
    };
    let rest = inside(subpath(old), TOP).unwrap_or_default();
    let was = if folder == "." && !rest.is_empty() {
        rest.into()
    } else {
        join(&folder, rest)
    };
    let exists = |path: &str| files.kind(path) != PathKind::Missing;
    // The project's own folder always exists.
    let is_gone = was.ends_with('.') || !exists(&was);
    if !is_gone || places.is_bound(&was) || overlap(&was, &bind.path) {
        return Change::OtherFolder;
    }
    let new = match rest {
        "" => Some(bind.path.as_str()),
        _ if bind.path == rest => Some("."),
        _ => bind.path.strip_suffix(&format!("/{rest}")),
    };
    let is_moved = !was.ends_with('.') && exists(&bind.source) && seed(old) != Some(NO_FILES);
    match new {
        Some(new) if is_moved || paths::is_respelled(&was, &bind.path) => Change::Renamed(new.into()),
        _ if was.ends_with('.') => Change::OtherFolder,
        _ => Change::Unclear,
    }
}

/// Gives a bind that has no data the volume that it had under another name.
pub fn follow(
    places: &mut Places<'_>,
    files: &dyn Files,
    recorded: Recorded<'_>,
    service: &str,
    bind: &Bind,
) {
    let old = places.deployed_mount(service, &bind.mount.target);
    let left = match old.filter(|old| seed(old).is_some()) {
        Some(old) if recorded.is_released(&old.source) => None,
        Some(old) => Some((old.source.clone(), compare(places, files, old, bind))),
        None if old.is_some() || bind.mount.read_only => None,
        // After `stack rm` only the records tell what the service had, and not at which target.
        None => {
            let own = recorded
                .written()
                .filter(|record| last_service(record) == service);
            let gone = own.filter_map(|record| {
                let was = places.folder_of(&record.name)?;
                let is_gone = was.ends_with('.') || files.kind(&was) == PathKind::Missing;
                let is_idle =
                    !places.is_bound(&was) && !overlap(&was, &bind.path) && !places.is_mounted(&record.name);
                (is_gone && is_idle).then_some((record, was))
            });
            let best =
                gone.max_by_key(|(record, was)| (paths::is_respelled(was, &bind.path), record.last_used_at));
            best.and_then(|(record, was)| match paths::is_respelled(&was, &bind.path) {
                true => Some((record.name.clone(), Change::Renamed(bind.path.clone()))),
                false => (!was.ends_with('.') && !places.is_deployed(service))
                    .then(|| (record.name.clone(), Change::Unclear)),
            })
        }
    };
    match left {
        Some((volume, Change::Renamed(folder))) => places.rename(&volume, folder),
        Some((volume, Change::Unclear)) if recorded.holding(&volume).is_some() => {
            let was = places
                .folder_of(&volume)
                .map_or("its folder".into(), |was| shown(&was));
            let why = format!(
                "it has no data yet, and the service's data is in the volume {volume}: bind {was} again, or {}",
                release(&volume)
            );
            places.refused.insert(bind.path.clone(), why);
        }
        _ => {}
    }
}

/// How to give up the data in a volume or a node's path.
pub fn release(name: &str) -> String {
    format!("give that data up: stop the services that use it and run `shoal volume release {name}`")
}

/// The refusals and notes for the targets of `service` that lose their data. `binds` are its project binds before the rewrite.
pub fn check(
    service: &Service,
    binds: &[Bind],
    old: &ServiceSpec,
    places: &Places<'_>,
    files: &dyn Files,
    recorded: Recorded<'_>,
) -> Findings {
    let mut findings = Findings::default();
    let finding = |message| Finding::new(format!("services.{}.volumes", service.key), message);
    // The paths of other services have no records.
    let has_records = is_compose(old);
    for new in service.spec.task_template.mounts() {
        let Some(old) = old.task_template.mounts().find(|old| old.target == new.target) else {
            continue;
        };
        let (target, bind) = (
            &new.target,
            binds.iter().find(|bind| bind.mount.target == new.target),
        );
        let (host, is_volume) = (bound_path(old), seed(old).is_some());
        let name = host.as_ref().unwrap_or(&old.source);
        let has_data = match is_volume {
            true => !recorded.is_released(name),
            false => bind.is_some() && host.is_some() && recorded.holding(name).is_some(),
        };
        // A bind that was refused is as the file has it.
        let is_refused = bind.is_some_and(|bind| places.refused.contains_key(&bind.path));
        let may_have_data = !has_records && !old.read_only && bind.is_some() && host.is_some();
        if !(has_data || may_have_data) || is_refused || place(old) == place(new) {
            continue;
        }
        let (was, now) = (place(old), place(new));
        let is_unclear = match bind {
            // The output of `docker compose config` has lost the paths as they were written.
            None => bound_path(new).is_some(),
            Some(bind) => {
                let is_new = matches!(
                    places.holder(&bind.path),
                    Some((_, Place::Volume { exists: false, .. }))
                );
                !is_volume && is_new && files.kind(&bind.source) == PathKind::Missing
            }
        };
        if is_unclear && has_data {
            findings.refusals.insert(finding(format!(
                "{target} would get {now}, but the data of {target} is in {was}: deploy the project from its own files and with \
                 the earlier path, or {}",
                release(name)
            )));
        } else {
            findings.notes.insert(finding(format!(
                "{target} gets {now}; anything that tasks wrote there stays in {was}"
            )));
        }
    }
    findings
}

fn subpath(mount: &Mount) -> &str {
    mount
        .volume_options
        .as_ref()
        .map_or("", |options| &options.subpath)
}

/// What a mount shows, in words.
fn place(mount: &Mount) -> String {
    match (
        bound_path(mount),
        inside(subpath(mount), TOP).filter(|rest| !rest.is_empty()),
    ) {
        (Some(path), _) => format!("the node's {path}"),
        _ if mount.volume_options.is_none() => "other files".into(),
        (None, Some(rest)) => format!("{rest} of the volume {}", mount.source),
        (None, None) => format!("the volume {}", mount.source),
    }
}
