//! Checks a cluster against `docs/start/production.md`. A risk is a note; only a present problem is a warning or an error.

mod services;
mod settings;
mod state;
#[cfg(test)]
mod tests;

pub use settings::is_encrypted;
pub use state::State;

use crate::{Finding, Status};
use state::Checked;

type Check = fn(&State) -> Checked;

/// A name, the check, and the text for a check that finds nothing. These also apply to a host without a cluster.
const GENERAL: [(&str, Check, &str); 5] = [
    ("problems", settings::problems, "`shoal status` has none"),
    (
        "backups",
        settings::backups,
        "there is a target, and all sources have a backup",
    ),
    (
        "data",
        settings::data,
        "`shoal status` names no data without a backup",
    ),
    ("webhook", settings::webhook, "problems are sent to a webhook"),
    ("users", settings::users, "there are users with roles"),
];

const CLUSTER: [(&str, Check, &str); 10] = [
    (
        "managers",
        settings::managers,
        "there are three or more, and their number is odd",
    ),
    (
        "encryption",
        settings::encryption,
        "traffic between nodes is encrypted, or uses private addresses",
    ),
    (
        "forwarding",
        settings::forwarding,
        "no worker can control the cluster",
    ),
    (
        "images",
        settings::images,
        "the checked nodes remove unused images",
    ),
    (
        "affinity",
        services::affinity,
        "no service with data can start on an empty volume",
    ),
    ("health", services::health, "all services have a health check"),
    ("rollback", services::rollback, "failed updates roll back"),
    (
        "replicas",
        services::replicas,
        "all stateless services have several",
    ),
    ("memory", services::memory, "all services have a limit"),
    (
        "exposure",
        services::exposure,
        "no service publishes a port or mounts Docker's socket",
    ),
];

/// At least one finding for each check that applies.
pub fn examine(state: &State) -> Vec<Finding> {
    let checks = GENERAL.iter().chain(CLUSTER.iter().filter(|_| state.is_cluster));
    let run = |(name, check, passed): &(&str, Check, &str)| {
        let found = check(state).unwrap_or_else(|error| {
            vec![Status::Skipped.finding(
                format!("could not check: {error}"),
                "repeat the command as an admin, while the cluster has a leader",
            )]
        });
        Finding::of_check(name, found, passed)
    };
    checks.flat_map(run).collect()
}
