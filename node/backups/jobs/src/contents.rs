//! Which host paths a backup leaves out, and the sizes of what it saves.
//!
//! A path that was never saved must not cost the other data its backups, so it is left out and named. One that was saved
//! before fails the backup instead: the newest snapshot must stay a whole one.

use crate::error::Result;
use shoal_api_types::backup::{
    BackupJob, FailureKind, JobError, JobReport, SavedSize, UnsavedPath, lacks_tag,
};
use shoal_node_core_cluster::volumes::is_system_path;
use shoal_node_volumes::VolumeTable;
use std::io;
use std::path::{Path, PathBuf};

/// The host paths that were never saved.
pub(crate) fn new_paths(job: &BackupJob) -> Vec<String> {
    let all = job.volumes.iter();
    let new = all.filter(|(name, previous)| name.starts_with('/') && previous.is_none());
    new.map(|(path, _)| path.clone()).collect()
}

pub(crate) fn leave_out(job: &mut BackupJob, report: &mut JobReport, path: String, message: String) {
    job.volumes.remove(&path);
    job.tags.push(lacks_tag(&format!("host path {path}")));
    report.unsaved.push(UnsavedPath { path, message });
}

/// Drops the new paths that hold no data or cannot be opened, and reports them. Blocks.
pub(crate) fn select(
    table: &VolumeTable,
    mut job: BackupJob,
    mut report: JobReport,
) -> Result<(BackupJob, JobReport)> {
    let paths = new_paths(&job);
    for path in &paths {
        let why = match table.open_folder(path) {
            Ok(Some(_)) => continue,
            Err(_) if is_special(path.as_ref()) => {
                job.volumes.remove(path);
                report.sizes.insert(path.clone(), SavedSize::default());
                continue;
            }
            Ok(None) => format!("host path {path} does not exist"),
            Err(error) => error.message,
        };
        leave_out(&mut job, &mut report, path.clone(), why);
    }
    if job.volumes.is_empty() && job.dump.is_none() {
        let why = match report.unsaved.pop() {
            Some(unsaved) => unsaved.message,
            None => format!("there are no files to back up at {}", paths.join(", ")),
        };
        let why = format!("{why}; if it needs no backup, use the label shoal.data=disposable");
        return Err(JobError::new(FailureKind::Config, why));
    }
    Ok((job, report))
}

/// A socket, a device, or a link into the system.
fn is_special(path: &Path) -> bool {
    path.canonicalize()
        .is_ok_and(|real| !(real.is_dir() || real.is_file()) || is_system_path(&real.to_string_lossy()))
}

/// Of a directory in a point's tree, which only the daemon can reach. Blocks.
pub(crate) fn measure(top: &Path, excluded: &[PathBuf]) -> io::Result<SavedSize> {
    let (mut size, mut levels) = (SavedSize::default(), vec![top.read_dir()?]);
    while let Some(level) = levels.last_mut() {
        match level.next().transpose()? {
            Some(entry) if excluded.contains(&entry.path()) => {}
            Some(entry) if entry.file_type()?.is_dir() => levels.push(entry.path().read_dir()?),
            Some(entry) if entry.file_type()?.is_file() => {
                size.files += 1;
                size.bytes = size.bytes.saturating_add(entry.metadata()?.len());
            }
            Some(_) => {}
            None => drop(levels.pop()),
        }
    }
    Ok(size)
}
