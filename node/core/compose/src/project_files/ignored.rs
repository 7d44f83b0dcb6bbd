//! Files that git ignores in a writable folder are data: they seed a new volume, and later deploys leave them alone.
//!
//! Two labels of the mount carry that from one deploy to the next. They change only with the seed, so they restart nothing.

use super::{Files, PackRequest};
use crate::Cluster;
use shoal_api_types::labels::PROJECT_FILES;
use shoal_api_types::mount::Mount;
use shoal_node_core_host::project_files::{IGNORED_LABEL, NO_FILES, ignored_paths, of_mount};
use std::collections::{BTreeMap, BTreeSet};

/// The digest that a seed with ignored files would have without them.
const TRACKED_LABEL: &str = "stack.files.tracked";
const LIST_BYTES_MAX: usize = 2_000;

pub type Labels = BTreeMap<&'static str, String>;

/// The labels of a mount that keeps its deployed seed.
pub fn deployed_labels(old: Option<&Mount>) -> Labels {
    let value = |key| Some((key, old?.volume_options.as_ref()?.labels.get(key)?.clone()));
    let mut labels: Labels = [PROJECT_FILES, IGNORED_LABEL, TRACKED_LABEL]
        .into_iter()
        .filter_map(value)
        .collect();
    labels.entry(PROJECT_FILES).or_insert_with(|| NO_FILES.into());
    labels
}

/// A node before 0.5.0 would take the files that an archive lacks for deleted ones.
pub fn is_supported(cluster: &Cluster) -> bool {
    let mut versions = cluster
        .nodes
        .iter()
        .map(|node| &node.description.engine.engine_version);
    !versions.any(|version| (1..5).any(|minor| version.contains(&format!("+shoal.0.{minor}."))))
}

/// The archive to send, if any, and the mount's labels apart from that archive's reference.
pub fn choose_seed(
    files: &dyn Files,
    whole: PackRequest,
    ignored: &BTreeSet<String>,
    old: Option<&Mount>,
    sends_ignored: bool,
) -> Result<(Option<PackRequest>, Labels), String> {
    let (deployed, is_all_ignored) = (deployed_labels(old), ignored.contains(""));
    if is_all_ignored && !sends_ignored {
        return Ok((None, deployed));
    }
    let is_deployed = |digest: &String| old.and_then(of_mount).is_some_and(|seed| seed.digest == *digest);
    let mut tracked = whole.clone();
    tracked.left_out.extend(ignored.iter().cloned());
    let tracked_digest = files.pack(&tracked)?.digest;
    let request = if sends_ignored { &whole } else { &tracked };
    if is_deployed(&files.pack(request)?.digest) {
        return Ok((Some(request.clone()), deployed));
    }
    let is_unchanged = || match deployed.get(TRACKED_LABEL) {
        Some(digest) => *digest == tracked_digest,
        // An earlier release sent everything, and set no label.
        None => {
            !deployed.contains_key(IGNORED_LABEL)
                && files.pack(&whole).is_ok_and(|packed| is_deployed(&packed.digest))
        }
    };
    if !sends_ignored && is_unchanged() {
        return Ok((None, deployed));
    }
    let mut labels = Labels::new();
    // Another checkout may have sent others.
    let all: BTreeSet<String> = old
        .into_iter()
        .flat_map(ignored_paths)
        .chain(ignored.iter().cloned())
        .collect();
    if !all.is_empty() {
        labels.insert(IGNORED_LABEL, list(all));
    }
    if sends_ignored && !ignored.is_empty() {
        labels.insert(TRACKED_LABEL, tracked_digest);
    }
    Ok((Some(request.clone()), labels))
}

/// A list that is too long names the folders of its deepest paths instead, which only keeps more files.
fn list(mut paths: BTreeSet<String>) -> String {
    while paths.iter().map(|path| path.len() + 3).sum::<usize>() > LIST_BYTES_MAX {
        let depth = paths
            .iter()
            .map(|path| path.matches('/').count())
            .max()
            .unwrap_or(0);
        paths = paths
            .iter()
            .map(|path| Vec::from_iter(path.split('/').take(depth)).join("/"))
            .collect();
    }
    serde_json::json!(paths).to_string()
}
