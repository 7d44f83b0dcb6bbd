//! Names the settings in Docker's `daemon.json` that stopped applying when the host got a file of ours.

use super::merge::read;
use super::read_bounded;
use crate::args::Args;
use crate::options::{Use, by_key};
use crate::rootless::{default_paths, login};
use serde_json::Map;
use std::path::Path;

/// The system's unit passes it while ours is missing.
const DOCKERS: &str = "/etc/docker/daemon.json";
/// The two daemons cannot share these, or the unit sets them.
const OWN: [&str; 4] = ["data-root", "exec-root", "hosts", "pidfile"];

pub fn warning(args: &Args) -> Option<String> {
    if args.config_file.is_some() || login().is_some() {
        return None;
    }
    let path = default_paths().config_file;
    let (ours, dockers) = (read_bounded(&path).ok()?, read_bounded(Path::new(DOCKERS)).ok()?);
    let keys = missing_keys(args, &ours, &dockers)?;
    Some(format!(
        "{} replaces {DOCKERS}, so these settings of that file do not apply: {keys}. Copy those that you need",
        path.display()
    ))
}

fn missing_keys(args: &Args, ours: &str, dockers: &str) -> Option<String> {
    let (ours, dockers) = (read(ours, &Map::new()).ok()?, read(dockers, &Map::new()).ok()?);
    let missing = dockers.keys().map(String::as_str).filter(|key| {
        let is_set = ours.contains_key(*key) || args.options.contains_key(*key);
        !is_set && !OWN.contains(key) && by_key(key).is_some_and(|known| known.used == Use::Works)
    });
    let missing = Vec::from_iter(missing);
    (!missing.is_empty()).then(|| missing.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_settings_that_would_apply_are_named() {
        let dockers = r#"{"data-root": "/d", "containerd": "/c", "debug": true, "selinux-enabled": true}"#;
        let missing = |ours: &str| missing_keys(&Args::default(), ours, dockers);
        assert_eq!(missing(r#"{"debug": false}"#).as_deref(), Some("selinux-enabled"));
        assert_eq!(missing(r#"{"debug": false, "selinux-enabled": false}"#), None);
    }
}
