//! Where the data of each writable project path is.
//!
//! Data that exists decides, whatever the file binds now. Otherwise a new or removed bind of a parent folder would give a
//! database another volume.

use super::leaving::{self, FOLDER_LABEL};
use super::paths::{self, ancestors, inside, overlap, shown};
use super::recorded::{Recorded, last_service};
use super::single;
use super::{Files, PathKind};
use crate::placement::is_compose;
use crate::{Cluster, Stack};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::swarm::{CopyState, Service, ServiceSpec};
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
        name: String,
        exists: bool,
    },
    /// A node's path. With a node's id only a constraint keeps its users there: it is new to the stack, or none of them writes.
    Host {
        path: String,
        node_id: Option<String>,
    },
}

impl Place {
    /// Whether readers see it although no service writes to it.
    fn is_kept(&self) -> bool {
        matches!(
            self,
            Place::Volume { exists: true, .. } | Place::Host { node_id: Some(_), .. }
        )
    }
}

pub struct Places<'a> {
    stack: String,
    /// By project path. The innermost one holds a path.
    all: BTreeMap<String, Place>,
    bound: BTreeSet<String>,
    writable: Vec<String>,
    deployed: Vec<&'a Service>,
    /// The sources that the file binds as paths of a node.
    absolute: BTreeSet<String>,
    /// The paths whose data cannot be told, and why.
    pub refused: BTreeMap<String, String>,
}

impl<'a> Places<'a> {
    pub fn find(stack: &Stack, files: &dyn Files, cluster: &'a Cluster, recorded: Recorded<'_>) -> Self {
        let (mut binds, mut absolute) = (Vec::new(), BTreeSet::new());
        for service in &stack.services {
            let singles = stack
                .contents
                .iter()
                .filter_map(|content| single::bind_of(content, service));
            for mount in service.spec.task_template.mounts().chain(singles) {
                match Bind::of(mount, files) {
                    Some(bind) => binds.push((service.spec.name.as_str(), bind)),
                    None => drop(absolute.insert(mount.source.clone())),
                }
            }
        }
        // Outer folders first.
        binds.sort_by_key(|(_, bind)| ancestors(&bind.path).count());
        let writable = || binds.iter().filter(|(_, bind)| !bind.mount.read_only);
        let mut places = Places {
            stack: stack.name.clone(),
            all: BTreeMap::new(),
            bound: binds.iter().map(|(_, bind)| bind.path.clone()).collect(),
            writable: writable().map(|(_, bind)| bind.path.clone()).collect(),
            deployed: cluster.services_of(&stack.name).collect(),
            absolute,
            refused: BTreeMap::new(),
        };
        places.add_volumes(recorded);
        for (service, bind) in writable() {
            if let Some(path) = places.deployed_path(service, bind)
                && let Some(path) = places.prevailing(path, bind, &binds, recorded)
            {
                places
                    .all
                    .insert(bind.path.clone(), Place::Host { path, node_id: None });
            }
        }
        for (service, bind) in &binds {
            if places.holder(&bind.path).is_none()
                && let Some(place) = places.on_node(service, bind, &binds, files, recorded)
            {
                places.all.insert(bind.path.clone(), place);
            }
        }
        for (service, bind) in &binds {
            if places.holder(&bind.path).is_none() {
                leaving::follow(&mut places, files, recorded, service, bind);
            }
        }
        for (_, bind) in writable() {
            if places.holder(&bind.path).is_none() {
                let name = paths::volume_name(&stack.name, &bind.path);
                places
                    .all
                    .insert(bind.path.clone(), Place::Volume { name, exists: false });
            }
        }
        places
    }

    fn add_volumes(&mut self, recorded: Recorded<'_>) {
        let mut names: BTreeSet<&str> = self.mounts().map(|(_, mount)| mount.source.as_str()).collect();
        names.retain(|name| !recorded.is_released(name));
        names.extend(recorded.with_data().map(|record| record.name.as_str()));
        let above = self.bound.iter().flat_map(|path| ancestors(path));
        let above = above.filter(|path| names.contains(paths::volume_name(&self.stack, path).as_str()));
        let named = names
            .iter()
            .filter_map(|name| paths::of_volume(&self.stack, name));
        for path in named.chain(above.map(str::to_owned)) {
            let name = paths::volume_name(&self.stack, &path);
            self.all.insert(path, Place::Volume { name, exists: true });
        }
        let labels = self
            .deployed
            .iter()
            .flat_map(|service| service.spec.labels.iter());
        let renamed = labels.filter_map(|(key, folder)| Some((key.strip_prefix(FOLDER_LABEL)?, folder)));
        let renamed: BTreeMap<&str, &String> = renamed.filter(|(name, _)| names.contains(name)).collect();
        for (name, folder) in renamed {
            // Unless the file has returned to the first name.
            if self.is_bound(folder) || !self.folder_of(name).is_some_and(|first| self.is_bound(&first)) {
                self.rename(name, folder.clone());
            }
        }
    }

    /// Makes `folder` the one that the volume holds.
    pub fn rename(&mut self, volume: &str, folder: String) {
        if let Some(first) = self.folder_of(volume).filter(|first| *first != folder) {
            self.all.remove(&first);
            let is_lost = |path: &&String| inside(path, &first).is_some() && inside(path, &folder).is_none();
            for path in self.writable.iter().filter(is_lost) {
                let why = format!(
                    "its volume {volume} holds {} now: use another path, or {}",
                    shown(&folder),
                    leaving::release(volume)
                );
                self.refused.insert(path.clone(), why);
            }
        }
        self.all.insert(
            folder,
            Place::Volume {
                name: volume.into(),
                exists: true,
            },
        );
    }

    /// The node's path to use for a bind that is deployed as `host`; None for its volume.
    ///
    /// `docker stack deploy` binds the path of whichever checkout it runs in, so what the stack wrote elsewhere comes first. An
    /// earlier release's service looks the same, but has no volume, and runs with its path.
    fn prevailing(
        &self,
        host: String,
        bind: &Bind,
        all: &[(&str, Bind)],
        recorded: Recorded<'_>,
    ) -> Option<String> {
        let has_it = |spec: &ServiceSpec, path: &str| {
            spec.task_template
                .mounts()
                .any(|mount| bound_path(mount).is_some_and(|bound| bound == path))
        };
        let users = || {
            self.deployed
                .iter()
                .filter(|service| has_it(&service.spec, &host))
        };
        if users().any(|service| is_compose(&service.spec)) {
            return Some(host);
        }
        if let Some((_, Place::Volume { name, .. })) = self.holder(&bind.path)
            && recorded.holding(name).is_some()
        {
            return None;
        }
        let was_replaced = |path: &str| {
            let mut previous = users().filter_map(|service| service.previous_spec.as_ref());
            previous.any(|spec| is_compose(spec) && has_it(spec, path))
        };
        let own = recorded.paths_of(bind, all).into_iter().find(|record| {
            let is_user =
                |(service, other): &(&str, Bind)| *service == last_service(record) && other.path == bind.path;
            record.state == CopyState::Current
                && !self.absolute.contains(&record.name)
                && (was_replaced(&record.name)
                    || (recorded.holding(&host).is_none() && all.iter().any(is_user)))
        });
        Some(own.map_or(host, |record| record.name.clone()))
    }

    /// The node's path that the stack wrote to for this bind, or that Compose did.
    fn on_node(
        &mut self,
        service: &str,
        bind: &Bind,
        all: &[(&str, Bind)],
        files: &dyn Files,
        recorded: Recorded<'_>,
    ) -> Option<Place> {
        let found = files.on_node(&bind.source, bind.declared());
        let found = found.filter(|found| found.requested || !bind.mount.read_only);
        let mut own = recorded.paths_of(bind, all);
        own.retain(|record| !self.absolute.contains(&record.name));
        if let Some(last) = own
            .first()
            .filter(|_| !found.as_ref().is_some_and(|found| found.requested))
        {
            let (path, is_written) = (last.name.clone(), self.is_written(&bind.path));
            let has_own = own
                .iter()
                .any(|record| record.name == bind.source && record.state == CopyState::Current);
            if is_written && has_own && path != bind.source {
                let why = format!(
                    "tasks wrote to {}, and later to {path}: give one up with `shoal volume release PATH`",
                    bind.source
                );
                self.refused.insert(bind.path.clone(), why);
            }
            // A reader of another path, as an earlier release may have left it, stays as it is.
            let is_elsewhere = self
                .deployed_path(service, bind)
                .is_some_and(|deployed| deployed != path);
            let needs_tie = !is_written && last.state == CopyState::Current && !is_elsewhere;
            return Some(Place::Host {
                path,
                node_id: needs_tie.then(|| last.node_id.clone()),
            });
        }
        let found = found?;
        let volume = bind.mount.volume_options.as_ref();
        Some(Place::Host {
            path: match volume.filter(|_| found.path != bind.source) {
                Some(volume) => paths::join(&found.path, &volume.subpath),
                None => found.path,
            },
            node_id: Some(found.node_id),
        })
    }

    fn mounts(&self) -> impl Iterator<Item = (&'a ServiceSpec, &'a Mount)> + use<'a> {
        let specs = self.deployed.clone().into_iter().map(|service| &service.spec);
        specs.flat_map(|spec| spec.task_template.mounts().map(move |mount| (spec, mount)))
    }

    pub fn deployed_mount(&self, service: &str, target: &str) -> Option<&'a Mount> {
        let found = self
            .mounts()
            .find(|(spec, mount)| spec.name == service && mount.target == target);
        found.map(|(_, mount)| mount)
    }

    pub fn is_deployed(&self, name: &str) -> bool {
        self.deployed.iter().any(|service| service.spec.name == name)
    }

    pub fn is_mounted(&self, volume: &str) -> bool {
        self.mounts().any(|(_, mount)| mount.source == volume)
    }

    /// Whether the file binds this folder or a part of it.
    pub fn is_bound(&self, folder: &str) -> bool {
        self.bound.iter().any(|path| inside(path, folder).is_some())
    }

    /// The project path that a volume holds. None if only a hash in its name would tell.
    pub fn folder_of(&self, volume: &str) -> Option<String> {
        let mut all = self.all.iter();
        let found = all.find(|(_, place)| matches!(place, Place::Volume { name, .. } if name == volume));
        found.map(|(folder, _)| folder.clone())
    }

    /// The node's path that a deployed service has for this bind, perhaps from another checkout or under another name.
    pub fn deployed_path(&self, service: &str, bind: &Bind) -> Option<String> {
        let found = self.mounts().filter_map(|(spec, mount)| {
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

    /// The innermost place that holds `path`.
    pub fn holder(&self, path: &str) -> Option<(&str, &Place)> {
        let found = ancestors(path).find_map(|folder| self.all.get_key_value(folder));
        found.map(|(folder, place)| (folder.as_str(), place))
    }

    /// The place that a bind shows. A reader gets the project's files, unless tasks write or wrote there, or the project has none.
    pub fn shown_by(&self, bind: &Bind, files: &dyn Files) -> Option<(&str, &Place)> {
        self.holder(&bind.path).filter(|(_, place)| {
            place.is_kept()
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
        let written = self
            .all
            .iter()
            .filter(|(path, place)| self.is_written(path) || matches!(place, Place::Volume { .. }));
        written.filter_map(|(path, _)| inside(path, &bind.path).filter(|rest| !rest.is_empty()))
    }
}
