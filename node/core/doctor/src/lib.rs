//! The decisions of `shoal doctor`: from a host's [`Facts`] or a [`cluster`]'s state to [`Finding`]s, each with its fix.
//!
//! This crate reads no file and runs no program. The CLI gathers the facts and prints the findings.

pub mod cluster;
mod daemon;
mod docker;
mod facts;
mod finding;
mod firewall;
mod kernel;
mod resources;
mod rootless;
#[cfg(test)]
mod tests;

pub use facts::{
    Daemon, Disk, Docker, Facts, Firewall, Kernel, Listener, Observed, Running, Units, User, UserManager,
};
pub use finding::{Finding, Status};

type Check = fn(&Facts) -> Vec<Finding>;

/// A name, the check, and the text for a check that finds nothing.
const CHECKS: [(&str, Check, &str); 11] = [
    ("kernel", kernel::version, "the version is supported"),
    ("modules", kernel::modules, "all required modules are available"),
    (
        "cgroups",
        kernel::cgroups,
        "all required controllers are available",
    ),
    (
        "firewall",
        firewall::check,
        "found no rule that blocks containers or nodes",
    ),
    (
        "docker",
        docker::check,
        "found no daemon, units, rules or data of Docker",
    ),
    (
        "ports",
        resources::ports,
        "no other program has the cluster's ports",
    ),
    ("clock", resources::clock, "synchronized"),
    (
        "disk",
        resources::disk,
        "the data root's file system has enough space",
    ),
    (
        "rootless",
        rootless::check,
        "this user can run a daemon without root",
    ),
    ("restic", resources::restic, "its version can run backups"),
    ("daemon", daemon::check, "running"),
];

/// At least one finding for each check that applies.
pub fn examine(facts: &Facts) -> Vec<Finding> {
    let mut all = Vec::new();
    for (name, check, passed) in CHECKS {
        if (name == "rootless" && facts.user.is_none()) || (name == "docker" && facts.rootless().is_some()) {
            continue;
        }
        all.extend(Finding::of_check(name, check(facts), passed));
    }
    all
}

/// The checks of `shoal rootless install`, which need only the facts `kernel`, `disk` and `user`.
pub fn examine_for_rootless(facts: &Facts) -> Vec<Finding> {
    [
        kernel::version(facts),
        kernel::modules(facts),
        rootless::check(facts),
        resources::disk(facts),
    ]
    .concat()
}
