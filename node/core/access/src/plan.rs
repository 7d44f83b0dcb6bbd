//! A deployer's request for a plan of volumes. It surveys and reserves them, and chooses among copies, so all must be the user's.

use crate::admit::{Denied, Verdict};
use crate::confine::host_access;
use crate::deploy::{Deployer, service_stack};
use crate::references::Surroundings;
use crate::stacks::covers;
use crate::volumes;
use shoal_api_types::swarm::{ServiceSpec, VolumePlanRequest};
use std::collections::BTreeMap;

/// Judges the specs like a create or an update. Their networks, secrets and configs may not exist yet, and no plan reads them.
pub fn check(deployer: Deployer<'_>, request: &mut VolumePlanRequest, around: &Surroundings) -> Verdict {
    let VolumePlanRequest {
        services,
        pruned,
        external,
        data_node: _,
        preferred_node: _,
        reserve: _,
        check_files: _,
    } = request;
    let specs = deployer.services.iter().map(|service| &service.spec);
    let stored: BTreeMap<&str, &ServiceSpec> = specs.map(|spec| (spec.name.as_str(), spec)).collect();
    let is_own = |spec: &ServiceSpec| covers(deployer.grant, service_stack(spec));
    // A stack may have services that only an admin changes. They stay where they are, and their data is not planned.
    services.retain(|spec| {
        !stored.get(spec.name.as_str()).is_some_and(|old| {
            let access = host_access(deployer.grant, old);
            is_own(old) && !access.is_empty() && access == host_access(deployer.grant, spec)
        })
    });
    for spec in services.iter_mut() {
        let stored = stored.get(spec.name.as_str()).copied();
        let judged = deployer.service(spec, stored);
        let judged = judged.and_then(|()| volumes::check(deployer, spec, stored, around));
        judged.map_err(|Denied(reason)| Denied(format!("service {}: {reason}", spec.name)))?;
    }
    if let Some(name) = pruned
        .iter()
        .find(|name| !stored.get(name.as_str()).is_some_and(|spec| is_own(spec)))
    {
        return Err(Denied(format!("service {name:?} is not in the user's stacks")));
    }
    let judge = volumes::Judge::new(deployer, around);
    external.iter().try_for_each(|name| {
        let user = services
            .iter()
            .find(|spec| spec.task_template.mounts().any(|mount| mount.source == *name));
        match user.or(services.first()).and_then(service_stack) {
            Some(stack) => judge.volume(stack, name, false),
            None => Err(Denied(format!(
                "no service of the user's mounts the volume {name:?}"
            ))),
        }
    })
}
