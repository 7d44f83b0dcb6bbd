//! What follows from a service's spec alone.

use super::At;
use shoal_raft_objects::service::{ModeKind, UpdateState};
use shoal_raft_objects::{Service, labels};

fn is_job(service: &Service) -> bool {
    matches!(
        service.spec.mode.kind(),
        ModeKind::ReplicatedJob { .. } | ModeKind::GlobalJob
    )
}

/// Whether its update waits for dependencies. Only such an update has counted no slots, so earlier releases never see one.
fn is_held(service: &Service) -> bool {
    let status = service.update_status.as_ref();
    status.is_some_and(|s| s.slots == 0 && matches!(s.state, UpdateState::Updating | UpdateState::Paused))
        && service.spec.labels.contains_key(labels::DEPENDS_ON)
}

/// A service as it is first stored.
pub fn created(service: &Service, at: At) -> Service {
    let mut service = service.clone();
    service.spec_version = at.index;
    if is_job(&service) && service.last_execution.is_none() {
        service.last_execution = Some(at.time);
    }
    service
}

/// A loop's change. A loop that rolls back restores spec and version together; any other change of the spec is a new
/// version of it.
pub fn updated(old: &Service, new: &mut Service, at: At) {
    if new.spec != old.spec && new.spec_version == old.spec_version {
        new.spec_version = at.index;
    }
}

/// A user's change. Going back to the previous spec gives back its version, so tasks that still run it count as
/// clean. The status of an earlier update does not apply to the new spec, except that a rollback says it is one.
pub fn respecified(row: &mut Service, wanted: &Service, at: At) {
    let spec = wanted.spec.clone();
    let image = row.image_after(&spec, wanted.image.clone());
    // The previous spec is a new version if its name has been resolved to another image since.
    let same_image = match (&row.previous_image, &image) {
        (Some(previous), Some(image)) => previous.same_content(image),
        (previous, image) => previous == image,
    };
    let spec_version = match (&row.previous_spec, row.previous_spec_version) {
        (Some(previous), Some(version)) if *previous == spec && same_image => version,
        _ if row.spec == spec => row.spec_version,
        _ => at.index,
    };
    let runs_again = row.spec.task_template.force_update != spec.task_template.force_update;
    // Only other tasks end a trial. An update that changes nothing may be a repeated scaling.
    row.on_trial &= row.spec.task_template == spec.task_template
        && row.spec.endpoint_spec == spec.endpoint_spec
        && row.image == image;
    // Before any failure, a scaling that leaves other replicas serving may cost the update its first task.
    let is_updating =
        (row.update_status.as_ref()).is_some_and(|status| status.state == UpdateState::Updating);
    if let (ModeKind::Replicated { replicas: from }, ModeKind::Replicated { replicas: to @ 2.. }) =
        (row.spec.mode.kind(), spec.mode.kind())
    {
        row.on_trial &= !(is_updating && to < from);
    }
    if is_held(row) && !row.restarted {
        // A spec that never started must not become the target of a rollback.
        if row.previous_spec_version == Some(spec_version) {
            (row.previous_spec, row.previous_spec_version, row.previous_image) = (None, None, None);
        }
        (row.spec, row.image) = (spec, image);
    } else if wanted.keeps_previous {
        row.previous_spec.clone_from(&wanted.previous_spec);
        (row.spec, row.image) = (spec, image);
    } else {
        row.previous_spec_version = Some(row.spec_version);
        row.previous_spec = Some(std::mem::replace(&mut row.spec, spec));
        row.previous_image = std::mem::replace(&mut row.image, image);
    }
    row.spec_version = spec_version;
    row.stopped &= wanted.stopped;
    row.restarted = false;
    row.update_status = wanted.update_status.clone().filter(|status| {
        status.state == UpdateState::RollbackStarted && row.update_status != wanted.update_status
    });
    if is_job(row) && runs_again {
        row.job_iteration += 1;
        row.last_execution = Some(at.time);
    }
}
