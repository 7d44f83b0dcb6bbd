//! The data sets of one node's plain containers, running or not.

use crate::records::contents;
use crate::sets::{Mount, Owner, Set};
use crate::target::consists_of;
use shoal_api_types::backup::SourceKind;
use shoal_api_types::container::ContainerSummary;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::BACKUP;
use shoal_api_types::mount::{MountPoint, MountType};
use shoal_api_types::volume::Volume;
use shoal_node_core_cluster::data::groups::take_group;
use shoal_node_core_cluster::data::protection::OFF;
use shoal_node_core_cluster::volumes::is_system_path;
use shoal_raft_objects::{BackupTarget, VolumeStorage};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const TASK: &str = "com.docker.swarm.task.id";
const COMPOSE_IMAGE: &str = "com.docker.compose.image";
const COMPOSE_PROJECT: &str = "com.docker.compose.project";
const POD: &str = "io.kubernetes.pod.uid";
pub(crate) const ANONYMOUS: &str = "com.docker.volume.anonymous";
/// Begins the name of a builder, whose volume is a cache.
const BUILDER: &str = "buildx_buildkit_";

pub struct Host<'a> {
    pub node_id: &'a str,
    pub node: &'a str,
    pub containers: &'a [ContainerSummary],
    pub volumes: &'a [Volume],
    /// The sets of all services, as far as they are known.
    pub services: &'a [Set],
}

struct Member<'a> {
    container: &'a ContainerSummary,
    owner: Owner,
    uncovered: Vec<String>,
}

pub fn is_labelled(container: &ContainerSummary) -> bool {
    container.labels.contains_key(BACKUP) && is_plain(container)
}

/// `shoal.backup=off` means the same as on a service, so that one file works as a project and as a stack.
pub fn remove_off(containers: &mut [ContainerSummary], targets: &[BackupTarget]) {
    if targets.iter().all(|target| target.name != OFF) {
        for container in containers {
            container
                .labels
                .retain(|key, value| key != BACKUP || value != OFF);
        }
    }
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
    /// Those with a label, and the others that have data.
    pub fn sets(&self) -> Vec<Set> {
        let all = self.members();
        let (mut sets, mut seen) = (Vec::<Set>::new(), BTreeSet::new());
        for first in &all {
            let has_label = is_labelled(first.container);
            let has_data = !first.owner.mounts.is_empty() || !first.uncovered.is_empty();
            if !has_label && (!has_data || seen.contains(&first.owner.name)) {
                continue;
            }
            let group = group(
                first,
                all.iter()
                    .filter(|other| has_label || !seen.contains(&other.owner.name)),
            );
            seen.extend(group.iter().map(|member| member.owner.name.clone()));
            let set = self.set(&group);
            match sets.iter_mut().find(|known| known.members == set.members) {
                Some(known) => known.owners.push(first.owner.clone()),
                None => sets.push(set),
            }
        }
        sets
    }

    fn set(&self, group: &[&Member<'_>]) -> Set {
        let sorted = |all: BTreeSet<String>| Vec::from_iter(all);
        let mounts = group.iter().flat_map(|member| &member.owner.mounts);
        let (folders, volumes) = mounts
            .map(|mount| mount.item.clone())
            .partition(|item| item.starts_with('/'));
        // Another member's label applies to that member's own group.
        let others = group[1..].iter().filter(|member| !is_labelled(member.container));
        Set {
            name: group[0].owner.source.clone(),
            stack: group[0].owner.stack.clone(),
            kind: SourceKind::Container,
            node_id: self.node_id.into(),
            node: self.node.into(),
            members: sorted(group.iter().map(|member| member.owner.name.clone()).collect()),
            volumes: sorted(volumes),
            folders: sorted(folders),
            uncovered: sorted(group.iter().flat_map(|member| member.uncovered.clone()).collect()),
            owners: group[..1]
                .iter()
                .chain(others)
                .map(|member| member.owner.clone())
                .collect(),
            ..Set::default()
        }
    }

    /// Whether it only has the labels of one of Compose's containers, from an image that `docker commit` has made of that.
    fn is_committed_copy(&self, container: &ContainerSummary) -> bool {
        let has_other_image = |one: &ContainerSummary| {
            one.labels
                .get(COMPOSE_IMAGE)
                .is_some_and(|id| *id != one.image_id)
        };
        // Tools that update a container keep its label, so the original may have another image too.
        let is_original = |other: &ContainerSummary| {
            is_plain(other)
                && replica(other) == replica(container)
                && (!has_other_image(other) || other.created < container.created)
        };
        has_other_image(container) && self.containers.iter().any(is_original)
    }

    /// Those with a label come first, and then Compose's.
    fn members(&self) -> Vec<Member<'_>> {
        let volumes: BTreeMap<_, _> = self.volumes.iter().map(|volume| (&volume.name, volume)).collect();
        let item = |mount: &MountPoint| item(mount, volumes.get(&mount.name).copied());
        let tasks = self
            .containers
            .iter()
            .filter(|container| container.labels.contains_key(TASK));
        // A service that does not value the data may itself be the visitor, unless its stack has created the volume.
        let mut of_services: BTreeSet<_> = tasks
            .flat_map(|task| &task.mounts)
            .filter(|mount| {
                mount.rw
                    && volumes
                        .get(&mount.name)
                        .is_some_and(|own| own.labels.contains_key(STACK))
            })
            .filter_map(item)
            .collect();
        for set in self.services.iter().filter(|set| set.node_id == self.node_id) {
            let writes = |item: &&String| {
                let mut mounts = set.owners.iter().flat_map(|owner| &owner.mounts);
                mounts.any(|mount| mount.writes && mount.item == **item)
            };
            of_services.extend(contents(&set.valued()).filter(writes).cloned());
        }
        let mut all = Vec::new();
        for container in self.containers {
            let is_internal = container.labels.contains_key(POD) || name(container).starts_with(BUILDER);
            // No engine accepts another name, but a node can report any.
            if !is_plain(container)
                || !is_file_name(name(container))
                || (is_internal && !is_labelled(container))
            {
                continue;
            }
            let (mut owner, mut uncovered) =
                (owner(container, self.is_committed_copy(container)), Vec::new());
            for mount in &container.mounts {
                let (path, writes) = (mount.destination.clone(), mount.rw);
                match item(mount) {
                    Some(item) if item.starts_with('/') && (!writes || is_system_path(&item)) => {}
                    // The service's policy decides, not that of a visitor.
                    Some(item) if of_services.contains(&item) && !is_labelled(container) => {}
                    Some(item) => owner.mounts.push(Mount { item, path, writes }),
                    None if writes && mount.kind == MountType::Volume => {
                        uncovered.push(format!("the anonymous or external volume at {path}"))
                    }
                    None => {}
                }
            }
            all.push(Member {
                container,
                owner,
                uncovered,
            });
        }
        drop_visits(&mut all, &volumes);
        all.sort_by_cached_key(|Member { container, owner, .. }| {
            (
                !is_labelled(container),
                owner.stack.is_empty(),
                owner.source.clone(),
            )
        });
        all
    }
}

/// Leaves each volume to the application that it belongs to. Another one that only reads it, or whose project has not created it,
/// is a visitor, unless it has a label.
fn drop_visits(all: &mut [Member<'_>], volumes: &BTreeMap<&String, &Volume>) {
    // By volume, the projects that write and value it. An empty name stands for containers without a project.
    let mut writers = BTreeMap::<String, BTreeSet<String>>::new();
    for Member { owner, .. } in all.iter().filter(|member| !member.owner.is_disposable()) {
        for mount in owner
            .mounts
            .iter()
            .filter(|mount| mount.writes && !owner.excludes(&mount.path))
        {
            writers
                .entry(mount.item.clone())
                .or_default()
                .insert(owner.stack.clone());
        }
    }
    for Member { owner, .. } in all.iter_mut().filter(|member| !is_labelled(member.container)) {
        owner.mounts.retain(|mount| {
            let Some((volume, writers)) = volumes.get(&mount.item).zip(writers.get(&mount.item)) else {
                return true;
            };
            match volume
                .labels
                .get(COMPOSE_PROJECT)
                .filter(|creator| writers.contains(*creator))
            {
                Some(creator) => *creator == owner.stack,
                None => mount.writes || (!owner.stack.is_empty() && writers.contains(&owner.stack)),
            }
        });
    }
}

/// The named local volume or the host path behind a mount.
fn item(mount: &MountPoint, volume: Option<&Volume>) -> Option<String> {
    let path = |text: &String| {
        let clean = PathBuf::from_iter(Path::new(text).components());
        clean.is_absolute().then(|| clean.display().to_string())
    };
    if mount.kind == MountType::Bind {
        return path(&mount.source);
    }
    let volume =
        volume.filter(|volume| mount.kind == MountType::Volume && !volume.labels.contains_key(ANONYMOUS))?;
    if VolumeStorage::of(&volume.driver, volume.options.keys()) == VolumeStorage::Local {
        return Some(volume.name.clone());
    }
    let is_bind = volume
        .options
        .get("o")?
        .split(',')
        .any(|flag| matches!(flag, "bind" | "rbind"));
    path(
        volume
            .options
            .get("device")
            .filter(|_| is_bind && volume.driver == "local")?,
    )
}

fn replica(container: &ContainerSummary) -> [Option<&str>; 3] {
    ["project", "service", "container-number"].map(|key| compose(container, key))
}

fn owner(container: &ContainerSummary, is_copy: bool) -> Owner {
    let replica = if is_copy { [None; 3] } else { replica(container) };
    // Compose renames a container while it replaces it.
    let (source, repository) = match replica {
        [Some(project), Some(service), Some(number)] => (
            format!("{project}-{service}-{number}"),
            format!("compose/{project}/{service}"),
        ),
        _ => (
            name(container).to_owned(),
            format!("containers/{}", name(container)),
        ),
    };
    Owner {
        name: name(container).into(),
        stack: replica[0].unwrap_or_default().into(),
        source,
        repository,
        labels: container.labels.clone(),
        container: (container.state == "running").then(|| container.id.clone()),
        ..Owner::default()
    }
}

/// The containers that shared data connects with `first`. One without the label must be in the same project, so that a visiting
/// tool does not add its own volumes. A label reaches others only through volumes.
fn group<'a>(first: &'a Member<'a>, all: impl Iterator<Item = &'a Member<'a>>) -> Vec<&'a Member<'a>> {
    let is_related = |other: &&Member<'_>| {
        let in_project = !first.owner.stack.is_empty() && other.owner.stack == first.owner.stack;
        other.container.id != first.container.id && (in_project || is_labelled(other.container))
    };
    let has_label = is_labelled(first.container);
    let links = move |member: &'a Member<'a>| {
        let items = member.owner.mounts.iter().map(|mount| &mount.item);
        items.filter(move |item| !(has_label && item.starts_with('/')))
    };
    take_group(first, &mut all.filter(is_related).collect(), |a, b| {
        links(a).any(|own| links(b).any(|theirs| own == theirs))
    })
}
