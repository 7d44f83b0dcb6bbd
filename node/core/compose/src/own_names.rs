//! The names that mean the stack's own services to a task on a shared network, even while those do not exist, as during the
//! first deploy or the removal.

use crate::{Service, Stack};
use shoal_api_types::labels::STACK_NAMES;
use std::collections::BTreeSet;

/// Keeps the label small in a stack of hundreds of services.
const NAMES_MAX: usize = 128;

pub(crate) fn label(stack: &mut Stack) {
    let prefix = format!("{}_", stack.name);
    let of = |client: &Service| {
        let networks = &client.spec.task_template.networks;
        networks.iter().find(|on| !on.target.starts_with(&prefix))?;
        let mut names = BTreeSet::new();
        for other in stack
            .services
            .iter()
            .filter(|it| it.key != client.key && !it.spec.mode.is_job())
        {
            let theirs = other.spec.task_template.networks.iter();
            for on in theirs.filter(|on| networks.iter().any(|own| own.target == on.target)) {
                names.extend(
                    on.aliases
                        .iter()
                        .chain([&other.key])
                        .map(|name| name.to_lowercase()),
                );
            }
        }
        // Any change of a job runs it again.
        (!names.is_empty() && !client.spec.mode.is_job())
            .then(|| Vec::from_iter(names.into_iter().take(NAMES_MAX)).join(","))
    };
    let labels = Vec::from_iter(stack.services.iter().map(of));
    for (service, names) in stack.services.iter_mut().zip(labels) {
        service
            .spec
            .labels
            .extend(names.map(|names| (STACK_NAMES.into(), names)));
    }
}
