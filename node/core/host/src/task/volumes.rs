//! The volumes of a replica: generated names for its anonymous ones, its bind sources, and which names a service uses.

use super::template::volume_name;
use crate::binds;
use crate::data::{absolute, host_path, is_system_path};
use sha2::{Digest, Sha256};
use shoal_api_types::container::HostConfig;
use shoal_api_types::event::STACK;
use shoal_api_types::labels::{Affinity, ServiceOptions};
use shoal_api_types::mount::{Mount, MountType};
use shoal_raft_objects::task::ContainerStatus;
use shoal_raft_objects::{Annotations, Node, Service, Task, generated_prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// Bytes of a mount's path that a generated name shows.
const READABLE_MAX: usize = 64;
const HASH_DIGITS: usize = 8;
/// Stands for any slot while a template is expanded.
const ANY_SLOT: u64 = 4_294_967_291;
/// A directory in the place of a missing device, kernel file or socket would break the host.
const NEVER_CREATED: [&str; 3] = ["/dev", "/proc", "/sys"];

/// Whether the task's anonymous volumes get generated names and outlive it.
pub fn generates_names(task: &Task) -> bool {
    let options = ServiceOptions::of(&task.service.labels);
    options.compose && options.affinity != Affinity::None && task.job_iteration.is_none()
}

/// Whether the task's container may have data in a volume. With the affinity `none`, a `VOLUME` of the image has none: each task
/// gets a new one, which no other task can reach.
pub fn keeps_data(task: &Task, container: &ContainerStatus) -> bool {
    let mut writable = task.spec.mounts().filter(|mount| !mount.read_only);
    container.writes_volume
        && (ServiceOptions::of(&task.service.labels).affinity != Affinity::None
            || !container.generated_volumes.is_empty()
            || writable.any(|mount| !matches!(mount.kind, MountType::Bind | MountType::Tmpfs)))
}

/// Whether the task's container may have data in a volume or a host folder.
pub fn writes_data(task: &Task, container: &ContainerStatus) -> bool {
    let writable = task.spec.mounts().filter(|mount| !mount.read_only);
    keeps_data(task, container) || writable.filter_map(host_path).any(|path| !is_system_path(path))
}

/// The name of a replica's volume at `path`. Data is found by it, so it must never change.
pub fn generated_name(service: &str, slot: u64, path: &str) -> String {
    let path = absolute(path);
    let words = path.split(|c: char| !c.is_ascii_alphanumeric());
    let readable = words
        .filter(|word| !word.is_empty())
        .collect::<Vec<_>>()
        .join("-");
    let readable = &readable[..readable.len().min(READABLE_MAX)];
    let hash = hex::encode(Sha256::digest(&path));
    format!(
        "{}{readable}-{}",
        generated_prefix(service, slot),
        &hash[..HASH_DIGITS]
    )
}

/// The service of a generated name.
pub fn generated_for(name: &str) -> Option<&str> {
    let (service, rest) = name.split_once('.')?;
    let (slot, rest) = rest.split_once('.')?;
    let (_, hash) = rest.rsplit_once('-')?;
    let is_hash = hash.len() == HASH_DIGITS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
    (is_hash && slot.parse::<u64>().is_ok()).then_some(service)
}

/// The stack that the task's generated volumes belong to.
fn stack(task: &Task) -> Option<&String> {
    let of_container = || task.spec.container_spec.as_ref()?.labels.get(STACK);
    task.service.labels.get(STACK).or_else(of_container)
}

/// Names the anonymous volumes, and adds those of the image that no mount covers. Returns the names.
pub fn generate<'a>(
    task: &Task,
    host: &mut HostConfig,
    image_volumes: impl Iterator<Item = &'a String>,
) -> Vec<String> {
    let targets = host.mounts.iter().map(|mount| &mount.target);
    let mut covered: BTreeSet<String> = targets
        .chain(host.tmpfs.keys())
        .map(|path| absolute(path))
        .collect();
    for target in image_volumes.map(|path| absolute(path)) {
        if covered.insert(target.clone()) {
            host.mounts.push(Mount {
                kind: MountType::Volume,
                target,
                ..Mount::default()
            });
        }
    }
    let mut names = Vec::new();
    for mount in host.mounts.iter_mut() {
        if mount.kind == MountType::Volume && mount.source.is_empty() {
            mount.source = generated_name(&task.service.name, task.slot, &mount.target);
            if let Some(stack) = stack(task) {
                let labels = &mut mount.volume_options.get_or_insert_default().labels;
                labels.insert(STACK, stack.clone());
            }
            names.push(mount.source.clone());
        }
    }
    names
}

/// Refuses a generated name whose volume has another stack's label: two stacks can arrive at one service name.
pub fn check_owner(task: &Task, name: &str, labels: &BTreeMap<String, String>) -> Result<(), String> {
    match labels.get(STACK) {
        Some(owner) if Some(owner) != stack(task) => Err(format!(
            "could not use volume {name}: it belongs to the stack {owner}; rename the service, or remove the volume"
        )),
        _ => Ok(()),
    }
}

/// Decides which missing bind sources are created: under `shoal.compose` all, but never one that had data.
pub fn set_bind_creation(task: &Task, host: &mut HostConfig) {
    let compose = ServiceOptions::of(&task.service.labels).compose;
    for mount in host
        .mounts
        .iter_mut()
        .filter(|mount| mount.kind == MountType::Bind)
    {
        let source = binds::clean(&mount.source);
        let is_special = source.ends_with(".sock")
            || NEVER_CREATED
                .iter()
                .any(|top| Path::new(&source).starts_with(top));
        if task
            .existing_volumes
            .iter()
            .any(|path| binds::clean(path) == source)
        {
            if let Some(options) = &mut mount.bind_options {
                options.create_mountpoint = false;
            }
        } else if compose && !is_special {
            mount.bind_options.get_or_insert_default().create_mountpoint = true;
        }
    }
}

/// Those of `names` that a task of one of `services` would mount on `node`, in any slot or after a rollback.
pub fn needed<'a>(
    services: impl Iterator<Item = &'a Service>,
    node: &Node,
    mut names: Vec<String>,
) -> Vec<String> {
    let (mut plain, mut by_slot, mut service_names) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for service in services {
        service_names.insert(service.spec.name.as_str());
        let specs = std::iter::once(&service.spec).chain(&service.previous_spec);
        let mounts = specs.flat_map(|spec| spec.task_template.mounts());
        for source in mounts
            .filter(|mount| mount.kind == MountType::Volume)
            .map(|mount| &mount.source)
        {
            if source.contains("{{") {
                plain.extend(expand(service, node, 0, source));
                by_slot.extend(expand(service, node, ANY_SLOT, source));
            } else {
                plain.insert(source.clone());
            }
        }
    }
    names.retain(|name| {
        plain.contains(name)
            || generated_for(name).is_some_and(|service| service_names.contains(service))
            || by_slot.iter().any(|pattern| matches_with_slot(pattern, name))
    });
    names
}

fn expand(service: &Service, node: &Node, slot: u64, source: &str) -> Option<String> {
    let task = Task {
        service_id: service.id.clone(),
        service: Annotations {
            name: service.spec.name.clone(),
            labels: service.spec.labels.clone(),
        },
        slot,
        node_id: node.id.clone(),
        ..Task::default()
    };
    volume_name(&task, &node.description.hostname, source)
}

fn matches_with_slot(pattern: &str, name: &str) -> bool {
    let any = ANY_SLOT.to_string();
    let Some(rest) = pattern
        .split_once(&any)
        .and_then(|(before, _)| name.strip_prefix(before))
    else {
        return pattern == name;
    };
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    (1..=digits).any(|length| pattern.replace(&any, &rest[..length]) == name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use shoal_api_types::labels::{COMPOSE, VOLUME_AFFINITY};

    fn task(labels: &[(&str, &str)]) -> Task {
        let labels = labels
            .iter()
            .map(|(key, value)| (key.to_string(), value.to_string()));
        Task {
            slot: 2,
            service: Annotations {
                name: "app_db".into(),
                labels: labels.collect(),
            },
            ..Task::default()
        }
    }

    fn host(mounts: Value) -> HostConfig {
        serde_json::from_value(json!({"Mounts": mounts})).unwrap()
    }

    #[test]
    fn generated_names_are_stable_valid_and_distinct() {
        let name = |path: &str| generated_name("app_db", 1, path);
        assert_eq!(
            name("/var/lib/postgresql/data"),
            "app_db.1.var-lib-postgresql-data-dc8f97c3"
        );
        assert_eq!(name("data/"), name("/data"));
        assert_ne!(name("/a/b"), name("/a-b"));
        for path in ["/data", "/ä ö", "/数据", &"/long".repeat(200)] {
            assert!(
                binds::volume_name(&name(path)).is_ok() && name(path).len() < 100,
                "{path}"
            );
            assert_eq!(generated_for(&name(path)), Some("app_db"));
        }
        for other in [
            "app_data",
            "db.1.data",
            "db.x.data-01234567",
            &format!("{}.until1790000000", name("/d")),
        ] {
            assert_eq!(generated_for(other), None, "{other}");
        }
    }

    #[test]
    fn only_compose_replicas_that_keep_data_generate_names() {
        let compose = (COMPOSE, "true");
        assert!(generates_names(&task(&[compose])));
        assert!(!generates_names(&task(&[])));
        assert!(!generates_names(&task(&[compose, (VOLUME_AFFINITY, "none")])));
        assert!(!generates_names(&Task {
            job_iteration: Some(0),
            ..task(&[compose])
        }));
    }

    #[test]
    fn anonymous_and_uncovered_image_volumes_get_names() {
        let mut host = host(json!([
            {"Type": "volume", "Target": "/anonymous"},
            {"Type": "volume", "Source": "own", "Target": "/named/"},
            {"Type": "tmpfs", "Target": "/tmp"},
        ]));
        let image = ["/anonymous", "named", "/tmp", "data", "/data/"].map(String::from);
        let task = task(&[(STACK, "app")]);
        let names = generate(&task, &mut host, image.iter());
        assert_eq!(
            names,
            ["/anonymous", "/data"].map(|path| generated_name("app_db", 2, path))
        );
        let sources: Vec<&str> = host.mounts.iter().map(|mount| mount.source.as_str()).collect();
        assert_eq!(sources, [&names[0], "own", "", &names[1]]);
        let labels = host.mounts[3].volume_options.clone().unwrap().labels.into_map();
        assert_eq!(labels[STACK], "app");
        assert!(
            check_owner(&task, "v", &labels).is_ok() && check_owner(&task, "v", &BTreeMap::new()).is_ok()
        );
        assert!(check_owner(&self::task(&[(STACK, "app_x")]), "v", &labels).is_err());
    }

    #[test]
    fn only_bind_sources_without_known_data_are_created() {
        let created = |mut task: Task| {
            let bind = |source: &str| json!({"Type": "bind", "Source": source, "Target": "/t"});
            let mut asked = bind("/srv/old/");
            asked["BindOptions"] = json!({"CreateMountpoint": true});
            let mut host = host(json!([
                bind("/srv/new"),
                asked,
                bind("/run/docker.sock"),
                bind("/dev/dri")
            ]));
            task.existing_volumes = vec!["/srv/old".into()];
            set_bind_creation(&task, &mut host);
            let is_created = |mount: &Mount| mount.bind_options.as_ref().is_some_and(|o| o.create_mountpoint);
            host.mounts.iter().map(is_created).collect::<Vec<_>>()
        };
        assert_eq!(created(task(&[(COMPOSE, "true")])), [true, false, false, false]);
        assert_eq!(created(task(&[])), [false; 4]);
    }

    #[test]
    fn a_service_needs_its_volumes_in_every_slot() {
        let sources = [
            "data",
            "{{.Service.Name}}-{{.Task.Slot}}0",
            "on-{{.Node.Hostname}}",
            "t{{.Task.ID}}",
        ];
        let mounts = sources.map(|source| json!({"Type": "volume", "Source": source}));
        let spec = json!({"Name": "db", "TaskTemplate": {"ContainerSpec": {"Mounts": mounts}}});
        let service = Service {
            spec: serde_json::from_value(spec).unwrap(),
            ..Service::default()
        };
        let mut node = Node::default();
        node.description.hostname = "box".into();
        let kept = ["data", "db-120", "on-box", &generated_name("db", 7, "/d")].map(String::from);
        let others = [
            "data2",
            "db-x0",
            "web-10",
            "on-other",
            "tabc",
            &generated_name("web", 1, "/d"),
        ]
        .map(String::from);
        assert_eq!(
            needed([&service].into_iter(), &node, [&kept[..], &others].concat()),
            kept
        );
    }
}
