//! Filters for the images that the cluster needs. They return a subset of what they are given, so a caller learns no new id.

use super::id_digits;
use crate::task::{is_desired, is_over};
use shoal_node_core_host::project_files;
use shoal_raft_objects::{NodeId, Service, ServiceImage, TaskSpec, image_key, image_of};
use shoal_raft_store::State;
use std::collections::BTreeSet;

/// Those of `images` (ids and names) that a [version](versions) of a service has, or a revision to which a stack may return.
pub fn needed_by_services(state: &State, images: &[String]) -> Vec<String> {
    let mut needed = Needed::default();
    for (spec, image) in state
        .services()
        .iter()
        .flat_map(|service| versions(state, service))
    {
        needed.add(spec, image);
    }
    for version in state
        .revisions()
        .iter()
        .flat_map(|revision| revision.restorable())
    {
        needed.add(&version.spec.task_template, version.image.as_deref());
    }
    needed.among(images)
}

/// Those of `images` that these specs name, whose services need not exist yet.
pub fn needed_by_specs(specs: &[TaskSpec], images: &[String]) -> Vec<String> {
    let mut needed = Needed::default();
    specs.iter().for_each(|spec| needed.add(spec, None));
    needed.among(images)
}

/// The current version, the one to which a rollback returns, and any that failed updates have left running.
pub(super) fn versions<'a>(
    state: &'a State,
    service: &'a Service,
) -> impl Iterator<Item = (&'a TaskSpec, Option<&'a ServiceImage>)> {
    let mut seen = BTreeSet::from_iter(
        service
            .previous_spec_version
            .into_iter()
            .chain([service.spec_version]),
    );
    let older = state
        .tasks_of_service(&service.id)
        .filter(move |task| is_desired(task) && !is_over(task) && seen.insert(task.spec_version))
        .map(|task| (&*task.spec, task.image.as_deref()));
    let previous = service.previous_spec.as_ref();
    let previous = previous.map(|spec| (&spec.task_template, service.previous_image.as_deref()));
    std::iter::once((&service.spec.task_template, service.image.as_deref()))
        .chain(previous)
        .chain(older)
}

/// Those of `images` that a task on `node` is to run, now, after an update or after a promotion.
pub fn needed_by_node(state: &State, node: &NodeId, images: &[String]) -> Vec<String> {
    let mut needed = Needed::default();
    for task in state
        .tasks_of_node(node)
        .filter(|task| is_desired(task) && !is_over(task))
    {
        needed.add(&task.spec, task.image.as_deref());
        if let Some(service) = super::ahead::ordered(state, task) {
            needed.add(&service.spec.task_template, service.image.as_deref());
        }
    }
    for task in state
        .standbys_of_node(node)
        .flat_map(|record| crate::standby::templates(state, record, node))
    {
        needed.add(&task.spec, task.image.as_deref());
    }
    needed.among(images)
}

#[derive(Default)]
struct Needed {
    keys: BTreeSet<String>,
    /// `sha256:` and the digits of ids in specs.
    id_prefixes: BTreeSet<String>,
}

impl Needed {
    fn add(&mut self, spec: &TaskSpec, image: Option<&ServiceImage>) {
        let files = spec.mounts().filter_map(project_files::of_mount);
        self.id_prefixes.extend(files.map(|files| files.image_id()));
        if let Some(image) = image.and_then(ServiceImage::resolved) {
            return self.keys.extend(image.references().map(str::to_owned));
        }
        let name = image_of(spec);
        self.keys.insert(image_key(name));
        self.id_prefixes
            .extend(id_digits(name).map(|digits| format!("sha256:{digits}")));
    }

    fn among(&self, images: &[String]) -> Vec<String> {
        let has_prefix = |id: &str| {
            let mut prefixes = (0..=id.len()).filter_map(|length| id.get(..length));
            id_digits(id).is_some() && prefixes.any(|prefix| self.id_prefixes.contains(prefix))
        };
        let is_needed = |image: &&String| self.keys.contains(&image_key(image)) || has_prefix(image);
        images.iter().filter(is_needed).cloned().collect()
    }
}
