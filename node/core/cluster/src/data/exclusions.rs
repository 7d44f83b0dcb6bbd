//! The labels that end protection by being added: `shoal.data=disposable`, `shoal.backup.exclude` and `shoal.backup.schedule=off`.

use shoal_api_types::labels::{BACKUP, BACKUP_EXCLUDE, BACKUP_SCHEDULE, DATA, excluded_paths, is_disposable};
use std::collections::BTreeMap;
use std::path::Path;

type Labels = BTreeMap<String, String>;

/// For a change of a service's labels. `default` is the name of a default target.
pub(super) fn warnings(old: &Labels, new: &Labels, default: Option<&str>) -> Vec<String> {
    let is_saved =
        |labels: &Labels| labels.contains_key(BACKUP) || (default.is_some() && !is_disposable(labels));
    let (mut all, paths) = (Vec::new(), added_paths(old, new).join(", "));
    if is_disposable(new) && !is_disposable(old) {
        all.extend(match new.contains_key(BACKUP) {
            true => Some(format!(
                "its backups continue although its data is disposable: to end them, set {BACKUP}=off"
            )),
            false => default.map(|name| {
                format!("its backups to the default target {name} end, because its data is disposable")
            }),
        });
    }
    if is_saved(old) && is_saved(new) && !paths.is_empty() {
        all.push(format!(
            "its backups of {paths} end, because of the label {BACKUP_EXCLUDE}"
        ));
    }
    if is_saved(old) && is_unscheduled(new) && !is_unscheduled(old) {
        all.push(format!(
            "its scheduled backups end, because of the label {BACKUP_SCHEDULE}=off"
        ));
    }
    all
}

pub(super) fn is_unscheduled(labels: &Labels) -> bool {
    labels.get(BACKUP_SCHEDULE).is_some_and(|value| value == "off")
}

/// Keeps a rollback from leaving out more than `current` does. Returns a warning.
pub(super) fn roll_back(current: &Labels, previous: &mut Labels) -> Option<String> {
    let keys = [
        (is_disposable(previous) && !is_disposable(current)).then_some(DATA),
        (!added_paths(current, previous).is_empty()).then_some(BACKUP_EXCLUDE),
        (current.contains_key(BACKUP) && is_unscheduled(previous) && !is_unscheduled(current))
            .then_some(BACKUP_SCHEDULE),
    ];
    let keys: Vec<&str> = keys.into_iter().flatten().collect();
    for &key in &keys {
        previous.remove(key);
        previous.extend(current.get(key).map(|value| (key.to_owned(), value.clone())));
    }
    (!keys.is_empty()).then(|| {
        format!(
            "the labels that leave data out of backups are not rolled back ({})",
            keys.join(", ")
        )
    })
}

fn added_paths<'a>(old: &Labels, new: &'a Labels) -> Vec<&'a str> {
    let is_new = |path: &&str| !excluded_paths(old).any(|top| Path::new(path).starts_with(top));
    excluded_paths(new).filter(is_new).collect()
}
