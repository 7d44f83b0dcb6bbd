//! A data set as backups see it, whether it belongs to services or to plain containers.
//!
//! An *item* is a volume by its name, or a host folder or file by its path. A *location* is an item or a path below it.

use shoal_api_types::backup::{SourceKind, Subject};
use shoal_api_types::labels::{
    BACKUP, BACKUP_DUMP, PROJECT_FILES, VOLUME_AFFINITY, excluded_paths, is_disposable,
};
use shoal_api_types::mount::{Mount as MountSpec, VolumeOptions};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Set {
    pub name: String,
    pub stack: String,
    pub kind: SourceKind,
    pub node_id: String,
    pub node: String,
    pub members: Vec<String>,
    pub volumes: Vec<String>,
    pub folders: Vec<String>,
    /// Descriptions of the writable mounts that cannot be saved.
    pub uncovered: Vec<String>,
    /// Items that its services name, and that the node does not have.
    pub absent: Vec<String>,
    /// It has not run yet, or the place of its data is unknown.
    pub lacks_data: bool,
    pub owners: Vec<Owner>,
}

/// A member, with the labels that apply to the set.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Owner {
    pub name: String,
    pub slot: u64,
    pub stack: String,
    /// The name and the repository of its backups.
    pub source: String,
    pub repository: String,
    pub labels: BTreeMap<String, String>,
    /// Set while it runs.
    pub container: Option<String>,
    pub mounts: Vec<Mount>,
    /// By the path in the container. Only exclusions need them.
    pub subpaths: BTreeMap<String, Subpath>,
}

/// The part of a volume that a mount shows.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Subpath {
    pub path: String,
    /// It is a project's whole folder, and the rest of the volume only describes that.
    pub is_all: bool,
}

pub fn subpaths<'a>(mounts: impl Iterator<Item = &'a MountSpec>) -> BTreeMap<String, Subpath> {
    let of = |options: &VolumeOptions| {
        let parts = Vec::from_iter(
            options
                .subpath
                .split('/')
                .filter(|part| !matches!(*part, "" | ".")),
        );
        (!parts.is_empty()).then(|| Subpath {
            path: parts.join("/"),
            is_all: parts.len() == 1 && options.labels.contains_key(PROJECT_FILES),
        })
    };
    mounts
        .filter_map(|mount| Some((mount.target.clone(), of(mount.volume_options.as_ref()?)?)))
        .collect()
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Mount {
    pub item: String,
    /// In the container.
    pub path: String,
    pub writes: bool,
}

/// The rest of `path`, if that is `top` or below it.
pub(crate) fn below<'a>(path: &'a str, top: &str) -> Option<&'a str> {
    let rest = Path::new(path).strip_prefix(top).ok()?.to_str();
    rest.filter(|_| !top.is_empty())
}

pub(crate) fn describe(location: &str) -> String {
    match location.starts_with('/') {
        true => format!("host path {location}"),
        false => format!("volume {location}"),
    }
}

impl Owner {
    /// A backup label wins, because protection ends only when someone ends it.
    pub(crate) fn is_disposable(&self) -> bool {
        is_disposable(&self.labels) && !self.labels.contains_key(BACKUP)
    }

    pub(crate) fn excludes(&self, path: &str) -> bool {
        excluded_paths(&self.labels).any(|top| below(path, top).is_some())
    }

    fn subpath(&self, mount: &Mount) -> Option<&Subpath> {
        let mut all = self.subpaths.iter();
        Some(all.find(|(path, _)| below(path, &mount.path) == Some(""))?.1)
    }

    /// The location of a path in its container, if that is a part of an item.
    fn locate(&self, path: &str) -> Option<String> {
        let all = self.mounts.iter();
        let all = all.filter_map(|mount| Some((mount, below(path, &mount.path)?)));
        let (mount, rest) = all.min_by_key(|(_, rest)| rest.len())?;
        let subpath = self.subpath(mount).filter(|own| !(own.is_all && rest.is_empty()));
        let rest = format!("{}/{rest}", subpath.map_or("", |own| &own.path));
        let rest = rest.trim_matches('/');
        (!rest.is_empty()).then(|| format!("{}/{rest}", mount.item))
    }
}

impl Set {
    pub(crate) fn items(&self) -> impl Iterator<Item = &String> {
        self.volumes.iter().chain(&self.folders)
    }

    /// Whether the user wants none of it saved.
    pub fn is_disposable(&self) -> bool {
        let (valued, excluded) = (self.valued(), self.excluded());
        valued.volumes.is_empty()
            && valued.folders.is_empty()
            && valued.skipped.is_empty()
            && (!excluded.is_empty()
                || !self.uncovered.is_empty()
                || self.owners.iter().any(Owner::is_disposable))
    }

    /// The data that a whole backup has, and as `skipped` what it cannot have.
    pub fn valued(&self) -> Subject {
        let excluded = self.excluded();
        let others = |all: &[String]| {
            all.iter()
                .filter(|item| !excluded.contains(*item))
                .cloned()
                .collect()
        };
        let is_valued = |mount: &&String| {
            let path = mount.split_once(" at ").map_or("", |(_, path)| path);
            let owners = || self.owners.iter();
            // Each new task of such a service starts with empty anonymous volumes.
            let is_mobile = |owner: &Owner| {
                owner
                    .labels
                    .get(VOLUME_AFFINITY)
                    .is_some_and(|value| value == "none")
            };
            let is_scratch = mount.starts_with("anonymous") && owners().all(is_mobile);
            !(is_scratch || owners().all(Owner::is_disposable) || owners().any(|owner| owner.excludes(path)))
        };
        let named = self.items().chain(&self.absent);
        Subject {
            kind: self.kind,
            owner: self.name.clone(),
            members: self.members.clone(),
            stack: self.stack.clone(),
            node_id: self.node_id.clone(),
            node: self.node.clone(),
            volumes: others(&self.volumes),
            folders: others(&self.folders),
            excluded: named.filter(|item| excluded.contains(*item)).cloned().collect(),
            skipped: self.uncovered.iter().filter(is_valued).cloned().collect(),
            ..Subject::default()
        }
    }

    /// The locations that are left out on purpose. A member that only reads an item does not decide for its writers.
    pub(crate) fn excluded(&self) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for item in self.items().chain(&self.absent) {
            let is_own = |mount: &&Mount| mount.item == *item;
            let writes = |owner: &Owner| owner.mounts.iter().filter(is_own).map(|mount| mount.writes).max();
            let most = self.owners.iter().filter_map(writes).max();
            let users = || self.owners.iter().filter(|owner| writes(owner) == most);
            let excludes = |owner: &Owner| {
                let mut mounts = owner.mounts.iter().filter(is_own);
                most.is_some()
                    && mounts.all(|mount| {
                        owner.excludes(&mount.path) && owner.subpath(mount).is_none_or(|own| own.is_all)
                    })
            };
            if !self.owners.is_empty() && (users().all(Owner::is_disposable) || users().any(excludes)) {
                all.insert(item.clone());
            }
            for owner in users() {
                let mounts = owner
                    .mounts
                    .iter()
                    .map(|mount| mount.path.as_str())
                    .filter(|path| owner.excludes(path));
                let inside = excluded_paths(&owner.labels)
                    .chain(mounts)
                    .filter_map(|path| owner.locate(path));
                all.extend(
                    inside.filter(|location| below(location, item).is_some_and(|rest| !rest.is_empty())),
                );
            }
        }
        all
    }

    /// Notes that name what is left out on purpose.
    pub(crate) fn exclusions(&self) -> impl Iterator<Item = String> {
        let all = self.excluded().into_iter();
        all.map(|location| format!("{} is excluded from backups", describe(&location)))
    }

    /// The excluded paths that match no data, as after a typo.
    pub(crate) fn unmatched(&self) -> Vec<&str> {
        let mut all = Vec::new();
        for owner in &self.owners {
            all.extend(excluded_paths(&owner.labels).filter(|top| {
                let others = self
                    .uncovered
                    .iter()
                    .filter_map(|mount| Some(mount.split_once(" at ")?.1));
                let mut paths = owner.mounts.iter().map(|mount| mount.path.as_str()).chain(others);
                owner.locate(top).is_none() && paths.all(|path| below(path, top).is_none())
            }));
        }
        all
    }

    /// Describes the data that dumps stand for. That is known only of a member with a single writable mount.
    pub(crate) fn dumped(&self) -> Vec<String> {
        let sole = |owner: &Owner| {
            let own = owner.mounts.iter().filter(|mount| mount.writes);
            let mut all: BTreeSet<_> = own.map(|mount| describe(&mount.item)).collect();
            all.extend(self.uncovered.iter().cloned());
            all.pop_first().filter(|_| all.is_empty())
        };
        let dumps = |owner: &&Owner| {
            [BACKUP, BACKUP_DUMP]
                .iter()
                .all(|key| owner.labels.contains_key(*key))
        };
        self.owners.iter().filter(dumps).filter_map(sole).collect()
    }
}
