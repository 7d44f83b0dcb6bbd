//! The holds on the history of backups, which last until an admin decides.

use crate::codes::*;
use shoal_api_types::backup::Source;
use shoal_api_types::problems::Problem;
use shoal_api_types::sizes::binary_size;
use shoal_node_core_backup::history;

pub(crate) fn shrunk(source: &Source) -> Option<Problem> {
    let Source { name, target, .. } = source;
    let history::Loss {
        what,
        is_recreated,
        before,
        bytes,
    } = history::loss(source)?;
    let [old, new] = bytes.map(|bytes| binary_size(bytes as f64));
    let (code, change) = match is_recreated {
        true => (
            FOLDER_RECREATED,
            "was recreated, and may have other data".to_owned(),
        ),
        false => (
            BACKUP_SHRUNK,
            format!("has lost most of its data or files ({old} before, {new} now)"),
        ),
    };
    Some(Problem {
        hint: format!(
            "shoal data restore {name} --version {:.8}, or if this is intended: shoal backup approve {target}/{name}",
            before.snapshot
        ),
        ..code.because(format!("{what} {change}; its earlier backups do not expire"))
    })
}

pub(crate) fn shorter_keep(source: &Source) -> Option<Problem> {
    let Source { name, target, .. } = source;
    let held = history::overriding(source).filter(|_| source.active)?;
    Some(Problem {
        hint: format!("to delete the older backups: shoal backup approve {target}/{name}"),
        ..BACKUP_KEEP_HELD.because(format!(
            "{name} is set to keep {}, but {} also applies until an admin agrees",
            source.subject.keep, held.keep
        ))
    })
}

pub(crate) fn former_data(source: &Source) -> Option<Problem> {
    let Source { name, target, .. } = source;
    let (volume, before) = history::abandoned(source).filter(|_| source.active)?;
    Some(Problem {
        hint: format!(
            "to let them expire: shoal backup approve {target}/{name}; to return to the former data: shoal data restore {name} --version {:.8}",
            before.snapshot
        ),
        ..BACKUP_FORMER_DATA.because(format!(
            "{name} has started with a new volume {volume}, and the backups of the former one do not expire"
        ))
    })
}
