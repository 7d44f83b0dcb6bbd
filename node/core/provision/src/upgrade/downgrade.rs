//! Decides whether a node may go back to an earlier build.

use super::version::release;
use crate::Facts;

/// Earlier releases were not made to open the data of later ones.
const EARLIEST: &str = "0.4.0";
/// The format of a data root that all releases from [`EARLIEST`] on can open.
const COMMON_FORMAT: &str = "shoal-1";
const RESTORE: &str = "stay on this release, or restore the backup from before the upgrade as docs/operate/upgrading.md describes";

/// The checks that need no package. `is_named`: the release is not a default, which may just be outdated.
pub fn check_host(host: &Facts, version: &str, is_named: bool) -> Result<(), String> {
    if release(version) < release(EARLIEST) {
        return Err(format!(
            "a downgrade is not supported to a release before {EARLIEST}\nfix: name a newer release with --from"
        ));
    }
    if !is_named {
        return Err("going back needs --from\nfix: name that release or a newer one with --from".into());
    }
    match host.data_format.as_deref() {
        None | Some(COMMON_FORMAT) => Ok(()),
        Some(format) => Err(format!(
            "{} has the newer format {format}\nfix: {RESTORE}",
            host.data_root
        )),
    }
}

/// Compares a package's feature level with the one that the cluster requires. `first_uses` names the feature that began each level.
pub fn check_features(
    version: &str,
    level: u32,
    required: u32,
    first_uses: &[(u32, &str)],
) -> Result<(), String> {
    if level >= required {
        return Ok(());
    }
    let newer: Vec<&str> = first_uses
        .iter()
        .filter(|(used, _)| *used > level)
        .map(|(_, name)| *name)
        .collect();
    let features = match newer.is_empty() {
        true => format!("one of level {required}"),
        false => newer.join(", "),
    };
    Err(format!(
        "could not go back to {version}: it lacks a feature that the cluster has used: {features}\nfix: {RESTORE}"
    ))
}

/// `narrow` names the networks that work only with an MTU on their routes.
pub fn check_networks(version: &str, narrow: &[&str]) -> Result<(), String> {
    if narrow.is_empty() || release(version) >= [0, 5, 0] {
        return Ok(());
    }
    Err(format!(
        "could not go back to {version}: the MTU between the nodes is too small for it to carry these networks with IPv6: {}\n\
         fix: stay on this release, or raise that MTU to 1340 (1420 for encrypted networks) and wait two minutes",
        narrow.join(", ")
    ))
}

/// The automatic behaviour that ends with a return to this version.
pub fn warning(version: &str) -> Option<&'static str> {
    (release(version) < [0, 5, 0]).then_some(
        "0.4.0 includes no restic, so backups need restic 0.17.1 or later on each node. Existing networks keep their MTU, \
         but for new ones it assumes 1500 between the nodes. Its nodes cannot connect over a path that silently drops packets of their interfaces' MTU",
    )
}
