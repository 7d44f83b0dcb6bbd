//! The request for the leader's plan of a stack's volumes, and that plan in the terms of the file.

use crate::placement::{constraints, constraints_mut, remembered_node, shares_data};
use crate::{Cluster, Finding, Findings, Plan, Stack, Step, selection};
use shoal_api_types::labels::{ServiceOptions, VOLUME_LEAVE};
use shoal_api_types::swarm::{PlannedVolume, ServiceSpec, VolumeFinding, VolumePlan, VolumePlanRequest};
use shoal_node_core_cluster::volumes::has_loopback_port;
use std::collections::BTreeMap;

pub fn request(stack: &Stack, plan: &Plan<'_>, cluster: &Cluster) -> VolumePlanRequest {
    let target = &stack.target;
    let needs_this_host = |step: &Step<'_>| step.deployed.is_none() && has_loopback_port(&step.spec);
    // A preferred node that is also the data node turns a refusal into a note, so only a remembered one may be both.
    let connected = (target.data_node.is_none() && plan.steps.iter().any(needs_this_host))
        .then(|| target.connected_node.clone());
    let is_mounted = |name: &&String| {
        let mut mounts = plan
            .steps
            .iter()
            .flat_map(|step| step.spec.task_template.mounts());
        mounts.any(|mount| mount.source == **name)
    };
    // The leader would take the other users of the named services' data for strangers.
    let others = selection::others(stack, cluster)
        .into_iter()
        .map(|other| &other.spec);
    let peers = others.filter(|other| plan.steps.iter().any(|step| shares_data(&step.spec, other)));
    VolumePlanRequest {
        services: plan.steps.iter().map(next_spec).chain(peers.cloned()).collect(),
        pruned: plan
            .pruned
            .iter()
            .map(|service| service.spec.name.clone())
            .collect(),
        external: stack
            .external_volumes
            .iter()
            .filter(is_mounted)
            .cloned()
            .collect(),
        data_node: target.data_node.clone().unwrap_or_default(),
        preferred_node: remembered_node(stack, cluster).or(connected).unwrap_or_default(),
        reserve: false,
        check_files: false,
    }
}

/// A job keeps an earlier release's constraint only until a deploy runs it again.
fn next_spec(step: &Step<'_>) -> ServiceSpec {
    let mut spec = step.spec.clone();
    if spec.mode.is_job() {
        *constraints_mut(&mut spec) = constraints(&step.service.spec).to_vec();
    }
    spec
}

pub fn findings(plan: &Plan<'_>, volumes: &VolumePlan) -> Findings {
    let step = |name: &str| plan.steps.iter().find(|step| step.spec.name == name);
    let key = |name: &str| {
        step(name).map_or(name.into(), |step| {
            format!("services.{}.volumes", step.service.key)
        })
    };
    let convert = |finding: &VolumeFinding| Finding::new(key(&finding.service), &finding.message);
    let mut findings = Findings {
        refusals: volumes.refusals.iter().map(convert).collect(),
        notes: volumes.notes.iter().map(convert).collect(),
    };
    for VolumeFinding { service, message } in &volumes.port_refusals {
        let key = step(service).map_or(service.clone(), |step| {
            format!("services.{}.ports", step.service.key)
        });
        findings.refusals.insert(Finding::new(key, message));
    }
    // An earlier release, or a label that released one member, has separated a group. Each member stays with its own data.
    let mut first: BTreeMap<&str, &PlannedVolume> = BTreeMap::new();
    for volume in volumes.volumes.iter().filter(|volume| !volume.new) {
        let is_grouped = |name: &&String| {
            step(name).is_some_and(|step| ServiceOptions::of(&step.spec.labels).group.is_some())
        };
        let Some(service) = volume.services.iter().find(is_grouped) else {
            continue;
        };
        let (name, other) = (&volume.name, &first.entry(&volume.name).or_insert(volume).node);
        if *other != volume.node {
            let message = format!(
                "the users of {name} have separate copies, on {other} and {}: to join them, stop them and run `shoal volume use NODE/{name}`",
                volume.node
            );
            findings.notes.insert(Finding::new(key(service), message));
        }
    }
    findings
}

/// `volume NAME: on NODE`, or `volume NAME: new and empty`. A new one that is `seeded` is not empty.
pub fn line(volume: &PlannedVolume, seeded: bool) -> String {
    let kind = if volume.name.starts_with('/') {
        "path"
    } else {
        "volume"
    };
    let new = if seeded {
        "new, from the project"
    } else {
        "new and empty"
    };
    let state = match (volume.new, volume.node.as_str()) {
        (false, node) => format!("on {node}"),
        (true, "") => new.into(),
        (true, node) => format!("{new} ({node})"),
    };
    format!("{kind} {}: {state}", volume.name)
}

/// The spec with only these confirmations of `--leave-data`. An earlier one was about the data as it was then.
pub fn confirmed(spec: &ServiceSpec, leave_data: &[String]) -> ServiceSpec {
    let mut spec = spec.clone();
    spec.labels.remove(VOLUME_LEAVE);
    shoal_node_core_host::data::confirm(&mut spec.labels, leave_data);
    spec
}
