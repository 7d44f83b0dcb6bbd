//! Which mounts a new container gets: `Binds`, `Mounts`, `VolumesFrom`, and the image's anonymous volumes. Volumes are
//! made here, and filled from the image where they are empty.

use super::create::Creator;
use crate::error::{Result, invalid};
use crate::ids;
use crate::roots::Roots;
use crate::state::{MountRecord, Record};
use crate::volumes::{Fill, LOCAL, VolumeRequest, VolumeTable};
use shoal_api_types::backup::KEPT_DIRECTORY;
use shoal_api_types::container::{Config, HostConfig};
use shoal_api_types::mount::{Mount, MountPoint, MountType};
use shoal_node_core_host::binds::{self, Bind};
use shoal_node_core_host::docker_paths::Source;
use shoal_node_core_host::mount_checks::{bad, check, typed_tmpfs};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Resolved, with what has been made on the way (to be undone when the create fails).
#[derive(Default)]
pub struct Resolved {
    pub mounts: Vec<MountRecord>,
    /// Volumes to be filled from the image.
    pub fill: Vec<Fill>,
    pub made: Vec<String>,
    pub warnings: Vec<String>,
}

pub async fn resolve(
    creator: &Creator,
    id: &str,
    config: &Config,
    host: &HostConfig,
    read_only_non_recursive: bool,
    predecessor: Option<&Record>,
) -> Result<Resolved> {
    let mut resolver = Resolver {
        creator,
        id,
        out: Resolved::default(),
        taken: BTreeMap::new(),
        driver: host.volume_driver.clone(),
        read_only_non_recursive,
    };
    let done = match predecessor {
        Some(old) => resolver.take_over(old, config).await,
        None => resolver.all(config, host).await,
    };
    match done {
        Ok(()) => Ok(resolver.out),
        Err(e) => {
            undo(&creator.volumes, id, &resolver.out).await;
            creator.volumes.forget_pending(id);
            Err(e)
        }
    }
}

/// Takes back what a failed create has made.
pub async fn undo(volumes: &VolumeTable, id: &str, resolved: &Resolved) {
    for name in &resolved.made {
        let _ = volumes.remove_unused(name, id).await;
    }
}

struct Resolver<'a> {
    creator: &'a Creator,
    id: &'a str,
    out: Resolved,
    /// By destination: whether it may be replaced (it came from `VolumesFrom`).
    taken: BTreeMap<String, bool>,
    /// `HostConfig.VolumeDriver`: of volumes that name none themselves.
    driver: String,
    /// Applies to `Binds`; `Mounts` have an option for it.
    read_only_non_recursive: bool,
}

fn check_bind_source(mount: &Mount, roots: &Roots) -> Result<()> {
    let source = binds::clean(&mount.source);
    let (path, hint) = match roots.bind_source(&source, mount.read_only) {
        Source::Redirected(ours) | Source::Hiding(ours, _) => (ours, String::new()),
        Source::Misleading(warning) => (source.as_str().into(), format!("; {warning}")),
        Source::Unrelated => (source.as_str().into(), String::new()),
    };
    let is_created = mount
        .bind_options
        .as_ref()
        .is_some_and(|options| options.create_mountpoint);
    match path.try_exists() {
        Err(e) => Err(invalid(bad(mount, format!("stat {source}: {e}")))),
        Ok(false) if !is_created => Err(invalid(bad(
            mount,
            format!("bind source path does not exist: {source}{hint}"),
        ))),
        Ok(_) => Ok(()),
    }
}

/// A shell that was in a restored folder is in its kept version, and Compose would bind that as `.`.
fn check_not_kept(point: &MountPoint) -> Result<()> {
    let is_kept = Path::new(&point.source).iter().any(|part| part == KEPT_DIRECTORY);
    match point.kind == MountType::Bind && point.rw && is_kept {
        true => Err(invalid(format!(
            "{} is a kept version, which only `shoal data restore` makes live: if a restore has replaced your working directory, \
             change to it again with `cd \"$PWD\"`; to look at the files, mount them read-only",
            point.source
        ))),
        false => Ok(()),
    }
}

impl Resolver<'_> {
    async fn all(&mut self, config: &Config, host: &HostConfig) -> Result<()> {
        // Everything is judged before anything is made.
        let parsed = host.binds.iter().map(|text| binds::parse(text).map_err(invalid));
        let parsed = parsed.collect::<Result<Vec<_>>>()?;
        let tmpfs: BTreeSet<String> = host.tmpfs.keys().map(|d| binds::clean(d)).collect();
        if let Some(bind) = parsed.iter().find(|bind| tmpfs.contains(&bind.destination)) {
            return Err(duplicate(&bind.destination));
        }
        for mount in host.mounts.iter() {
            check(mount).map_err(invalid)?;
            if mount.kind == MountType::Bind {
                check_bind_source(mount, &self.creator.roots)?;
            }
        }
        for from in host.volumes_from.iter() {
            self.from(from)?;
        }
        for bind in parsed {
            self.bind(bind).await?;
        }
        for mount in host.mounts.iter() {
            self.mount(mount).await?;
        }
        for mount in &self.out.mounts {
            check_not_kept(&mount.point)?;
        }
        self.declared_volumes(config, |destination| tmpfs.contains(destination))
            .await
    }

    /// A volume that only the new image declares is left out if it would hide a part of an existing mount.
    async fn take_over(&mut self, old: &Record, config: &Config) -> Result<()> {
        self.copy(&old.mounts, false);
        let mounted = old
            .mounts
            .iter()
            .map(|mount| &mount.point.destination)
            .chain(old.host.tmpfs.keys());
        let mounted: Vec<String> = mounted.map(|path| binds::clean(path)).collect();
        self.declared_volumes(config, |destination| {
            mounted
                .iter()
                .any(|path| Path::new(destination).starts_with(path))
        })
        .await
    }

    async fn declared_volumes(&mut self, config: &Config, is_covered: impl Fn(&str) -> bool) -> Result<()> {
        for destination in config.volumes.keys() {
            // An image may name one from its root without saying so: `VOLUME data`.
            let destination = binds::clean(&format!("/{destination}"));
            if destination == "/" {
                return Err(invalid(format!("invalid volume specification: '{destination}'")));
            }
            if !self.taken.contains_key(&destination) && !is_covered(&destination) {
                self.bind(Bind {
                    destination,
                    ..Bind::default()
                })
                .await?;
                // Only volumes from `Binds` and `Mounts` show a mode.
                if let Some(added) = self.out.mounts.last_mut() {
                    added.point.mode.clear();
                }
            }
        }
        self.redirect_binds();
        Ok(())
    }

    /// Runs last: a bind may name a volume that this container has created.
    fn redirect_binds(&mut self) {
        for mount in self
            .out
            .mounts
            .iter_mut()
            .filter(|m| m.point.kind == MountType::Bind)
        {
            let warning = match self
                .creator
                .roots
                .bind_source(&binds::clean(&mount.point.source), !mount.point.rw)
            {
                Source::Unrelated => continue,
                Source::Redirected(ours) => {
                    mount.redirect(&ours);
                    continue;
                }
                Source::Hiding(ours, warning) => {
                    mount.redirect(&ours);
                    warning
                }
                Source::Misleading(warning) => warning,
            };
            // No client reads the warnings of a task or a pod.
            tracing::warn!(id = self.id, "{warning}");
            self.out.warnings.push(warning);
        }
    }

    fn claim(&mut self, destination: &str) -> Result<()> {
        match self.taken.insert(destination.into(), false) {
            Some(false) => Err(duplicate(destination)),
            Some(true) => {
                self.out.mounts.retain(|m| m.point.destination != destination);
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn from(&mut self, text: &str) -> Result<()> {
        let (reference, read_only) = binds::parse_volumes_from(text).map_err(invalid)?;
        // Not "not found": clients would take that for the image.
        let other = self
            .creator
            .registry
            .get(reference)
            .map_err(|e| invalid(e.message))?
            .view();
        self.copy(&other.record.mounts, read_only);
        Ok(())
    }

    fn copy(&mut self, mounts: &[MountRecord], read_only: bool) {
        for mount in mounts {
            let mut mount = mount.clone();
            mount.point.rw &= !read_only;
            if !mount.layer.is_empty() {
                // The image is the same, what lies on top of it is each container's own.
                mount.layer = self.layer();
            }
            self.taken.insert(mount.point.destination.clone(), true);
            self.out
                .mounts
                .retain(|m| m.point.destination != mount.point.destination);
            self.out.mounts.push(mount);
        }
    }

    fn propagation(&self, source: &str, given: &str) -> Result<binds::Propagation> {
        binds::propagation(
            &self.creator.actors.directories.data_root().to_string_lossy(),
            source,
            given,
        )
        .map_err(invalid)
    }

    async fn bind(&mut self, bind: Bind) -> Result<()> {
        if bind.is_volume() {
            let anonymous = bind.source.is_empty();
            let request = VolumeRequest {
                driver: self.driver.clone(),
                ..VolumeRequest::default()
            };
            return self.volume(bind, request, anonymous, "").await;
        }
        let propagation = self.propagation(&bind.source, &bind.propagation)?;
        self.claim(&bind.destination)?;
        self.out.mounts.push(MountRecord {
            point: MountPoint {
                kind: MountType::Bind,
                source: bind.source,
                destination: bind.destination,
                mode: bind.mode,
                rw: !bind.read_only,
                propagation: propagation.word,
                ..MountPoint::default()
            },
            propagation_preferred: propagation.preferred,
            read_only_top: self.read_only_non_recursive,
            ..MountRecord::default()
        });
        Ok(())
    }

    /// `subpath` is what of it is mounted.
    async fn volume(
        &mut self,
        bind: Bind,
        request: VolumeRequest,
        anonymous: bool,
        subpath: &str,
    ) -> Result<()> {
        self.claim(&bind.destination)?;
        let name = if bind.source.is_empty() {
            ids::new()
        } else {
            bind.source
        };
        let (volume, made) = self
            .creator
            .volumes
            .ensure(&name, request, anonymous, self.id)
            .await?;
        if made {
            self.out.made.push(name.clone());
        }
        if !bind.no_copy {
            self.out.fill.push(Fill {
                volume: name.clone(),
                subpath: subpath.into(),
                path: bind.destination.clone(),
            });
        }
        self.out.mounts.push(MountRecord {
            point: MountPoint {
                kind: MountType::Volume,
                name,
                source: volume.mountpoint,
                destination: bind.destination,
                mode: if bind.mode.is_empty() && volume.driver == LOCAL {
                    "z".into()
                } else {
                    bind.mode
                },
                rw: !bind.read_only,
                driver: volume.driver,
                ..MountPoint::default()
            },
            anonymous,
            subpath: subpath.into(),
            ..MountRecord::default()
        });
        Ok(())
    }

    async fn mount(&mut self, mount: &Mount) -> Result<()> {
        let destination = binds::clean(&mount.target);
        match mount.kind {
            MountType::Bind => self.typed_bind(mount, destination),
            MountType::Volume => self.typed_volume(mount, destination).await,
            MountType::Image => self.image(mount, destination),
            _ => {
                self.claim(&destination)?;
                let tmpfs = typed_tmpfs(mount).map_err(invalid)?;
                self.out.mounts.push(MountRecord {
                    point: MountPoint {
                        kind: MountType::Tmpfs,
                        destination,
                        rw: !mount.read_only,
                        ..MountPoint::default()
                    },
                    tmpfs,
                    ..MountRecord::default()
                });
                Ok(())
            }
        }
    }

    /// A name for the next layer over an image that is mounted.
    fn layer(&self) -> String {
        let taken = |name: &String| self.out.mounts.iter().any(|m| m.layer == *name);
        let mut names = (0..).map(|number| format!("{}.{number}", self.id));
        names.find(|name| !taken(name)).unwrap_or_default()
    }

    fn image(&mut self, mount: &Mount, destination: String) -> Result<()> {
        let image = crate::images::find(&self.creator.images, &mount.source)?;
        self.claim(&destination)?;
        let layer = self.layer();
        self.out.mounts.push(MountRecord {
            point: MountPoint {
                kind: MountType::Image,
                name: mount.source.clone(),
                destination,
                rw: false,
                propagation: "rprivate".into(),
                ..MountPoint::default()
            },
            subpath: mount.image_options.clone().unwrap_or_default().subpath,
            image: image.id.clone(),
            layer,
            ..MountRecord::default()
        });
        Ok(())
    }

    fn typed_bind(&mut self, mount: &Mount, destination: String) -> Result<()> {
        let options = mount.bind_options.clone().unwrap_or_default();
        let source = binds::clean(&mount.source);
        let propagation = self.propagation(&source, &options.propagation)?;
        self.claim(&destination)?;
        self.out.mounts.push(MountRecord {
            point: MountPoint {
                kind: MountType::Bind,
                source,
                destination,
                rw: !mount.read_only,
                propagation: propagation.word,
                ..MountPoint::default()
            },
            propagation_preferred: propagation.preferred,
            non_recursive: options.non_recursive,
            read_only_top: options.read_only_non_recursive,
            read_only_all: options.read_only_force_recursive,
            ..MountRecord::default()
        });
        Ok(())
    }

    async fn typed_volume(&mut self, mount: &Mount, destination: String) -> Result<()> {
        let options = mount.volume_options.clone().unwrap_or_default();
        let config = options.driver_config.clone().unwrap_or_default();
        let request = VolumeRequest::new(config.name, options.labels.clone(), config.options);
        let anonymous = mount.source.is_empty();
        let bind = Bind {
            source: mount.source.clone(),
            destination,
            read_only: mount.read_only,
            no_copy: options.no_copy,
            ..Bind::default()
        };
        self.volume(bind, request, anonymous, &options.subpath).await
    }
}

/// A mount point used twice.
fn duplicate(destination: &str) -> crate::error::Error {
    invalid(format!("Duplicate mount point: {destination}"))
}
