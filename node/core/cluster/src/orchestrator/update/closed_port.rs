//! Ends an update whose new task accepts no connection on its port.

use crate::status::text::{self, Cause};
use crate::{images, volumes};
use shoal_api_types::labels::{COMPOSE, PROGRESS_DEADLINE};
use shoal_raft_objects::{Service, ServiceSpec, Task, UpdateConfig};
use shoal_raft_store::State;

pub(super) fn is_waiting(new: &Task) -> bool {
    matches!(
        text::cause(&new.status.err),
        Cause::PortAwaited | Cause::PortUnreachable
    )
}

/// The service's own deadline overrides the node's verdict, since it may be newer than the task.
pub(super) fn is_overdue(service: &Service, new: &Task) -> bool {
    text::cause(&new.status.err) == Cause::PortUnreachable
        && !service.spec.labels.contains_key(PROGRESS_DEADLINE)
}

/// Whether the previous version returns although no rollback was requested. A pause would leave the site down.
pub(super) fn rolls_back(state: &State, service: &Service, new: &Task) -> bool {
    let Some(previous) = &service.previous_spec else {
        return false;
    };
    let image = |spec: &ServiceSpec| {
        spec.task_template
            .container_spec
            .as_ref()
            .map(|own| own.image.clone())
    };
    let is_new_image = image(previous) != image(&service.spec)
        || images::differs(service.image.as_deref(), service.previous_image.as_deref());
    let may_have_migrated = is_new_image && volumes::is_exclusive(state, new);
    // The spec from before a stack's takeover would leave its data unprotected.
    let is_takeover = previous.labels.get(COMPOSE) != service.spec.labels.get(COMPOSE);
    // `shoal stack deploy` sets the order by itself.
    let only_order = UpdateConfig {
        parallelism: 1,
        failure_action: "pause".into(),
        order: "start-first".into(),
        ..UpdateConfig::default()
    };
    let is_default =
        |config: &UpdateConfig| *config == only_order && service.spec.labels.contains_key(COMPOSE);
    service.spec.update_config.as_ref().is_none_or(is_default) && !may_have_migrated && !is_takeover
}
