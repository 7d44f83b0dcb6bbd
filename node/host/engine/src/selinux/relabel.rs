//! Labels the files that a container mounts. This runs at every start, so it also covers data that was moved, restored or
//! promoted since the last one. Everything blocks.

use super::Selinux;
use crate::error::{Result, invalid, io, plain, system};
use crate::files;
use crate::state::{Owner, Record};
use crate::volumes::{LOCAL, VolumeTable};
use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::selinux::{Labels, Protected, Sharing};
use shoal_node_os::descriptor::proc_path;
use shoal_node_os::selinux::{self as os, Failure};
use std::collections::BTreeMap;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};

impl Selinux {
    /// `places` has the volumes that are mounted for this run.
    pub fn label_mounts(
        &self,
        record: &Record,
        volumes: &VolumeTable,
        places: &BTreeMap<String, PathBuf>,
    ) -> Result<()> {
        let Some(labels) = self.labels(record) else {
            return Ok(());
        };
        let mut points = Vec::from_iter(record.mounts.iter().map(|mount| &mount.point));
        // A directory before the ones in it, whose mode may differ.
        points.sort_by_key(|point| &point.source);
        for point in points {
            let is_volume = point.kind == MountType::Volume;
            let is_local = is_volume && point.driver == LOCAL;
            let Some(sharing) = Sharing::of_mode(&point.mode).or(is_local.then_some(Sharing::Shared)) else {
                continue;
            };
            let source = places
                .get(&point.name)
                .filter(|_| is_volume)
                .map_or(Path::new(&point.source), PathBuf::as_path);
            let top = open(source)?;
            let checked = match (is_volume, is_local) {
                (false, _) => self.check(source, Path::new(&proc_path(&top))),
                (true, true) => {
                    bound_path(volumes, &point.name).map_or(Ok(()), |path| self.check(&path, &path))
                }
                (true, false) => Ok(()),
            };
            match checked {
                Ok(()) => label_tree(&top, source, &labels.for_files(sharing))?,
                // No user has asked for this relabel.
                Err(error) if is_local && sharing == Sharing::Shared || record.owner() == Owner::Kubelet => {
                    tracing::warn!(id = record.id, "{}", error.message);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Labels `hosts`, `hostname` and `resolv.conf`. They stay shared once a container with another level has joined the network.
    pub fn label_files(&self, record: &Record, dir: &Path, files: &[(PathBuf, &str)]) -> Result<()> {
        let Some(labels) = self.labels(record) else {
            return Ok(());
        };
        let shared = labels.for_files(Sharing::Shared);
        for (path, _) in files {
            let file = open(path)?;
            let of_pod = record.sandbox().and_then(|sandbox| sandbox.selinux.as_ref());
            let is_own = path.starts_with(dir) || of_pod.map(Labels::level) == Some(labels.level());
            if !os::has_label(&file, &shared) {
                label_tree(&file, path, if is_own { &labels.mount } else { &shared })?;
            }
        }
        Ok(())
    }

    /// Refuses at the creation what every start would refuse.
    pub(super) fn check_binds(&self, record: &Record) -> Result<()> {
        let points = record
            .mounts
            .iter()
            .map(|mount| &mount.point)
            .filter(|_| record.owner() != Owner::Kubelet);
        points
            .filter(|point| point.kind == MountType::Bind && Sharing::of_mode(&point.mode).is_some())
            .try_for_each(|point| self.check(point.source.as_ref(), point.source.as_ref()))
    }

    /// Checks the name of a host path, and the place to which `opened` leads.
    fn check(&self, named: &Path, opened: &Path) -> Result<()> {
        let real = |path: &Path| std::fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
        let protected = Protected {
            data_root: real(&self.data_root),
            exec_root: real(&self.exec_root),
            homes: Protected::homes_in(&files::host_text("/etc/passwd").unwrap_or_default())
                .map(real)
                .collect(),
        };
        for path in [named, &real(opened)] {
            if let Some(why) = protected.refusal(path) {
                return Err(invalid(format!(
                    "SELinux relabeling of {} is not allowed: {why}; mount a directory that only containers use, or replace \
                     :z or :Z on {} with --security-opt label=disable",
                    path.display(),
                    named.display()
                )));
            }
        }
        Ok(())
    }
}

/// Labels a file or tree that belongs to the daemon.
pub fn label_own(path: &Path, label: &str) -> Result<()> {
    label_tree(&open(path)?, path, label)
}

/// Gives a tree the label of its parent directory. What a build step wrote becomes a layer, which no container may change.
pub fn reset(path: &Path) -> Result<()> {
    match os::label_of(open(&path.join(".."))?) {
        Some(label) => report(os::relabel(open(path)?.as_fd(), &label), path),
        None => Ok(()),
    }
}

/// The host path behind a local volume with `o=bind`.
fn bound_path(volumes: &VolumeTable, name: &str) -> Option<PathBuf> {
    let device = PathBuf::from(volumes.get(name).ok()?.options.remove("device")?);
    (device.is_absolute() && device.is_dir()).then_some(device)
}

fn open(path: &Path) -> Result<OwnedFd> {
    let opened = rustix::fs::open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty());
    opened.map_err(|errno| io("open", path.display())(errno.into()))
}

fn label_tree(top: &OwnedFd, path: &Path, label: &str) -> Result<()> {
    if os::is_labelled(top.as_fd(), label) {
        return Ok(());
    }
    // Setting the present label finds a file system without labels, such as NFS, before a walk could fail there.
    let probe = os::label_of(top).map(|present| os::set_label(top, &present));
    let result = match probe {
        Some(Err(errno @ (Errno::OPNOTSUPP | Errno::ROFS))) => Err(Failure {
            path: PathBuf::new(),
            errno,
        }),
        _ => os::relabel(top.as_fd(), label),
    };
    report(result, path)
}

fn report(result: Result<(), Failure>, top: &Path) -> Result<()> {
    let Err(Failure { path, errno }) = result else {
        return Ok(());
    };
    let (path, error) = (
        PathBuf::from_iter(top.join(path).components()),
        plain(&errno.into()),
    );
    if matches!(errno, Errno::OPNOTSUPP | Errno::ROFS) {
        // The policy may allow the label that the whole file system has.
        tracing::warn!(path = %top.display(), error, "could not set SELinux labels; if access is denied, mount the file system with context=");
        return Ok(());
    }
    Err(system(format!(
        "could not set the SELinux label of {}: {error}; let the daemon change that file, or use --security-opt label=disable",
        path.display()
    )))
}
