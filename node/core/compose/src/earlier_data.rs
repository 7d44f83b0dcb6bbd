//! Data that is older than a deploy, and so may fit only an earlier revision.
//!
//! A newer image migrates restored data as soon as it starts, and an earlier one refuses newer data. Neither may run between
//! the restore and the rollback, so the stack is stopped first: a restore leaves it stopped, and a rollback starts it.

use crate::history::{is_good, serves_good};
use crate::jobs::runs_once;
use crate::names::listed;
use crate::namesake::changed_login;
use crate::version::{find, has_same_image};
use shoal_api_types::swarm::{RevisionKind, RevisionOutcome};
use shoal_raft_objects::{Revision, ServiceVersion, Time};

/// What was deployed after some data was saved, and may not fit it.
#[derive(Debug)]
pub struct Mismatch {
    /// Such as "the image of shop_web".
    pub changes: String,
    /// The revision that had the data, if it is known.
    pub number: Option<u64>,
}

/// Compares the images and database logins of `now` with those at the wall time `saved`. The revisions are oldest first.
pub fn mismatch(revisions: &[Revision], now: &[ServiceVersion], saved: Time) -> Option<Mismatch> {
    let (before, after): (Vec<&Revision>, Vec<&Revision>) = revisions
        .iter()
        .filter(|it| it.outcome != RevisionOutcome::Unchanged)
        .partition(|it| it.meta.created_at <= saved);
    // Another client's change is recorded late, so it may be older than the data.
    let is_known = !before.is_empty() && after.first()?.kind != RevisionKind::Found;
    let then = match before.last().filter(|_| is_known) {
        // No revision that can return has what a failure left.
        Some(last) if !serves_good(last) => return None,
        Some(_) => before.iter().rfind(|it| is_good(it))?,
        None => after.iter().find(|it| is_good(it))?,
    };
    let mut changes = Vec::new();
    for new in now.iter().filter(|new| !runs_once(&new.spec)) {
        let name = &new.spec.name;
        let is_deployed = after
            .iter()
            .any(|it| it.kind != RevisionKind::Found && it.changed.contains(name));
        let Some(old) = find(&then.services, name).filter(|_| is_deployed) else {
            continue;
        };
        if !has_same_image(old, new) {
            changes.push(format!("the image of {name}"));
        }
        let login = changed_login(&old.spec, &new.spec);
        changes.extend(login.iter().map(|variable| format!("{variable} of {name}")));
    }
    (!changes.is_empty()).then(|| Mismatch {
        changes: listed(changes.iter().map(String::as_str)),
        number: is_known.then_some(then.number),
    })
}

/// The commands that return both the data and the services, as indented lines.
pub fn steps(stack: &str, restore: &str, number: Option<u64>) -> String {
    format!(
        "\n  shoal stack stop {stack}\n  {restore}\n  {}",
        last_step(stack, number)
    )
}

/// The command that starts the stopped stack in the earlier revision.
pub fn last_step(stack: &str, number: Option<u64>) -> String {
    match number {
        Some(number) => format!("shoal stack rollback --to {number} {stack}"),
        None => format!("shoal stack deploy {stack}    # with the files of that time"),
    }
}
