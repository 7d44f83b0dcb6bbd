//! A folder that only has another name keeps its volume. The daemon's guard judges every other change of a mount.

use super::paths::{self, inside, join, overlap, shown};
use super::places::{Bind, Places};
use super::recorded::{Recorded, last_service};
use super::{Files, PathKind};
use shoal_api_types::mount::Mount;
use shoal_node_core_host::project_files::{NO_FILES, TOP, seed};

/// Before a volume's name, a service's label for the folder that it holds, if the name says another. Deployed data depends on it.
pub const FOLDER_LABEL: &str = "stack.folder.";

enum Change {
    /// This folder of the project is the volume's now.
    Renamed(String),
    OtherFolder,
    /// Only after `stack rm`, where a record of an earlier release gives the guard no path.
    Unclear,
}

/// How a bind differs from `old`, the deployed mount of its target.
fn compare(places: &Places<'_>, files: &dyn Files, old: &Mount, bind: &Bind) -> Change {
    let Some(folder) = places.folder_of(&old.source) else {
        return Change::OtherFolder;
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
        _ => Change::OtherFolder,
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

fn subpath(mount: &Mount) -> &str {
    mount
        .volume_options
        .as_ref()
        .map_or("", |options| &options.subpath)
}
