//! Where the data of each writable project path is.
//!
//! Data that exists decides, whatever the file binds now. Otherwise a new or removed bind of a parent folder would give a
//! database another volume.

use super::paths::{self, ancestors, inside, overlap};
use super::{Files, PathKind};
use crate::{Cluster, Stack};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::{CopyState, ServiceSpec, VolumeRecord};
use std::collections::{BTreeMap, BTreeSet};

/// A mount of a project path: a bind, or a volume whose `driver_opts` bind one.
#[derive(Clone)]
pub struct Bind {
    pub source: String,
    pub path: String,
    pub mount: Mount,
}

/// Compose leaves a relative `device` as it is, unless the volume names the driver `local`.
pub fn bound_path(mount: &Mount) -> Option<String> {
    if mount.kind == MountType::Bind {
        return Some(mount.source.clone());
    }
    let volume = mount.volume_options.as_ref()?;
    let options = &volume.driver_config.as_ref()?.options;
    let is_bind = options
        .get("o")?
        .split(',')
        .any(|option| matches!(option, "bind" | "rbind"));
    let device = options.get("device").filter(|_| is_bind)?;
    Some(paths::join(device, &volume.subpath))
}

impl Bind {
    pub fn of(mount: &Mount, files: &dyn Files) -> Option<Bind> {
        let source = bound_path(mount)?;
        Some(Bind {
            path: files.project_path(&source)?,
            source,
            mount: mount.clone(),
        })
    }

    /// The name of the volume in the file.
    pub fn declared(&self) -> Option<&str> {
        (self.mount.kind == MountType::Volume).then_some(&self.mount.source)
    }
}

#[derive(Clone, PartialEq)]
pub enum Place {
    Volume {
        exists: bool,
    },
    /// A node's path. With a node's id it is new to the stack, and no record says where it is.
    Host {
        path: String,
        node_id: Option<String>,
    },
}

pub struct Places<'a> {
    /// By project path. The innermost one holds a path.
    all: BTreeMap<String, Place>,
    writable: Vec<String>,
    deployed: Vec<&'a ServiceSpec>,
    /// The sources that the file binds as paths of a node.
    absolute: BTreeSet<String>,
}

impl<'a> Places<'a> {
    pub fn find(stack: &Stack, files: &dyn Files, cluster: &'a Cluster, records: &[VolumeRecord]) -> Self {
        let (mut binds, mut absolute) = (Vec::new(), BTreeSet::new());
        for spec in stack.services.iter().map(|service| &service.spec) {
            for mount in spec.task_template.mounts() {
                match Bind::of(mount, files) {
                    Some(bind) => binds.push((&spec.name, bind)),
                    None => drop(absolute.insert(mount.source.clone())),
                }
            }
        }
        let writable = binds.iter().filter(|(_, bind)| !bind.mount.read_only);
        let mut places = Places {
            all: BTreeMap::new(),
            writable: writable.map(|(_, bind)| bind.path.clone()).collect(),
            deployed: cluster
                .services_of(&stack.name)
                .map(|service| &service.spec)
                .collect(),
            absolute,
        };
        // Outer folders first.
        binds.sort_by_key(|(_, bind)| ancestors(&bind.path).count());
        for (service, bind) in binds.iter().filter(|(_, bind)| !bind.mount.read_only) {
            if let Some(path) = places.deployed_path(service, bind) {
                places
                    .all
                    .insert(bind.path.clone(), Place::Host { path, node_id: None });
            }
        }
        let has_data = |record: &&VolumeRecord| {
            !matches!(
                record.state,
                CopyState::Reserved | CopyState::Released | CopyState::Removed
            )
        };
        let records: Vec<&VolumeRecord> = records.iter().filter(has_data).collect();
        places.add_volumes(&stack.name, binds.iter().map(|(_, bind)| bind), &records);
        for (_, bind) in &binds {
            let on_node = files.on_node(&bind.source, bind.declared());
            let on_node = on_node.filter(|found| found.requested || !bind.mount.read_only);
            let is_requested = on_node.as_ref().is_some_and(|found| found.requested);
            if places.holder(&bind.path).is_some() {
                continue;
            }
            let place = match (places.recorded_path(&stack.name, bind, &records), on_node) {
                (Some(path), _) if !is_requested => Place::Host { path, node_id: None },
                (_, Some(found)) => Place::Host {
                    path: match bind
                        .mount
                        .volume_options
                        .as_ref()
                        .filter(|_| found.path != bind.source)
                    {
                        Some(volume) => paths::join(&found.path, &volume.subpath),
                        None => found.path,
                    },
                    node_id: Some(found.node_id),
                },
                _ => continue,
            };
            places.all.insert(bind.path.clone(), place);
        }
        for (_, bind) in binds.iter().filter(|(_, bind)| !bind.mount.read_only) {
            if places.holder(&bind.path).is_none() {
                places
                    .all
                    .insert(bind.path.clone(), Place::Volume { exists: false });
            }
        }
        places
    }

    fn add_volumes<'b>(
        &mut self,
        stack: &str,
        binds: impl Iterator<Item = &'b Bind>,
        records: &[&VolumeRecord],
    ) {
        let mounted = self.deployed.iter().flat_map(|spec| spec.task_template.mounts());
        let mut names: BTreeSet<&str> = mounted.map(|mount| mount.source.as_str()).collect();
        names.extend(records.iter().map(|record| record.name.as_str()));
        let above = binds.flat_map(|bind| ancestors(&bind.path));
        let above = above.filter(|path| names.contains(paths::volume_name(stack, path).as_str()));
        let named = names.iter().filter_map(|name| paths::of_volume(stack, name));
        for path in named.chain(above.map(str::to_owned)) {
            self.all.entry(path).or_insert(Place::Volume { exists: true });
        }
    }

    /// The node's path that a deployed service has for this bind, perhaps from another checkout or under another name.
    pub fn deployed_path(&self, service: &str, bind: &Bind) -> Option<String> {
        let mounts = self
            .deployed
            .iter()
            .flat_map(|spec| spec.task_template.mounts().map(move |mount| (spec, mount)));
        let found = mounts.filter_map(|(spec, mount)| {
            let host = bound_path(mount).filter(|path| path.starts_with('/'))?;
            let is_same = spec.name == service && mount.target == bind.mount.target;
            let fits = paths::fits(&host, &bind.path) || (is_same && bind.path.ends_with('.'));
            let is_it = host == bind.source || (fits && !self.absolute.contains(&mount.source));
            let counts =
                is_same || (!mount.read_only && (host == bind.source || mount.target == bind.mount.target));
            (is_it && counts).then_some((is_same, host))
        });
        found.max().map(|(_, host)| host)
    }

    /// The node's path that the stack wrote to for this bind before its service was removed.
    fn recorded_path(&self, stack: &str, bind: &Bind, records: &[&VolumeRecord]) -> Option<String> {
        let own = records
            .iter()
            .filter(|record| record.stack == stack && !self.absolute.contains(&record.name));
        let own = own.filter(|record| record.name == bind.source || paths::fits(&record.name, &bind.path));
        let newest = own.max_by_key(|record| (record.name == bind.source, record.last_used_at));
        newest.map(|record| record.name.clone())
    }

    /// The innermost place that holds `path`.
    pub fn holder(&self, path: &str) -> Option<(&str, &Place)> {
        let found = ancestors(path).find_map(|folder| self.all.get_key_value(folder));
        found.map(|(folder, place)| (folder.as_str(), place))
    }

    /// The place that a bind shows. A reader gets the project's files, unless a task writes there or the project has none.
    pub fn shown_by(&self, bind: &Bind, files: &dyn Files) -> Option<(&str, &Place)> {
        self.holder(&bind.path).filter(|(_, place)| {
            let is_requested = matches!(place, Place::Host { node_id: Some(_), .. });
            is_requested
                || self.is_written(&bind.path)
                || matches!(
                    files.kind(&bind.source),
                    PathKind::Missing | PathKind::EmptyFolder
                )
        })
    }

    pub fn is_written(&self, path: &str) -> bool {
        self.writable.iter().any(|written| overlap(written, path))
    }

    /// The paths in a bind that have a place of their own, relative to it.
    pub fn nested<'b>(&'b self, bind: &'b Bind) -> impl Iterator<Item = &'b str> {
        let written = self.all.keys().filter(|path| self.is_written(path));
        written.filter_map(|path| inside(path, &bind.path).filter(|rest| !rest.is_empty()))
    }
}
