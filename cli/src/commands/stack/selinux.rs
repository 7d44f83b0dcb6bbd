//! `security_opt: [label=…]` in a deployer's project. Only an admin may set it, but earlier releases ignored it, so it must not
//! fail the deploy.

use super::api;
use crate::leaf::Session;
use anyhow::Result;
use shoal_api_types::swarm::ServiceSpec;
use shoal_node_core_compose::{Cluster, Finding, Findings, Stack};

/// A context that an admin has deployed is kept: without it, the service could lose access to its files.
pub async fn drop_unless_admin(
    s: &Session,
    stack: &mut Stack,
    cluster: &Cluster,
    findings: &mut Findings,
) -> Result<()> {
    if !stack.services.iter().any(|service| has_context(&service.spec))
        || api::retry(async || api::is_admin(s).await).await?
    {
        return Ok(());
    }
    for service in &mut stack.services {
        if !cluster
            .service(&service.spec.name)
            .is_some_and(|deployed| has_context(&deployed.spec))
            && let Some(container) = &mut service.spec.task_template.container_spec
            && let Some(privileges) = &mut container.privileges
            && privileges.selinux_context.take().is_some()
        {
            findings.notes.insert(Finding {
                key: format!("services.{}.security_opt", service.key),
                message: "label has no effect: only an admin may choose SELinux labels".into(),
            });
        }
    }
    Ok(())
}

fn has_context(spec: &ServiceSpec) -> bool {
    let container = spec.task_template.container_spec.as_ref();
    container
        .and_then(|container| container.privileges.as_ref())
        .is_some_and(|privileges| privileges.selinux_context.is_some())
}
