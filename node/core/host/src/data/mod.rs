//! The files that a mount shows, under one name however they are mounted, and the parts of the data guard that need a node.
//! `core/cluster::volumes::guard` has the rest.

mod image_volumes;
mod system_paths;

pub use image_volumes::{Predecessor, left_by_image};
pub use system_paths::is_system_path;

use crate::binds::clean;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{Affinity, ServiceOptions, VOLUME_LEAVE};
use shoal_api_types::mount::{Mount, MountType};
use std::collections::BTreeMap;
use std::path::Path;

/// `/HOST/PATH`, `VOLUME` or `VOLUME/SUBPATH`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Location(String);

impl Location {
    /// `source` is a volume or a host path. None for a system path.
    pub fn of(source: &str) -> Option<Self> {
        if !source.starts_with('/') {
            return (!source.is_empty()).then(|| Self(source.into()));
        }
        let path = clean(source);
        let parts: Vec<&str> = path.split('/').collect();
        // The nodes' data roots are unknown, so any root counts.
        match parts
            .windows(3)
            .position(|three| matches!(three, ["volumes", _, "_data"]))
        {
            Some(at) => Some(Self(parts[at + 1].into()).join(&parts[at + 3..].join("/"))),
            None => (!is_system_path(&path)).then_some(Self(path)),
        }
    }

    pub fn join(&self, rest: &str) -> Self {
        Self(format!("{}{}", self.0, absolute(rest).trim_end_matches('/')))
    }

    pub fn is_path(&self) -> bool {
        self.0.starts_with('/')
    }

    /// The volume with its subpath, or the whole host path.
    pub fn split(&self) -> (&str, &str) {
        let parts = self.0.split_once('/').filter(|_| !self.is_path());
        parts.unwrap_or((&self.0, ""))
    }

    /// The inner one, if one contains the other.
    pub fn overlap<'a>(&'a self, other: &'a Self) -> Option<&'a Self> {
        let is_within = |inner: &Self, outer: &Self| Path::new(&inner.0).starts_with(&outer.0);
        (is_within(self, other).then_some(self)).or(is_within(other, self).then_some(other))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl std::fmt::Display for Location {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} {}",
            if self.is_path() { "host path" } else { "volume" },
            self.0
        )
    }
}

/// An image may omit the leading slash: `VOLUME data`.
pub fn absolute(path: &str) -> String {
    clean(&format!("/{path}"))
}

/// The host path of a volume with `o: bind`.
pub fn bound_device(mount: &Mount) -> Option<&str> {
    let options = &mount.volume_options.as_ref()?.driver_config.as_ref()?.options;
    let binds = options
        .get("o")?
        .split(',')
        .any(|option| matches!(option, "bind" | "rbind"));
    let device = options.get("device")?;
    (binds && device.starts_with('/')).then_some(device)
}

/// The source of a bind mount, or the path that a volume binds, without a final slash.
pub fn host_path(mount: &Mount) -> Option<&str> {
    let source = (mount.kind == MountType::Bind).then_some(mount.source.as_str());
    Some(source.or_else(|| bound_device(mount))?.trim_end_matches('/'))
}

/// The mount's host path, if it holds data of one node for a service with these options.
pub fn data_folder<'a>(mount: &'a Mount, options: &ServiceOptions<'_>) -> Option<&'a str> {
    host_path(mount)
        .filter(|path| !is_system_path(path) && !options.is_shared_path(path) && !path.contains("{{"))
}

/// An image's name without tag and digest. Two users of one repository are taken for the same program.
pub fn repository(image: &str) -> String {
    let key = shoal_raft_objects::image_key(image.split('@').next().unwrap_or(image));
    match key.rsplit_once(':') {
        Some((name, _)) if name != "sha256" => name.into(),
        _ => key,
    }
}

/// Whether changes to the data of a service with these labels need confirmation.
pub fn is_guarded(labels: &BTreeMap<String, String>) -> bool {
    labels.contains_key(STACK) || ServiceOptions::of(labels).affinity == Affinity::Strict
}

/// The refusal of a change that leaves the data called `name`, unless the service's labels confirm it.
pub fn unless_confirmed(labels: &BTreeMap<String, String>, name: &str, problem: &str) -> Option<String> {
    let listed = labels
        .get(VOLUME_LEAVE)
        .map(|list| format!(",{},", list.replace(", ", ",")));
    (!listed.is_some_and(|list| list.contains(&format!(",{name},")))).then(|| {
        format!(
            "{problem}; to confirm that, deploy or roll back with shoal's --leave-data {name}, or set the service label \
             {VOLUME_LEAVE}={name}"
        )
    })
}

/// Adds the values of `--leave-data` to a service's labels.
pub fn confirm(labels: &mut BTreeMap<String, String>, names: &[String]) {
    for name in names {
        if unless_confirmed(labels, name, "").is_some() {
            let list = labels.entry(VOLUME_LEAVE.into());
            list.and_modify(|list| *list = format!("{list},{name}"))
                .or_insert_with(|| name.clone());
        }
    }
}
