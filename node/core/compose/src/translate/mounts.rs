//! `volumes` and `tmpfs`. A mount that would silently show other data on another node is refused.

use super::{NOT_A_FILE, Project, contents, typed, unless_empty};
use crate::reader::Entry;
use crate::stack::AFFINITY;
use crate::{Content, Service};
use serde_json::{Value as Json, json};
use shoal_api_types::mount::{Mount, MountType};
use shoal_api_types::sizes;
use shoal_api_types::swarm::{ContainerSpec, ModeKind, ServiceSpec};
use shoal_node_core_cluster::constraint;
use std::collections::BTreeSet;

const TIE: &str = "--data-node NAME, or deploy.placement.constraints";

/// Top-level directories whose content is expected to be each node's own.
const SYSTEM: [&str; 8] = ["", "dev", "etc", "lib", "proc", "run", "sys", "usr"];

pub(super) fn translate(
    project: &Project<'_>,
    service: &Entry<'_>,
    spec: &ServiceSpec,
    container: &mut ContainerSpec,
    shipped: &mut Vec<Content>,
) {
    let tied = only_node(project, spec).is_some();
    let refuse_untied = |entry: &Entry<'_>, message: String| {
        project.untied.borrow_mut().insert(spec.name.clone());
        entry.refuse(message);
    };
    for entry in service.get("volumes").items() {
        entry.skip_keys("consistency", "it is for Docker Desktop");
        entry.skip_keys("bind.selinux", "containers get no SELinux labels");
        let kind = entry.get("type").one_of(&["volume", "bind", "tmpfs", "image"]);
        let source = entry.get("source").text().unwrap_or_default();
        let read_only = entry.get("read_only").is_true();
        let target = entry
            .get("target")
            .parse("an absolute path", |path| path.starts_with('/').then_some(path));
        let mut mount = json!({"Type": kind, "Source": source, "Target": target, "ReadOnly": read_only});
        match kind {
            Some("bind") if project.sources.is_in_project(source) => match project.sources.file(source) {
                Ok(file) if read_only => {
                    entry.get("bind").accept();
                    shipped.push(contents::attach_file(
                        project, &spec.name, &entry, &file, container,
                    ));
                    continue;
                }
                file if tied => {
                    entry.note(format!(
                        "{source} is not copied: the task sees that path of its node"
                    ));
                    mount["BindOptions"] = bind_options(&entry, file.is_err() && !read_only);
                }
                Ok(_) => refuse_untied(
                    &entry,
                    format!(
                        "the project's file {source} is not on the nodes: add :ro to send it with the stack"
                    ),
                ),
                Err(why) if read_only && !why.ends_with(NOT_A_FILE) => refuse_untied(&entry, why),
                Err(_) => refuse_untied(
                    &entry,
                    format!(
                        "a bind of the project's folder ({source}) is not on the nodes: COPY it into the image, use a named volume, \
                     bind single files with :ro, or tie the service to a node that has it ({TIE})"
                    ),
                ),
            },
            Some("bind") => {
                let is_system = source
                    .trim_start_matches("/var")
                    .split('/')
                    .nth(1)
                    .is_some_and(|top| SYSTEM.contains(&top))
                    && !source.starts_with("/var/lib");
                if !tied && !is_system {
                    if !read_only && spec.mode.global.is_none() {
                        project.untied.borrow_mut().insert(spec.name.clone());
                    }
                    entry.note(format!(
                        "{source} must exist on each node that may run the service"
                    ));
                }
                mount["BindOptions"] = bind_options(&entry, tied && !is_system);
            }
            Some("volume") => add_volume(project, &entry, source, &mut mount),
            Some("tmpfs") => {
                mount["TmpfsOptions"] = unless_empty(
                    json!({"SizeBytes": entry.at("tmpfs.size").bytes(), "Mode": entry.at("tmpfs.mode").mode()}),
                )
            }
            Some(_) => {
                entry.note(format!(
                    "the image {source} must be on each node that may run the service"
                ));
                mount["ImageOptions"] = unless_empty(json!({"Subpath": entry.at("image.subpath").text()}));
            }
            None => entry.accept(),
        }
        container.mounts.push(typed(&entry, mount));
    }
    container
        .mounts
        .extend(service.get("tmpfs").items().iter().map(tmpfs));
}

/// A missing source is created only with `may_create`: on another node an empty directory would pass for the data.
fn bind_options(mount: &Entry<'_>, may_create: bool) -> Json {
    let bind = mount.get("bind");
    // Compose 5 omits the value if it is true.
    let create = bind.get("create_host_path").flag().unwrap_or(bind.is_set());
    let recursive = bind
        .get("recursive")
        .one_of(&["enabled", "disabled", "writable", "readonly"]);
    let is = |word| (recursive == Some(word)).then_some(true);
    unless_empty(json!({
        "Propagation": bind.get("propagation").text(),
        "CreateMountpoint": (create && may_create).then_some(true),
        "NonRecursive": is("disabled"),
        "ReadOnlyNonRecursive": is("writable"),
        "ReadOnlyForceRecursive": is("readonly"),
    }))
}

fn add_volume(project: &Project<'_>, entry: &Entry<'_>, key: &str, mount: &mut Json) {
    let mut options =
        json!({"NoCopy": entry.at("volume.nocopy").flag(), "Subpath": entry.at("volume.subpath").text()});
    let volume = project.root.get("volumes").get(key);
    if !key.is_empty() && !volume.get("external").is_true() {
        options["Labels"] = project.labels(&volume);
        options["DriverConfig"] = driver(&volume);
    }
    for (label, value) in entry.at("volume.labels").pairs() {
        options["Labels"][label] = value.into();
    }
    if key.is_empty() {
        entry.note("each new task gets an empty volume: name the volume to keep its data");
        options = unless_empty(options);
    } else {
        mount["Source"] = project.reference("volumes", key, entry).into();
    }
    mount["VolumeOptions"] = options;
}

fn driver(volume: &Entry<'_>) -> Json {
    unless_empty(json!({"Name": volume.get("driver").text(), "Options": volume.get("driver_opts").pairs()}))
}

/// `PATH[:OPTION,...]`.
fn tmpfs(entry: &Entry<'_>) -> Mount {
    let text = entry.text().unwrap_or_default();
    let (target, options) = text.split_once(':').unwrap_or((text, ""));
    let mut mount = json!({"Type": "tmpfs", "Target": target});
    for option in options.split(',') {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        match (name, sizes::bytes(value), u32::from_str_radix(value, 8)) {
            ("" | "rw" | "noexec" | "nosuid" | "nodev", ..) => {}
            ("ro", ..) => mount["ReadOnly"] = true.into(),
            ("exec", ..) => mount["TmpfsOptions"]["Options"] = json!([["exec"]]),
            ("size", Some(size), _) => mount["TmpfsOptions"]["SizeBytes"] = size.into(),
            ("mode", _, Ok(mode)) => mount["TmpfsOptions"]["Mode"] = mode.into(),
            _ => entry.refuse(format!(
                "a task's tmpfs has no option {option}: use size, mode (1777 lets any user write), exec or ro"
            )),
        }
    }
    typed(entry, mount)
}

/// The one node that the service's constraints allow.
fn only_node<'a>(project: &'a Project<'_>, spec: &ServiceSpec) -> Option<&'a str> {
    let constraints = constraint::parse_all(&spec.task_template.placement.as_ref()?.constraints).ok()?;
    let mut allowed = project
        .nodes
        .iter()
        .filter(|node| constraints.iter().all(|rule| rule.matches(node)));
    let first = allowed.next()?;
    (!constraints.is_empty() && allowed.next().is_none()).then(|| first.id.as_str())
}

/// Services that share a local volume must share a node.
pub(super) fn check_volumes(project: &Project<'_>, services: &[Service]) {
    for (key, volume) in project.root.get("volumes").entries() {
        let (name, driver) = (project.object_name("volumes", key), driver(&volume));
        volume.get("labels").accept();
        if volume.get("external").is_true() {
            volume.note(format!(
                "a node that lacks the volume {name} creates an empty one"
            ));
            // It may be network storage.
            continue;
        }
        let device = driver["Options"]["device"].as_str();
        let binds = driver["Options"]["o"]
            .as_str()
            .is_some_and(|options| options.contains("bind"));
        let project_path = device.filter(|path| binds && project.sources.is_in_project(path));
        if binds && project_path.is_none() {
            volume.note("binds a path of the task's node, which other nodes do not share");
        }
        let is_local = driver["Name"].as_str().is_none_or(|name| name == "local")
            && (device.is_none() || project_path.is_some() || driver["Options"]["type"] == "tmpfs");
        if !is_local || name.contains("{{") {
            continue;
        }
        let needs_data = |service: &&Service| {
            let spec = &service.spec;
            spec.task_template
                .mounts()
                .any(|mount| mount.kind == MountType::Volume && mount.source == name)
                && !matches!(spec.mode.kind(), ModeKind::Global | ModeKind::GlobalJob)
                && spec
                    .labels
                    .get(AFFINITY)
                    .is_none_or(|affinity| affinity != "none")
        };
        let users: Vec<&Service> = services.iter().filter(needs_data).collect();
        let nodes: BTreeSet<_> = users.iter().map(|user| only_node(project, &user.spec)).collect();
        let Some(first) = users.first().filter(|_| nodes.len() > 1 || nodes.contains(&None)) else {
            continue;
        };
        let entry = project.service(&first.key).get("volumes");
        if let Some(path) = project_path {
            project
                .untied
                .borrow_mut()
                .extend(users.iter().map(|user| user.spec.name.clone()));
            entry.refuse(format!("the volume {key} binds the project's folder ({path}): remove its driver_opts, or tie its users to a node ({TIE})"));
        } else if users.len() > 1 {
            project
                .untied
                .borrow_mut()
                .extend(users.iter().map(|user| user.spec.name.clone()));
            let keys: Vec<&str> = users.iter().map(|user| user.key.as_str()).collect();
            entry.refuse(format!(
                "{} share the volume {key}, of which each node has its own: tie them to one node ({TIE}), use network storage, \
                 or accept separate copies with {AFFINITY}=none in deploy.labels",
                keys.join(", ")
            ));
        } else if matches!(first.spec.mode.kind(), ModeKind::Replicated { replicas: 2.. }) {
            entry.note(format!(
                "replicas on different nodes do not share the volume {key}"
            ));
        }
    }
}
