//! The specs that a rollback returns to. It never takes away what protects a service's data.

use crate::placement::{constraints_mut, earlier_tie, is_compose, needs_tie, share_among_replicas};
use crate::stack::needs;
use crate::{Finding, Findings, names, revision};
use shoal_api_types::labels::{ServiceOptions, Shared};
use shoal_api_types::swarm::{Service, ServiceSpec};
use shoal_node_core_cluster::data::groups;
use shoal_node_core_cluster::data::protection;
use shoal_node_core_schedule::cron;
use std::collections::BTreeSet;

pub struct Undo<'a> {
    pub service: &'a Service,
    pub spec: ServiceSpec,
}

/// `services` are all of one stack, `earlier` has the specs that some of them return to, and `created` the names of new ones.
pub fn plan<'a>(
    services: &[&'a Service],
    earlier: &[(&'a Service, ServiceSpec)],
    created: &[&str],
) -> (Vec<Undo<'a>>, Findings) {
    let mut findings = Findings::default();
    let with = |keep_groups| -> Vec<Undo<'a>> {
        let undo = |(service, spec): &(&'a Service, ServiceSpec)| Undo {
            service,
            spec: target(&service.spec, spec, keep_groups),
        };
        earlier.iter().map(undo).collect()
    };
    let known = strangers(&resulting(services, &[]));
    let mut undos = with(false);
    // A member that the deploy added or renamed stays, and with it the group's name.
    if !strangers(&resulting(services, &undos)).is_subset(&known) {
        undos = with(true);
    }
    for members in strangers(&resulting(services, &undos)).difference(&known) {
        let all = names::listed(members.iter().map(String::as_str));
        let message = "would use the same data, which no deployed file let them do: deploy the earlier file with --prune";
        findings.refusals.insert(Finding::new(all, message));
    }
    undos.retain_mut(|undo| {
        let kept = protection::roll_back(&undo.service.spec, &mut undo.spec);
        let name = &undo.spec.name;
        findings.notes.extend(kept.map(|note| Finding::new(name, note)));
        if revision::is_same_apart_from_label(&undo.spec, &undo.service.spec) {
            let message = "stays, because the deploy only changed the labels that protect its data";
            findings.notes.insert(Finding::new(name, message));
            return false;
        }
        let is_missing = |name: &&String| {
            !created.contains(&name.as_str()) && services.iter().all(|other| other.spec.name != **name)
        };
        for missing in needs(&undo.spec).iter().filter(is_missing) {
            let message = format!("its previous version needs {missing}, which was removed: deploy the earlier file with --prune");
            findings.refusals.insert(Finding::new(name, message));
        }
        true
    });
    (undos, findings)
}

/// The stack's specs after the writes.
pub fn resulting<'a>(services: &[&'a Service], undos: &'a [Undo<'_>]) -> Vec<&'a ServiceSpec> {
    let spec = |service: &&'a Service| {
        let undo = undos.iter().find(|undo| undo.service.id == service.id);
        undo.map_or(&service.spec, |undo| &undo.spec)
    };
    services.iter().map(spec).collect()
}

/// The spec to write before `new`, if `new` takes a service over and the daemon may roll it back by itself. Such a rollback must
/// not return to a spec that leaves the data unprotected.
pub fn before_takeover(deployed: &ServiceSpec, new: &ServiceSpec) -> Option<ServiceSpec> {
    let rolls_back = new
        .update_config
        .as_ref()
        .is_some_and(|config| config.failure_action == "rollback");
    (rolls_back && is_compose(new) && !is_compose(deployed)).then(|| target(new, deployed, true))
}

fn target(current: &ServiceSpec, previous: &ServiceSpec, keep_groups: bool) -> ServiceSpec {
    let mut spec = previous.clone();
    if !is_compose(current) {
        return spec;
    }
    protection::keep_placement(
        current,
        &mut spec,
        keep_groups && sources(current) == sources(previous),
    );
    if !is_compose(previous) {
        share_among_replicas(&mut spec);
        if earlier_tie(previous, current).is_some() && !needs_tie(&spec) {
            constraints_mut(&mut spec).pop();
        }
    }
    // An ordinary update with another count would start a run.
    if spec != *previous && cron::is_scheduled(&spec) {
        spec.task_template.force_update = current.task_template.force_update;
    }
    spec
}

fn sources(spec: &ServiceSpec) -> BTreeSet<(&str, bool)> {
    groups::data(spec)
        .iter()
        .map(|data| (data.name, data.writes))
        .collect()
}

/// The sets of services that have data in common without being one group.
fn strangers(specs: &[&ServiceSpec]) -> BTreeSet<Vec<String>> {
    let mut all = groups::components(specs);
    all.retain(|members| {
        let options = members
            .iter()
            .map(|index| ServiceOptions::of(&specs[*index].labels));
        let bound = options.filter(|options| options.compose && options.shared != Shared::All);
        bound
            .filter_map(|options| options.group)
            .collect::<BTreeSet<_>>()
            .len()
            > 1
    });
    let named = |members: Vec<usize>| {
        members
            .into_iter()
            .map(|index| specs[index].name.clone())
            .collect()
    };
    all.into_iter().map(named).collect()
}
