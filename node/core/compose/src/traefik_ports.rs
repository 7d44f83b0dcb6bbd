//! Traefik takes one port for all tasks from the service's labels. An update that changes it sends visitors to the old tasks' closed port.

use crate::order::starts_first;
use crate::{Action, Finding, Findings, Plan, Step};
use shoal_node_core_host::task::traefik;

pub(crate) fn check(plan: &Plan<'_>) -> Findings {
    let mut findings = Findings::default();
    findings.refusals.extend(plan.steps.iter().filter_map(refusal));
    findings
}

fn refusal(step: &Step<'_>) -> Option<Finding> {
    let (old, new) = (step.deployed.filter(|old| !old.stopped)?, &step.spec);
    let keeps_serving = step.action == Action::Restart && starts_first(&new.update_config);
    if !keeps_serving || !traefik::polls(&old.spec.labels) || !traefik::polls(&new.labels) {
        return None;
    }
    let is_port = |key: &str| key.to_ascii_lowercase().ends_with(".loadbalancer.server.port");
    let (before, after) = old.spec.labels.iter().find_map(|(key, before)| {
        let after = new
            .labels
            .get(key)
            .filter(|after| is_port(key) && *after != before)?;
        Some((before, after))
    })?;
    Some(Finding::new(
        format!("services.{}.deploy.labels", step.service.key),
        format!(
            "Traefik would use port {after} at once, while the old tasks still serve on {before}: deploy a version that listens on both \
             ports, and then change only the label. To accept an outage instead, run `shoal service stop {}` first",
            new.name
        ),
    ))
}
