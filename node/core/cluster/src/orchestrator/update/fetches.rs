//! Replicas take their turn once their node has the new image, so that a slow download holds no lane.

use super::deadline;
use super::policy::UpdatePolicy;
use super::status::Cause;
use crate::images::ahead::{self, Fetch};
use crate::orchestrator::Slot;
use crate::replacement::is_serving;
use shoal_api_types::durations;
use shoal_raft_objects::{Node, Service, ServiceImage, Task, Time};
use shoal_raft_store::State;

/// The fetches that an update depends on.
#[derive(Default)]
pub(super) struct Fetches {
    failed: u64,
    first_error: Option<String>,
    /// The start of the longest wait, and the name of its node.
    oldest: Option<(Time, String)>,
}

impl Fetches {
    /// Counts the slot in, and returns whether it has to wait. After a failure that the policy tolerates it does not.
    pub fn delays(&mut self, state: &State, service: &Service, slot: &Slot) -> bool {
        match of_slot(state, service, slot) {
            None | Some((_, _, Fetch::Done)) => false,
            Some((_, node, Fetch::Failed(error))) => {
                self.failed += 1;
                self.first_error
                    .get_or_insert_with(|| format!("{}: {error}", node.display_name()));
                false
            }
            Some((old, node, Fetch::Running)) => {
                let since = service.meta.changed.max(old.meta.entered).max(node.status.since);
                if self.oldest.as_ref().is_none_or(|(oldest, _)| since < *oldest) {
                    self.oldest = Some((since, node.display_name().to_owned()));
                }
                true
            }
        }
    }

    /// Each failed fetch counts as the failed task that it would lead to.
    pub fn failure(&self, service: &Service, policy: &UpdatePolicy) -> Option<Cause> {
        let counts = service.update_status.as_ref()?;
        let stops = policy.stops_at(counts.failures + self.failed, counts.slots);
        self.first_error.clone().filter(|_| stops).map(Cause::Fetch)
    }

    /// When the longest wait is past the progress deadline, and what to say then.
    pub fn overdue(&self, service: &Service) -> Option<(Time, Cause)> {
        let (since, node) = self.oldest.as_ref()?;
        let limit = deadline::limit(service);
        let why = format!("{node} was fetching the image for {}", durations::format(limit));
        (!limit.is_zero()).then(|| (since.after(limit), Cause::Deadline(why)))
    }
}

/// Says which node is still fetching the image for the slot.
pub(crate) fn awaited_fetch(state: &State, service: &Service, slot: &Slot) -> Option<String> {
    let (_, node, fetch) = of_slot(state, service, slot)?;
    (fetch == Fetch::Running).then(|| format!("{} is fetching the image", node.display_name()))
}

fn of_slot<'a>(
    state: &'a State,
    service: &'a Service,
    slot: &'a Slot,
) -> Option<(&'a Task, &'a Node, Fetch<'a>)> {
    let old = slot.tasks.iter().rfind(|task| is_serving(task))?;
    let Some(node) = ahead::node(state, service, old) else {
        // This node is not asked, but no other could fetch a missing image either.
        let ServiceImage::Missing(error) = service.image.as_deref()? else {
            return None;
        };
        return Some((old, state.node(&old.node_id)?, Fetch::Failed(error)));
    };
    Some((old, node, ahead::progress(state, service, old, node)))
}
