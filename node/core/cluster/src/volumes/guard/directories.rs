//! The variables and flags that tell a database where its files are. With another value, it starts empty.

use shoal_node_core_host::data::{absolute, repository};
use shoal_raft_objects::{TaskSpec, image_of};
use std::collections::BTreeMap;

pub(super) struct Setting {
    /// A variable, or a flag.
    pub name: &'static str,
    /// If other programs have such a flag too: parts of the names of the images that count.
    images: &'static [&'static str],
    /// Where images keep the database without the setting.
    defaults: &'static [&'static str],
    /// One of these is in a directory that has a database. Other files prove nothing, because managers do not know an image's
    /// default, and the user may have moved the database to a subdirectory.
    pub markers: &'static [&'static str],
}

static SETTINGS: [Setting; 5] = [
    Setting {
        name: "PGDATA",
        images: &[],
        defaults: &[
            "/var/lib/postgresql/data",
            "/var/lib/postgresql/18/docker",
            "/var/lib/postgresql/19/docker",
        ],
        markers: &["PG_VERSION"],
    },
    Setting {
        name: "--datadir",
        images: &[],
        defaults: &["/var/lib/mysql"],
        markers: &["mysql"],
    },
    Setting {
        name: "--dbpath",
        images: &[],
        defaults: &["/data/db"],
        markers: &["WiredTiger"],
    },
    Setting {
        name: "--dir",
        images: &["redis", "valkey"],
        defaults: &["/data"],
        markers: &["dump.rdb", "appendonlydir", "appendonly.aof"],
    },
    Setting {
        name: "--storage.tsdb.path",
        images: &[],
        defaults: &["/prometheus", "/prometheus/data"],
        markers: &["wal"],
    },
];

impl Setting {
    fn value<'a>(&self, spec: &'a TaskSpec) -> Option<&'a str> {
        let container = spec.container_spec.as_ref()?;
        let assigned = |item: &'a str| item.strip_prefix(self.name)?.strip_prefix('=');
        if !self.name.starts_with('-') {
            return container.env.iter().rev().find_map(|item| assigned(item));
        }
        // One argument may be a shell's whole script.
        let line = container.command.iter().chain(&container.args);
        let mut words = line.flat_map(|argument| argument.split_whitespace());
        let mut last = None;
        while let Some(word) = words.next() {
            let value = if word == self.name {
                words.next()
            } else {
                assigned(word)
            };
            last = value.or(last);
        }
        last.map(|value| value.trim_matches(['"', '\'', ';']))
    }

    /// The directories that the database may be in. None if only the container can resolve the value.
    fn directories(&self, value: Option<&str>) -> Option<Vec<String>> {
        match value {
            Some(path) => (path.starts_with('/') && !path.contains('$')).then(|| vec![absolute(path)]),
            None => Some(self.defaults.iter().copied().map(String::from).collect()),
        }
    }
}

/// The settings that `spec` has, with their values.
pub(super) fn settings(spec: &TaskSpec) -> BTreeMap<String, String> {
    let all = SETTINGS.iter();
    all.filter_map(|setting| Some((setting.name.into(), setting.value(spec)?.into())))
        .collect()
}

/// The directories that `old` may have a database in, and that `new` points away from.
pub(super) fn left(old: &TaskSpec, new: &TaskSpec) -> Vec<(&'static Setting, String)> {
    left_by(&repository(image_of(old)), &settings(old), new)
}

/// Like [`left`], from the old image's repository and the old [`settings`].
pub(super) fn left_by(
    program: &str,
    old: &BTreeMap<String, String>,
    new: &TaskSpec,
) -> Vec<(&'static Setting, String)> {
    let mut all = Vec::new();
    for setting in &SETTINGS {
        let values = [old.get(setting.name).map(String::as_str), setting.value(new)];
        let applies = setting.images.is_empty() || setting.images.iter().any(|name| program.contains(*name));
        if applies && let [Some(mut was), Some(now)] = values.map(|value| setting.directories(value)) {
            was.retain(|path| !now.contains(path));
            all.extend(was.into_iter().map(|path| (setting, path)));
        }
    }
    all
}
