//! SELinux: the labels that a container gets, and the host paths that may be relabelled for it.
//!
//! A label is `user:role:type:level`. The type separates containers from the host, and the two categories in the level
//! separate them from each other.

mod options;
mod relabel;
#[cfg(test)]
mod tests;

pub use options::{Options, label_option, security_options};
pub use relabel::{Protected, Sharing, relabelled_binds};

use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher};

const CATEGORIES: u64 = 1024;
/// The level that every container may access.
const SHARED_LEVEL: &str = "s0";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Labels {
    pub process: String,
    pub mount: String,
}

impl Labels {
    /// Reads a policy's `contexts/lxc_contexts`. The result has no categories.
    pub fn of_policy(text: &str) -> Option<Labels> {
        let label = |key| {
            setting(text, key)
                .filter(|label| label.split(':').count() >= 4)
                .map(String::from)
        };
        let (process, mount) = (label("process")?, label("file")?);
        Some(Labels { process, mount }.at_level(SHARED_LEVEL))
    }

    pub fn level(&self) -> &str {
        self.process.splitn(4, ':').nth(3).unwrap_or_default()
    }

    pub fn at_level(&self, level: &str) -> Labels {
        Labels {
            process: replace(&self.process, ["", "", "", level]),
            mount: replace(&self.mount, ["", "", "", level]),
        }
    }

    pub fn with(&self, options: &Options) -> Labels {
        let given = &options.context;
        Labels {
            process: replace(
                &self.process,
                [&given.user, &given.role, &given.kind, &given.level],
            ),
            mount: replace(&self.mount, [&given.user, "", &options.file_type, &given.level]),
        }
    }

    pub fn for_files(&self, sharing: Sharing) -> String {
        match sharing {
            Sharing::Private => self.mount.clone(),
            Sharing::Shared => self.at_level(SHARED_LEVEL).mount,
        }
    }
}

/// Replaces the fields of a label with those that are not empty.
fn replace(label: &str, fields: [&str; 4]) -> String {
    let pairs = label.splitn(4, ':').zip(fields);
    Vec::from_iter(pairs.map(|(old, new)| if new.is_empty() { old } else { new })).join(":")
}

/// The value of a `key = "value"` line in one of SELinux's configuration files.
pub fn setting<'a>(text: &'a str, key: &str) -> Option<&'a str> {
    let mut pairs = text.lines().filter_map(|line| line.split_once('='));
    Some(
        pairs
            .rfind(|(name, _)| name.trim() == key)?
            .1
            .trim()
            .trim_matches('"'),
    )
}

/// A level with an unused pair of categories. A seed gets the same pair for as long as that is free.
pub fn free_level(seed: &str, is_taken: impl Fn(&str) -> bool) -> Option<String> {
    let pairs = (0..CATEGORIES).map(|attempt| {
        let mut hasher = DefaultHasher::new();
        (seed, attempt).hash(&mut hasher);
        let hash = hasher.finish();
        (hash % CATEGORIES, hash / CATEGORIES % CATEGORIES)
    });
    pairs
        .filter(|(low, high)| low < high)
        .map(|(low, high)| format!("{SHARED_LEVEL}:c{low},c{high}"))
        .find(|level| !is_taken(level))
}
