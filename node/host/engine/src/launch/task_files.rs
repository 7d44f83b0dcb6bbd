//! Files that containers of services' tasks are given when they start: secrets and configs. They are held in memory from
//! the moment that the start is asked for until it is done, and never written to a disk.

use crate::error::{Result, conflict, invalid};
use crate::state::{Owner, Record};
use parking_lot::Mutex;
use shoal_node_core_host::ocispec::Mount;
use shoal_node_core_host::subids::{Extent, IdMap};
use shoal_node_core_host::task::TaskFile;
use shoal_node_drivers_runtime::content;
use std::collections::HashMap;
use std::sync::Arc;

/// By container name.
#[derive(Clone, Default)]
pub struct TaskFiles(Arc<Mutex<HashMap<String, Arc<Vec<TaskFile>>>>>);

/// The files are there for the container's start until this is dropped.
pub struct Supplied {
    table: TaskFiles,
    container: String,
}

impl TaskFiles {
    pub fn supply(&self, container: &str, files: Vec<TaskFile>) -> Supplied {
        self.0.lock().insert(container.to_owned(), Arc::new(files));
        Supplied {
            table: self.clone(),
            container: container.to_owned(),
        }
    }

    pub(crate) fn mounts(&self, record: &Record, ids: Option<&IdMap>) -> Result<Vec<Mount>> {
        self.for_start(record)?
            .iter()
            .map(|file| file_mount(file, ids))
            .collect()
    }

    /// Refuses a task's start that does not come from its service: it would lack these files.
    pub(crate) fn for_start(&self, record: &Record) -> Result<Arc<Vec<TaskFile>>> {
        match self.0.lock().get(&record.name) {
            None if record.owner() == Owner::Cluster => Err(conflict(format!(
                "cannot start container {}: only its service can, which provides its secrets and configs",
                record.name
            ))),
            files => Ok(files.cloned().unwrap_or_default()),
        }
    }
}

impl Drop for Supplied {
    fn drop(&mut self) {
        self.table.0.lock().remove(&self.container);
    }
}

/// The file as an OCI specification has it.
pub(crate) fn file_mount(file: &TaskFile, ids: Option<&IdMap>) -> Result<Mount> {
    let outside = |id: u32, extents: fn(&IdMap) -> &[Extent]| match ids {
        None => Ok(id),
        Some(ids) => outside(extents(ids), id).ok_or_else(|| {
            invalid(format!(
                "{} cannot belong to {id}: the container's user namespace has no such id",
                file.path
            ))
        }),
    };
    let (uid, gid) = (
        outside(file.uid, |ids| &ids.uids)?,
        outside(file.gid, |ids| &ids.gids)?,
    );
    shoal_node_os::userns::check_ids(uid, gid)
        .map_err(|error| invalid(format!("could not set the owner of {}: {error}", file.path)))?;
    Ok(Mount::Given {
        source: content::KIND.into(),
        kind: content::KIND.into(),
        destination: file.path.clone(),
        options: content::options(&file.data, uid, gid, file.mode),
    })
}

fn outside(extents: &[Extent], id: u32) -> Option<u32> {
    let holds = |e: &&Extent| id.checked_sub(e.inside).is_some_and(|offset| offset < e.size);
    let extent = extents.iter().find(holds)?;
    Some(extent.outside + (id - extent.inside))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file() -> TaskFile {
        TaskFile {
            path: "/run/secrets/a".into(),
            uid: 5,
            gid: 0,
            mode: 0o400,
            data: b"x".to_vec(),
        }
    }

    #[test]
    fn files_are_there_while_the_start_needs_them() {
        let table = TaskFiles::default();
        let record = Record {
            name: "web.1.a".into(),
            ..Record::default()
        };
        let supplied = table.supply(&record.name, vec![file()]);
        let mounts = table.mounts(&record, None).unwrap();
        assert_eq!(mounts[0].destination(), "/run/secrets/a");
        drop(supplied);
        assert!(table.mounts(&record, None).unwrap().is_empty());
        let task = Record {
            of_task: true,
            ..record
        };
        assert!(table.mounts(&task, None).is_err());
    }

    #[test]
    fn owner_in_a_user_namespace_is_mapped() {
        let extent = |outside, size| Extent {
            inside: 0,
            outside,
            size,
        };
        let ids = IdMap {
            uids: vec![extent(100_000, 10)],
            gids: vec![extent(200_000, 10)],
        };
        let Mount::Given { options, .. } = file_mount(&file(), Some(&ids)).unwrap() else {
            panic!("another kind of mount");
        };
        assert!(options.contains(&"uid=100005".to_owned()), "{options:?}");
        assert!(options.contains(&"gid=200000".to_owned()), "{options:?}");
        let foreign = TaskFile { uid: 10, ..file() };
        assert!(file_mount(&foreign, Some(&ids)).is_err());
    }
}
