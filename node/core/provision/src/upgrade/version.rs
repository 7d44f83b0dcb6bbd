//! Compares a node's version with a package's.

use crate::{Build, Facts};
use shoal_api_types::swarm::Node;

/// The build that the node last reported to the managers. Releases before 0.3.0 report none.
pub fn build_of(node: &Node) -> Option<Build> {
    let (_, own) = node.description.engine.engine_version.split_once("+shoal.")?;
    let (version, commit) = own.rsplit_once('.')?;
    Some(Build {
        version: version.into(),
        commit: commit.into(),
    })
}

/// The three numbers that a version begins with.
pub fn release(version: &str) -> [u64; 3] {
    let mut numbers = version.split(|c: char| !c.is_ascii_digit());
    [(); 3].map(|()| numbers.next().and_then(|number| number.parse().ok()).unwrap_or(0))
}

pub fn release_of(node: &Node) -> [u64; 3] {
    build_of(node).map_or([0; 3], |build| release(&build.version))
}

/// The time and the commit in the version of a package without a tag.
fn stamp(version: &str) -> Option<(u64, &str)> {
    let (time, commit) = version.split_once('+')?.1.split_once('.')?;
    Some((time.parse().ok()?, commit))
}

/// Whether the host has the package of this version, and its daemon has restarted since.
pub fn is_current(node: &Node, host: &Facts, version: &str) -> bool {
    let Some(running) = build_of(node).filter(|build| host.installed.as_ref() == Some(build)) else {
        return false;
    };
    !host.is_half_installed
        && match (&host.package_version, stamp(version)) {
            (Some(installed), _) => installed == version,
            // An archive leaves no version but that of its programs.
            (None, None) => running.version == version,
            (None, Some((_, commit))) => {
                release(&running.version) == release(version) && commit.get(..7) == running.commit.get(..7)
            }
        }
}

/// A node whose upgrade is unfinished may return to a manager's release, because that manager has kept newer features off.
pub fn is_downgrade(nodes: &[Node], node: &Node, host: &Facts, is_unfinished: bool, version: &str) -> bool {
    let (running, wanted) = (release_of(node), release(version));
    if is_unfinished {
        let has_it = |other: &Node| other.manager_status.is_some() && release_of(other) == wanted;
        return wanted < running && !nodes.iter().any(has_it);
    }
    let installed = host
        .package_version
        .as_deref()
        .filter(|installed| release(installed) == wanted);
    let stamps = installed.and_then(stamp).zip(stamp(version));
    wanted < running || stamps.is_some_and(|(installed, wanted)| wanted.0 < installed.0)
}
