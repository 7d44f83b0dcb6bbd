//! From a container to a view of its files.

use super::Files;
use crate::blocking::blocking;
use crate::error::{Result, failed, internal, io, no_such_container};
use crate::launch;
use crate::state::{Handle, Record};
use crate::views::Pass;
use crate::volumes::Lease;
use rustix::process::{Pid, PidfdFlags, pidfd_open};
use shoal_node_core_host::binds;
use shoal_node_core_host::ocispec::{Mount, ReadOnly};
use shoal_node_core_host::subids::{Extent, IdMap};
use shoal_node_drivers_archive::{Base, Mounted, Shift, Tree, View, mounted, within};
use shoal_node_drivers_runtime as runtime;
use shoal_node_drivers_shim::Rootfs;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::path::Path;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

const READ_ONLY_VOLUME: &str = "mounted volume is marked read-only";

/// A container's files, for as long as this lives.
pub struct OpenRoot {
    // Dropped in this order: a start may go on when the view is gone.
    view: Arc<View>,
    /// Of a stopped container. Others reuse its overlay while it is held.
    _shared: Option<Arc<View>>,
    _volumes: Option<Lease>,
    pass: Pass,
    pub record: Arc<Record>,
    shift: Shift,
}

/// Whether the volumes are to be seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Show {
    All,
    RootOnly,
}

impl Files {
    pub(crate) async fn open(self: &Arc<Self>, handle: &Handle, show: Show) -> Result<OpenRoot> {
        let pass = self.views.enter(handle.id()).await;
        let (files, handle, seen) = (self.clone(), handle.clone(), handle.view());
        if seen.gone {
            return Err(no_such_container(handle.id()));
        }
        let lease = match show {
            Show::All => {
                self.volumes
                    .lease(&seen.record.mount_points(), seen.phase().is_live())
                    .await?
            }
            Show::RootOnly => None,
        };
        blocking(move || {
            let record = seen.record.clone();
            let process = match seen.phase().is_live() {
                true => process(seen.state.pid, &record.id)?,
                false => None,
            };
            let read_only = record.host.readonly_rootfs;
            let fail = |e: shoal_node_drivers_archive::Error| internal(e);
            // Only through a process does a user namespace show: on the disk there is none.
            let ids = process.as_ref().and(files.confinement.ids(&record)?);
            let derive = |base| {
                let trees = match show {
                    Show::All => files.trees(&handle, &record)?,
                    Show::RootOnly => Vec::new(),
                };
                View::open(base, read_only, trees).map(Arc::new).map_err(fail)
            };
            let (view, shared) = match process {
                Some(process) => (derive(Base::Process(process))?, None),
                None => {
                    let shared = pass.slot.share(|| {
                        let base = overlay(files.roots.with_mount_points(files.roots.of(&record)?)?);
                        let trees = files.trees(&handle, &record)?;
                        View::open(base, read_only, trees).map_err(fail)
                    })?;
                    // The shared view may be older than the mounts of the lease.
                    let view = match (show, &lease) {
                        (Show::All, None) => shared.clone(),
                        _ => derive(Base::Bare(shared.clone()))?,
                    };
                    (view, Some(shared))
                }
            };
            Ok(OpenRoot {
                view,
                _shared: shared,
                _volumes: lease,
                pass,
                record,
                shift: ids.as_ref().map(shift).unwrap_or_default(),
            })
        })
        .await
    }

    /// What is mounted into the container and Docker shows: binds, volumes, images, and the files that the engine writes.
    fn trees(&self, handle: &Handle, record: &Record) -> Result<Vec<Tree>> {
        let fail = |e: shoal_node_drivers_archive::Error| internal(e);
        let mut trees = Vec::new();
        // Held until each is opened below.
        let mut held = Vec::new();
        let places = self.volumes.places(&record.mount_points());
        let mut mounts = launch::mounts(
            &self.roots,
            &self.confinement,
            record,
            &places,
            launch::Missing::LeftOut,
            &mut held,
        )?;
        mounts.sort_by_key(|m| m.destination().split('/').count());
        for mount in &mounts {
            let open = |source: &Path, recursive, read_only| {
                Tree::open(source, Path::new(mount.destination()), recursive, read_only).map_err(fail)
            };
            match mount {
                Mount::Bind {
                    source,
                    read_only,
                    recursive,
                    ..
                } => {
                    trees.push(open(source, *recursive, *read_only != ReadOnly::No)?);
                }
                Mount::Image { destination, .. } => {
                    if let Some(image) = record.mounts.iter().find(|m| m.point.destination == *destination) {
                        let open = |source: &Path| open(source, false, true);
                        trees.push(launch::image_mount::with_source(&self.roots, image, open)?);
                    }
                }
                Mount::Tmpfs { .. } | Mount::Given { .. } => {}
            }
        }
        // A shared network comes with the files of the container that it belongs to.
        let Some(owner) = self.registry.network_owner(handle) else {
            return Ok(trees);
        };
        let dir = owner.dir();
        for (name, destination) in [
            (launch::RESOLV_CONF, "/etc/resolv.conf"),
            (launch::HOSTNAME, "/etc/hostname"),
            (launch::HOSTS, "/etc/hosts"),
        ] {
            let source = dir.join(name);
            // There is none before the first start; and what the user mounts there comes first.
            if source.exists()
                && !mounts
                    .iter()
                    .any(|m| binds::clean(m.destination()) == destination)
            {
                trees.push(Tree::open(&source, Path::new(destination), false, false).map_err(fail)?);
            }
        }
        Ok(trees)
    }
}

impl AsFd for OpenRoot {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.root()
    }
}

impl OpenRoot {
    pub fn root(&self) -> BorrowedFd<'_> {
        self.view.root()
    }

    /// What the container's ids are in this view.
    pub fn shift(&self) -> &Shift {
        &self.shift
    }

    /// Fires when whoever looks has to end.
    pub fn ending(&self) -> CancellationToken {
        self.pass.ending.clone()
    }

    /// Docker's answer to a write at a resolved path.
    pub fn writable(&self, path: &str) -> Result<(), &'static str> {
        let mounts = self.record.mounts.iter().map(|m| &m.point);
        let mount = mounts
            .filter(|m| within(path, &binds::clean(&m.destination)))
            .max_by_key(|m| m.destination.len());
        match mount {
            Some(mount) if !mount.rw => Err(READ_ONLY_VOLUME),
            Some(_) => Ok(()),
            // A volume may be mounted behind a link, where its name does not show.
            None => match mounted(self.root(), path) {
                Ok(Mounted { on_root: true, .. }) | Err(_) if self.record.host.readonly_rootfs => {
                    Err("container rootfs is marked read-only")
                }
                Ok(Mounted {
                    on_root: false,
                    read_only: true,
                }) => Err(READ_ONLY_VOLUME),
                _ => Ok(()),
            },
        }
    }
}

fn shift(ids: &IdMap) -> Shift {
    let extents = |all: &[Extent]| all.iter().map(|e| (e.inside, e.outside, e.size)).collect();
    Shift {
        uids: extents(&ids.uids),
        gids: extents(&ids.gids),
    }
}

/// The root of a container that does not run, mounted nowhere that anybody sees.
pub(crate) fn overlay(rootfs: Rootfs) -> Base {
    let rootfs = match rootfs {
        Rootfs::Overlay {
            lower,
            upper,
            work,
            partial,
            volatile,
        } => runtime::Rootfs::Overlay {
            lower,
            upper,
            work,
            partial,
            volatile,
        },
        Rootfs::Directory(path) => runtime::Rootfs::Directory(path),
    };
    match rootfs.detached(None) {
        Ok(root) => Base::Detached(root),
        // Older kernels take many layers only by the older call, or say why not.
        Err(_) => Base::Attached(Box::new(move || rootfs.attached(None).map_err(|e| e.to_string()))),
    }
}

/// A descriptor of the container's first process; `None` if it is gone. A number that was given to another process
/// since is told by its control group.
pub fn process(pid: i32, id: &str) -> Result<Option<OwnedFd>> {
    let Some(number) = Pid::from_raw(pid) else {
        return Ok(None);
    };
    let process = match pidfd_open(number, PidfdFlags::empty()) {
        Ok(process) => process,
        Err(rustix::io::Errno::SRCH) => return Ok(None),
        Err(e) => return Err(failed(format!("open process {pid}"), e)),
    };
    let groups = match std::fs::read_to_string(format!("/proc/{pid}/cgroup")) {
        Ok(groups) => groups,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(e) => return Err(io("read the cgroup of process", pid)(e)),
    };
    Ok(groups.contains(id).then_some(process))
}
