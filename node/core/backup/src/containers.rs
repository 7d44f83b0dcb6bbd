//! The backups of one node's plain containers, running or not.

use crate::target::consists_of;
use crate::wanted::Wanted;
use shoal_api_types::backup::{SourceKind, Subject};
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::labels::BACKUP;
use shoal_api_types::mount::MountType;
use std::collections::BTreeSet;

const TASK: &str = "com.docker.swarm.task.id";

pub struct Host<'a> {
    pub node_id: &'a str,
    pub node: &'a str,
    pub containers: &'a [ContainerSummary],
    /// The named volumes whose files are in the node's data root.
    pub local_volumes: &'a BTreeSet<String>,
    /// Whether a bind mount's source holds no application's data.
    pub is_system_path: fn(&str) -> bool,
}

pub fn is_labelled(container: &ContainerSummary) -> bool {
    container.labels.contains_key(BACKUP) && is_plain(container)
}

/// `compose run` copies a service's labels to a temporary container.
fn is_plain(container: &ContainerSummary) -> bool {
    !container.labels.contains_key(TASK) && compose(container, "oneoff") != Some("True")
}

/// The value becomes part of a path, so an odd one is ignored.
fn compose<'a>(container: &'a ContainerSummary, key: &str) -> Option<&'a str> {
    let value = container.labels.get(&format!("com.docker.compose.{key}"))?;
    (value.len() <= 128 && is_file_name(value)).then_some(value.as_str())
}

fn is_file_name(text: &str) -> bool {
    consists_of(text, "-_.") && !text.starts_with('.')
}

fn name(container: &ContainerSummary) -> &str {
    let mut names = container.names.iter().map(|name| name.trim_start_matches('/'));
    // The other names are those of links.
    names.find(|name| !name.contains('/')).unwrap_or(&container.id)
}

impl Host<'_> {
    pub fn wanted(&self) -> Vec<Wanted> {
        let labelled = self.containers.iter().filter(|container| is_labelled(container));
        // No engine accepts another name, but a node can report any.
        labelled
            .filter(|owner| is_file_name(name(owner)))
            .filter_map(|owner| self.wanted_by(owner))
            .collect()
    }

    fn wanted_by(&self, owner: &ContainerSummary) -> Option<Wanted> {
        let group = self.group(owner);
        let sorted = |all: BTreeSet<String>| all.into_iter().collect();
        let subject = Subject {
            kind: SourceKind::Container,
            owner: name(owner).into(),
            members: sorted(group.iter().map(|member| name(member).into()).collect()),
            stack: compose(owner, "project").unwrap_or_default().into(),
            node_id: self.node_id.into(),
            node: self.node.into(),
            volumes: sorted(
                group
                    .iter()
                    .flat_map(|member| self.volumes(member))
                    .cloned()
                    .collect(),
            ),
            skipped: sorted(group.iter().flat_map(|member| self.skipped(member)).collect()),
            ..Subject::default()
        };
        // Compose renames a container while it replaces it.
        let (name, repository) =
            match ["project", "service", "container-number"].map(|key| compose(owner, key)) {
                [Some(project), Some(service), Some(number)] => (
                    format!("{project}-{service}-{number}"),
                    format!("compose/{project}/{service}"),
                ),
                _ => (name(owner).to_owned(), format!("containers/{}", name(owner))),
            };
        let mut wanted = Wanted::new(name, repository, subject, &owner.labels)?;
        wanted.container = (owner.state == "running").then(|| owner.id.clone());
        Some(wanted)
    }

    /// The containers that shared volumes connect with `owner`. One without the label must be in the same project, so that a
    /// visiting tool does not add its own volumes.
    fn group<'a>(&'a self, owner: &'a ContainerSummary) -> Vec<&'a ContainerSummary> {
        let project = compose(owner, "project");
        let is_related = |other: &&ContainerSummary| {
            let in_project = project.is_some() && compose(other, "project") == project && is_plain(other);
            other.id != owner.id && (in_project || is_labelled(other))
        };
        let mut others: Vec<_> = self.containers.iter().filter(is_related).collect();
        let (mut group, mut volumes) = (vec![owner], self.volumes(owner).collect::<BTreeSet<_>>());
        while let Some(index) = others
            .iter()
            .position(|other| self.volumes(other).any(|name| volumes.contains(name)))
        {
            let member = others.swap_remove(index);
            volumes.extend(self.volumes(member));
            group.push(member);
        }
        group
    }

    fn volumes<'a>(&self, container: &'a ContainerSummary) -> impl Iterator<Item = &'a String> {
        let mounts = container
            .mounts
            .iter()
            .filter(|mount| mount.kind == MountType::Volume);
        mounts
            .map(|mount| &mount.name)
            .filter(|name| self.local_volumes.contains(*name))
    }

    fn skipped(&self, container: &ContainerSummary) -> impl Iterator<Item = String> {
        let writable = container.mounts.iter().filter(|mount| mount.rw);
        writable.filter_map(|mount| match mount.kind {
            MountType::Bind if !(self.is_system_path)(&mount.source) => {
                Some(format!("the bind mount at {}", mount.destination))
            }
            MountType::Volume if !self.local_volumes.contains(&mount.name) => Some(format!(
                "the anonymous or external volume at {}",
                mount.destination
            )),
            _ => None,
        })
    }
}
