//! The risks of a cluster that works. They are listed apart from the problems.

use crate::codes::*;
use shoal_api_types::durations::human;
use shoal_api_types::problems::{CLUSTER_SOURCE, Problem};
use shoal_raft_objects::{Role, Time, User};
use shoal_raft_store::State;
use std::time::Duration;

const EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3600);

fn of_cluster(name: &str, hint: &str, found: Problem) -> Problem {
    Problem {
        id: format!("cluster/{}", found.code),
        name: name.into(),
        source: CLUSTER_SOURCE.into(),
        hint: hint.into(),
        ..found
    }
}

pub(crate) fn of_webhooks(webhooks: usize, backup_targets: usize) -> Option<Problem> {
    (webhooks == 0 && backup_targets > 0).then(|| {
        let found = NO_WEBHOOK.because("there is no webhook, so a failed backup sends no notification");
        of_cluster("Notifications", "shoal notify add team URL", found)
    })
}

/// A user that was added for a short time is meant to expire. It names nobody, because only admins may list the users.
pub(crate) fn of_users(users: &[User], wall: Time) -> Option<Problem> {
    let left = users
        .iter()
        .filter(|user| !user.is_expired(wall))
        .filter_map(|user| {
            let expiry = user.expires_at?;
            (expiry.since(user.created_at) > EXPIRY_NOTICE * 2).then(|| expiry.since(wall))
        });
    let left = left.min().filter(|left| *left <= EXPIRY_NOTICE)?;
    let left = human(i64::try_from(left.as_secs()).ok()?).to_lowercase();
    Some(of_cluster(
        "Users",
        "find it with `shoal user ls`; to renew it, remove it and add it again",
        USER_EXPIRING.because(format!(
            "a user expires in {left}, and its commands will then be refused"
        )),
    ))
}

pub(crate) fn of_managers(state: &State, count: usize) -> Option<Problem> {
    let found = match count {
        1 if state.nodes().len() >= 3 => ONE_MANAGER.because(
            "the cluster has one manager; if it fails, nothing is changed or replaced. Three managers survive a failure",
        ),
        2 => TWO_MANAGERS.because(
            "the cluster has two managers; if either fails, nothing is changed or replaced. Three managers survive a failure",
        ),
        4.. if count.is_multiple_of(2) => EVEN_MANAGERS.because(format!(
            "the cluster has {count} managers, which survive no more failures than {}",
            count - 1
        )),
        _ => return None,
    };
    let missing = if count == 1 { 2 } else { 1 };
    let workers = state
        .nodes()
        .iter()
        .filter(|node| node.spec.role == Role::Worker && node.is_schedulable());
    // Ids, because a reinstalled host has the name of its predecessor.
    let workers: Vec<_> = workers.take(missing).map(|node| node.id.as_str()).collect();
    let hint = match workers.len() == missing {
        true => format!("shoal node promote {}", workers.join(" ")),
        false if count > 2 => "shoal node demote NODE".into(),
        false => "add a host: shoal swarm up MEMBER NEW_HOST".into(),
    };
    Some(of_cluster("Managers", &hint, found))
}

/// Whether the risk of a problem that is no longer listed persists, as after the removal of one of three managers.
pub(crate) fn prolongs(advice: &[Problem], open: &Problem) -> bool {
    open.code == QUORUM_AT_RISK.0
        && advice
            .iter()
            .any(|risk| [ONE_MANAGER.0, TWO_MANAGERS.0].contains(&risk.code.as_str()))
}
