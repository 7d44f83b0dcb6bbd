//! The data that a deployer's service may mount, follow or write together with others.

use crate::admit::{Denied, Verdict, refuse_if};
use crate::deploy::{Deployer, service_stack};
use crate::grants::allows_folder;
use crate::references::Surroundings;
use crate::stacks::{covers, possible_stacks, stack_of};
use shoal_api_types::labels::{ServiceOptions, VOLUME_GROUP};
use shoal_api_types::mount::MountType;
use shoal_api_types::swarm::{CopyState, ServiceSpec, VolumeRecord};
use shoal_api_types::volume::Volume;
use shoal_node_core_host::project_files;

/// The only template in a volume's name: the others expand to text that the user controls.
const SLOT_TEMPLATE: &str = "{{.Task.Slot}}";

/// Whether [`check`] needs the volumes and their records.
pub fn has_data(spec: &ServiceSpec) -> bool {
    let options = ServiceOptions::of(&spec.labels);
    options.compose || options.follow.is_some() || mounted(spec).next().is_some()
}

/// A kept version, `NAME.untilTIME`, has its stack's label, but only an admin shortens the history. An outdated copy is
/// such a version too. `volume` is `NAME` or `NODE/NAME`.
pub fn check_removal(volume: &str, records: &[VolumeRecord]) -> Verdict {
    let time = volume.rsplit_once(".until").map(|(_, time)| time.parse::<u64>());
    refuse_if(matches!(time, Some(Ok(_))), "removing a kept version of data")?;
    let (node, name) = volume.rsplit_once('/').unwrap_or(("", volume));
    let mut copies = Vec::from_iter(
        records
            .iter()
            .filter(|copy| copy.name == name && !copy.node.is_empty()),
    );
    // Unless the node is certain, any copy may be meant.
    if copies.iter().any(|copy| copy.node == node) {
        copies.retain(|copy| copy.node == node);
    }
    refuse_if(
        copies.iter().any(|copy| copy.state == CopyState::Outdated),
        format_args!(
            "the volume {name:?} has an outdated copy, so removing it without naming another as NODE/NAME"
        ),
    )
}

fn mounted(spec: &ServiceSpec) -> impl Iterator<Item = &str> {
    let mounts = spec.task_template.mounts();
    let volumes = mounts.filter(|mount| mount.kind == MountType::Volume);
    volumes
        .map(|mount| mount.source.as_str())
        .filter(|name| !name.is_empty())
}

/// Whether nodes name the service's anonymous volumes `SERVICE.SLOT.…`, and mount those that exist.
fn generates_names(spec: &ServiceSpec) -> bool {
    ServiceOptions::of(&spec.labels).compose
}

/// Whether `name` can be a generated name of `service`, whose own name has no dots.
fn is_generated(name: &str, service: &str) -> bool {
    let name = name.replace(SLOT_TEMPLATE, "{{}}");
    name.split_once('.')
        .is_some_and(|(start, _)| may_coincide(start, service))
}

pub(crate) fn check(
    deployer: Deployer<'_>,
    spec: &ServiceSpec,
    stored: Option<&ServiceSpec>,
    around: &Surroundings,
) -> Verdict {
    let stack = service_stack(spec).unwrap_or_default();
    let judge = Judge::new(deployer, around);
    for name in mounted(spec) {
        let is_new = !stored.into_iter().flat_map(mounted).any(|old| old == name);
        judge.volume(stack, name, is_new)?;
    }
    let mut files = spec.task_template.mounts().filter_map(project_files::of_mount);
    refuse_if(
        files.any(|files| files.stack != stack),
        "mounting another stack's project files",
    )?;
    if generates_names(spec) && !stored.is_some_and(generates_names) {
        judge.generated(&spec.name)?;
    }
    let options = ServiceOptions::of(&spec.labels);
    if let Some(name) = options
        .follow
        .filter(|path| !allows_folder(deployer.grant, path, false))
    {
        judge.volume(stack, name, false)?;
    }
    // The last dash, because `a-b-1` belongs to stack `a-b` and not to `a`.
    match options.group {
        Some(group) if group.rsplit_once('-').is_none_or(|(start, _)| start != stack) => Err(Denied(
            format!("the label {VOLUME_GROUP} must be \"{stack}-\" and a name without dashes, not {group:?}"),
        )),
        _ => Ok(()),
    }
}

pub(crate) struct Judge<'a> {
    deployer: Deployer<'a>,
    around: &'a Surroundings,
}

impl<'a> Judge<'a> {
    pub fn new(deployer: Deployer<'a>, around: &'a Surroundings) -> Self {
        Self { deployer, around }
    }

    /// A node mounts whatever volume has the name, so the name must be free of other owners on every node.
    pub fn volume(&self, stack: &str, name: &str, is_new: bool) -> Verdict {
        let plain = name.replace(SLOT_TEMPLATE, "1");
        if !plain
            .bytes()
            .all(|b| b.is_ascii_alphanumeric() || b"_.-".contains(&b))
        {
            return Err(Denied(format!(
                "the volume name {name:?} may contain only letters, digits, \"_.-\" and {SLOT_TEMPLATE}"
            )));
        }
        self.deployer.check_name(stack, name)?;
        let is_named = |other: &str| may_coincide(name, other);
        let is_generated_for = |spec: &ServiceSpec| generates_names(spec) && is_generated(name, &spec.name);
        refuse_if(
            self.is_taken(is_named) || self.deployer.protected_where(is_generated_for),
            format_args!(
                "the volume {name:?} has another owner, or a service with access to its host uses it, so it"
            ),
        )?;
        match is_new {
            true => self.first_use(&format!("the volume {name:?}"), name, is_named),
            false => Ok(()),
        }
    }

    /// Stack `a` can name a service `a_b_db` once stack `a_b` is removed, but the volumes of that service remain.
    fn generated(&self, service: &str) -> Verdict {
        let (what, is_named) = (format!("a volume \"{service}.*\""), |name: &str| {
            is_generated(name, service)
        });
        refuse_if(
            self.is_taken(is_named),
            format_args!("{what} has another owner, so the service name {service:?}"),
        )?;
        self.first_use(&what, service, is_named)
    }

    fn first_use(&self, what: &str, name: &str, is_named: impl Fn(&str) -> bool) -> Verdict {
        // Its options may name a directory of the host. An admin's `stack deploy` gives such a volume the stack's label too.
        let mut existing = self.around.volumes.iter();
        let is_plain = |volume: &Volume| volume.driver == "local" && volume.options.is_empty();
        refuse_if(
            existing.any(|volume| is_named(&volume.name) && !is_plain(volume)),
            format_args!("{what} has a driver or options, so adding it to a service"),
        )?;
        let is_ambiguous = !possible_stacks(name).all(|stack| self.covers(stack));
        if is_ambiguous && self.around.volumes_incomplete {
            return Err(Denied(format!(
                "{what} may belong to another stack on a node that is unreachable; retry when all nodes are up"
            )));
        }
        Ok(())
    }

    /// Whether such a volume is another's by its labels or its last user, or a protected service mounts it.
    fn is_taken(&self, is_named: impl Fn(&str) -> bool) -> bool {
        let Surroundings { volumes, records, .. } = self.around;
        let used = || {
            let records = records.iter().filter(|record| record.state != CopyState::Removed);
            records.filter(|record| !record.last_user.is_empty() && is_named(&record.name))
        };
        let is_own = |volume: &Volume| match stack_of(|key| volume.labels.get(key).map(String::as_str)) {
            Some(stack) => self.covers(stack),
            // An anonymous volume that got its generated name later has no labels.
            None => used().any(|record| record.name == volume.name && self.is_generated_for_own(record)),
        };
        volumes
            .iter()
            .any(|volume| is_named(&volume.name) && !is_own(volume))
            || used().any(|record| !self.covers(&record.stack))
            || self.deployer.protected_where(|spec| mounted(spec).any(&is_named))
    }

    fn is_generated_for_own(&self, record: &VolumeRecord) -> bool {
        self.covers(&record.stack) && record.name.starts_with(&format!("{}.", record.last_user))
    }

    fn covers(&self, stack: &str) -> bool {
        covers(self.deployer.grant, Some(stack).filter(|stack| !stack.is_empty()))
    }
}

/// Whether two volume names can be equal, if a template and what follows it can be anything. A name that begins with a
/// template would match all others, so it is left to the check of existing volumes.
fn may_coincide(a: &str, b: &str) -> bool {
    let begins = |name: &str, template: &str| {
        let start = template.split_once("{{").map(|(start, _)| start);
        start.is_some_and(|start| !start.is_empty() && name.starts_with(start))
    };
    a == b || begins(a, b) || begins(b, a)
}
