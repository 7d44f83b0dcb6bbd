//! What a container's record says about mounts, as the specification wants it. Missing directories of `-v` are made.

use super::granted;
use super::rights::Confinement;
use crate::error::{Result, invalid, io, system};
use crate::roots::Roots;
use crate::state::{MountRecord, Record};
use crate::volumes::subpath;
use shoal_api_types::backup::KEPT_DIRECTORY;
use shoal_api_types::mount::MountType;
use shoal_node_core_host::binds;
use shoal_node_core_host::docker_paths::Source;
use shoal_node_core_host::ocispec::{Mount, ReadOnly};
use shoal_node_core_host::subids::IdMap;
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, chown};
use std::path::{Path, PathBuf};

/// The treatment of a mount whose source is absent and must not be created: a disk or a volume that is not mounted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// As for a start: nothing may run on an empty directory in the disk's place.
    Refused,
    LeftOut,
}

/// `places` says where volumes are that are mounted for this run; descriptors that mounts name go to `held`.
pub fn mounts(
    roots: &Roots,
    confinement: &Confinement,
    record: &Record,
    places: &BTreeMap<String, PathBuf>,
    missing: Missing,
    held: &mut Vec<OwnedFd>,
) -> Result<Vec<Mount>> {
    let mut out = Vec::with_capacity(record.mounts.len() + record.host.tmpfs.len());
    let mut table = None;
    for mount in &record.mounts {
        let mount = &redirected(mount, roots);
        // A plugin's volume that is not mounted is nowhere.
        if mount.point.kind == MountType::Volume
            && mount.point.source.is_empty()
            && !places.contains_key(&mount.point.name)
        {
            if missing == Missing::LeftOut {
                continue;
            }
            let point = &mount.point;
            return Err(system(format!(
                "could not mount volume {} at {}: driver {:?} has not provided it",
                point.name, point.destination, point.driver
            )));
        }
        if mount.point.kind == MountType::Bind && !Path::new(&mount.point.source).exists() {
            let source = &mount.point.source;
            // No directory is made behind a link either.
            if granted::is_granted(record, mount) {
                granted::open(source, &roots.own_paths)?;
            }
            match (must_exist(record, &mount.point.destination), missing) {
                (false, _) => match roots
                    .shared_folders
                    .check_new_source(Path::new(source), &roots.data_root)
                {
                    Ok(()) => make_source(Path::new(source), confinement.ids(record)?.as_ref())?,
                    Err(_) if missing == Missing::LeftOut => continue,
                    Err(error) => return Err(error),
                },
                (true, Missing::LeftOut) => continue,
                (true, Missing::Refused) => {
                    return Err(invalid(format!(
                        "invalid mount config for type \"bind\": bind source path does not exist: {source}"
                    )));
                }
            }
        }
        out.push(match mount.point.kind {
            MountType::Image => super::image_mount::for_start(roots, mount)?,
            _ => one(roots, record, mount, &mut table, places, held)?,
        });
    }
    for (destination, options) in record.host.tmpfs.iter() {
        let options = binds::tmpfs_options(options).map_err(invalid)?;
        out.push(Mount::Tmpfs {
            destination: destination.clone(),
            options,
        });
    }
    Ok(out)
}

/// Empty file systems over the kept versions in bound folders: at their tops, and at those of `shelves` that are further down, as
/// on an inner disk. They are writable, so that a recursive `chown` succeeds.
pub fn cover_kept(mounts: &mut Vec<Mount>, shelves: &BTreeSet<PathBuf>) {
    let mut places = BTreeSet::new();
    for mount in mounts.iter() {
        let Mount::Bind {
            source,
            destination,
            propagation,
            recursive,
            ..
        } = mount
        else {
            continue;
        };
        // A shared mount would cover them on the host too.
        if propagation.ends_with("shared") {
            continue;
        }
        let real = shelves.first().and_then(|_| source.canonicalize().ok());
        let below = shelves
            .iter()
            .filter_map(|shelf| shelf.strip_prefix(real.as_ref()?).ok());
        for path in below.chain([Path::new(KEPT_DIRECTORY)]) {
            let is_shown = source.join(path).symlink_metadata().is_ok_and(|found| {
                found.is_dir() && (*recursive || source.metadata().is_ok_and(|top| top.dev() == found.dev()))
            });
            let place = Path::new(destination).join(path);
            // Another mount is at or in it, or hides it.
            let is_mounted = |other: &Mount| {
                let other = Path::new(other.destination());
                other.starts_with(&place)
                    || (place.starts_with(other) && !Path::new(destination).starts_with(other))
            };
            if is_shown && !mounts.iter().any(is_mounted) {
                places.insert(place);
            }
        }
    }
    mounts.extend(places.into_iter().map(|place| {
        Mount::Tmpfs {
            destination: place.display().to_string(),
            options: ["noexec", "nosuid", "nodev", "size=4k", "mode=755"]
                .map(String::from)
                .into(),
        }
    }));
}

/// Docker's data may have been removed since the container was created.
fn redirected(mount: &MountRecord, roots: &Roots) -> MountRecord {
    let mut mount = mount.clone();
    if mount.point.kind == MountType::Bind
        && let Source::Redirected(ours) = roots.bind_source(&mount.point.source, !mount.point.rw)
    {
        mount.redirect(&ours);
    }
    mount
}

/// A bind of `--mount` is of what is there, unless it says that its source may be made; one of `-v` makes it.
fn must_exist(record: &Record, destination: &str) -> bool {
    record.host.mounts.iter().any(|mount| {
        mount.kind == MountType::Bind
            && binds::clean(&mount.target) == destination
            && !mount.bind_options.as_ref().is_some_and(|o| o.create_mountpoint)
    })
}

/// Makes a directory with its parents. What is new belongs to the container's root.
fn make_source(source: &Path, ids: Option<&IdMap>) -> Result<()> {
    let root = |extents: &[shoal_node_core_host::subids::Extent]| {
        let first = extents.iter().find(|e| e.inside == 0 && e.size > 0);
        first.map(|e| e.outside)
    };
    let failed = |e: std::io::Error| {
        invalid(format!(
            "error while creating mount source path '{}': {e}",
            source.display()
        ))
    };
    let missing: Vec<&Path> = source.ancestors().take_while(|path| !path.exists()).collect();
    for path in missing.into_iter().rev() {
        match std::fs::DirBuilder::new().mode(0o755).create(path) {
            // Somebody else was faster: it is theirs.
            Err(e) if e.kind() == std::io::ErrorKind::AlreadyExists && path.is_dir() => continue,
            done => done.map_err(failed)?,
        }
        if let Some(ids) = ids {
            chown(path, root(&ids.uids), root(&ids.gids)).map_err(failed)?;
        }
    }
    Ok(())
}

/// `table` is this host's mounts, read when first needed.
fn one(
    roots: &Roots,
    record: &Record,
    mount: &MountRecord,
    table: &mut Option<String>,
    places: &BTreeMap<String, PathBuf>,
    held: &mut Vec<OwnedFd>,
) -> Result<Mount> {
    let point = &mount.point;
    if point.kind == MountType::Tmpfs {
        return Ok(Mount::Tmpfs {
            destination: point.destination.clone(),
            options: mount.tmpfs.clone(),
        });
    }
    let root = match places
        .get(&point.name)
        .filter(|_| point.kind == MountType::Volume)
    {
        Some(place) => place.as_path(),
        None => Path::new(&point.source),
    };
    let source = match granted::is_granted(record, mount) {
        true => granted::hold(&point.source, &roots.own_paths, held)?,
        false => subpath(root, &mount.subpath, held)?,
    };
    let mut propagation = point.propagation.clone();
    if propagation.ends_with("shared") || propagation.ends_with("slave") {
        let text = match table.take() {
            Some(text) => text,
            None => std::fs::read_to_string("/proc/self/mountinfo").map_err(io("read", "the mount table"))?,
        };
        let real = std::fs::canonicalize(&source).unwrap_or_else(|_| source.clone());
        let checked = binds::check_propagation(&text, &real.to_string_lossy(), &propagation);
        *table = Some(text);
        match checked {
            Err(_) if mount.propagation_preferred => propagation = "rprivate".into(),
            checked => checked.map_err(invalid)?,
        }
    }
    let read_only = match (point.rw, mount.read_only_top) {
        (true, _) => ReadOnly::No,
        (false, true) if mount.read_only_all => {
            return Err(invalid(
                "mount options conflict: ReadOnlyNonRecursive && ReadOnlyForceRecursive",
            ));
        }
        (false, true) => ReadOnly::Top,
        (false, false) => ReadOnly::Recursive,
    };
    Ok(Mount::Bind {
        source,
        destination: point.destination.clone(),
        read_only,
        recursive: !mount.non_recursive,
        propagation,
        mapped: point.kind == MountType::Volume
            || record
                .pod
                .as_ref()
                .is_some_and(|pod| pod.mapped_mounts.contains(&point.destination)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_node_core_host::subids::Extent;
    use std::os::unix::fs::symlink;

    #[test]
    #[cfg_attr(not(feature = "system-tests"), ignore = "needs root")]
    fn made_sources_belong_to_the_containers_root() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let extent = |outside| {
            vec![Extent {
                inside: 0,
                outside,
                size: 10,
            }]
        };
        let ids = IdMap {
            uids: extent(70_000),
            gids: extent(80_000),
        };
        let source = dir.path().join("new/data");
        make_source(&source, Some(&ids)).expect("made");
        for path in [source.as_path(), &dir.path().join("new")] {
            let found = std::fs::metadata(path).expect("there");
            assert_eq!(
                (found.uid(), found.gid(), found.mode() & 0o777),
                (70_000, 80_000, 0o755)
            );
        }
        assert_ne!(
            dir.path().metadata().expect("there").uid(),
            70_000,
            "it was there"
        );
    }

    #[test]
    fn links_in_a_volume_lead_nowhere_else() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let root = dir.path().join("_data");
        std::fs::create_dir_all(root.join("releases/2")).expect("made");
        std::fs::write(root.join("releases/2/page"), "two").expect("written");
        symlink("releases/2", root.join("current")).expect("linked");
        symlink("../..", root.join("up")).expect("linked");
        symlink("/etc", root.join("etc")).expect("linked");
        let mut held = Vec::new();
        let found = subpath(&root, "current", &mut held).expect("followed");
        assert_eq!(std::fs::read(found.join("page")).expect("read"), b"two");
        for away in ["up", "etc"] {
            let refused = subpath(&root, away, &mut held).expect_err("refused").message;
            assert!(
                refused.starts_with("path concatenation escapes the base directory"),
                "{refused}"
            );
        }
        let missing = subpath(&root, "old", &mut held).expect_err("refused").message;
        assert!(missing.starts_with("cannot access path"), "{missing}");
    }
}
