//! How many more slots a service may get now.

use crate::task::{is_assigned, is_wanted, spec_bytes};
use shoal_api_types::limits::{REPLICAS, TASK_BYTES};
use shoal_raft_objects::Service;
use shoal_raft_store::State;

/// A service gets no further slots while so many of its tasks have no node. The scheduler looks at each of these again
/// whenever room changes anywhere in the cluster.
const UNASSIGNED_MAX: u64 = 10_000;
/// So many slots are within every limit, which spares most services the measuring.
const SMALL: u64 = 32;

/// For a service that has `slots` and asks for `wanted`. An earlier version may have stored any count: such a service keeps
/// the slots that it has, and grows up to the limits.
pub(crate) fn allowed(state: &State, service: &Service, slots: u64, wanted: u64) -> u64 {
    if wanted <= slots.max(SMALL) {
        return wanted.saturating_sub(slots);
    }
    // Requests are measured before defaults and credentials are added, hence the margin.
    let by_size = 2 * TASK_BYTES.max / spec_bytes(&service.spec);
    let tasks = state.tasks_of_service(&service.id);
    let unassigned = tasks.filter(|task| is_wanted(task) && !is_assigned(task)).count() as u64;
    let missing = wanted.min(REPLICAS.max).min(by_size).saturating_sub(slots);
    missing.min(UNASSIGNED_MAX.saturating_sub(unassigned))
}
