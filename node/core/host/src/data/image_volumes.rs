//! The data that a replica would lose because its new image has other `VOLUME`s. Only its node knows both images.

use super::{absolute, is_guarded, unless_confirmed};
use crate::task::volumes::{generated_name, generates_names};
use shoal_raft_objects::Task;
use std::collections::{BTreeMap, BTreeSet};

/// The replica's last container on this node.
pub struct Predecessor {
    /// By path, the writable volume or host path at each `VOLUME` of its image; empty for any other mount.
    pub volumes: BTreeMap<String, String>,
    pub is_running: bool,
}

/// Volumes and host paths, each with the refusal that applies if it has files. `declared` are the new image's `VOLUME`s, and
/// `existing` the replica's volumes with generated names.
pub fn left_by_image(
    task: &Task,
    declared: &BTreeSet<String>,
    predecessor: Option<&Predecessor>,
    existing: &[String],
) -> Vec<(String, String)> {
    let labels = &task.service.labels;
    if !is_guarded(labels) {
        return Vec::new();
    }
    let generated = |path: &String| generated_name(&task.service.name, task.slot, path);
    let targets: BTreeSet<String> = task.spec.mounts().map(|mount| absolute(&mount.target)).collect();
    let mut unmounted = declared.difference(&targets);
    let Some(old) = predecessor else {
        // As after `stack rm`: only the volumes' names tell which paths the replica had.
        let added = unmounted.find(|path| generates_names(task) && !existing.contains(&generated(path)));
        let is_left = |name: &&String| {
            declared.union(&targets).all(|path| generated(path) != **name)
                && task.spec.mounts().all(|mount| mount.source != **name)
        };
        let refusal = |name: &String| {
            let problem = format!(
                "the image's VOLUME {} would start empty, without the files in volume {name}",
                added?
            );
            Some((name.clone(), unless_confirmed(labels, name, &problem)?))
        };
        return existing.iter().filter(is_left).filter_map(refusal).collect();
    };
    let added = unmounted.find(|path| !old.volumes.contains_key(*path));
    let refusal = |(path, source): (&String, &String)| {
        let is_generated = generates_names(task) && *source == generated(path);
        // The managers have judged a change of the service's own mounts.
        let is_unchanged = match task.spec.mounts().find(|mount| absolute(&mount.target) == *path) {
            Some(mount) => is_generated == mount.source.is_empty(),
            None => is_generated && task.spec.mounts().all(|mount| mount.source != *source),
        };
        let change = match added {
            _ if !is_unchanged || source.is_empty() || declared.contains(path) => return None,
            Some(new) => format!("has moved its VOLUME from {path} to {new}"),
            // The rollback from a failed image that only added a VOLUME must start.
            None if old.is_running && !targets.contains(path) => format!("has no VOLUME {path}"),
            None => return None,
        };
        let problem = format!("the new image {change}, and would run without the files in {source}");
        let name = if is_generated {
            source.clone()
        } else {
            format!("VOLUME:{path}")
        };
        Some((source.clone(), unless_confirmed(labels, &name, &problem)?))
    };
    old.volumes.iter().filter_map(refusal).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{from_value, json};

    #[test]
    fn only_a_moved_or_dropped_volume_is_refused() {
        let own = generated_name("s_db", 1, "/old");
        // Named mounts, the new image's VOLUMEs, whether the predecessor runs, and the result.
        for (mounts, declared, is_running, is_refused) in [
            ("", "/new", Some(false), true),
            ("", "/new", None, true),
            ("", "", Some(true), true),
            ("/old", "/new", Some(true), true),
            ("", "", Some(false), false),
            ("", "/old /new", Some(true), false),
            ("", "/old /new", None, false),
            ("/old", "", Some(true), false),
            ("/new", "/new", Some(true), false),
        ] {
            let mut task = Task {
                slot: 1,
                ..Task::default()
            };
            task.service.name = "s_db".into();
            task.service.labels =
                from_value(json!({"com.docker.stack.namespace": "s", "shoal.compose": "true"})).unwrap();
            let all = mounts
                .split_whitespace()
                .map(|path| json!({"Type": "volume", "Source": "data", "Target": path}));
            let spec: shoal_raft_objects::TaskSpec =
                from_value(json!({"ContainerSpec": {"Mounts": Vec::from_iter(all)}})).unwrap();
            task.spec = spec.into();
            let source = if mounts.is_empty() { &own } else { "data" };
            let old = is_running.map(|is_running| Predecessor {
                volumes: [("/old".into(), source.into())].into(),
                is_running,
            });
            let paths = declared.split_whitespace().map(str::to_owned).collect();
            let left = left_by_image(&task, &paths, old.as_ref(), std::slice::from_ref(&own));
            assert_eq!(
                !left.is_empty(),
                is_refused,
                "{mounts:?} {declared:?} {is_running:?}"
            );
        }
    }
}
