//! `volumes` and `tmpfs`.

use super::{NOT_A_FILE, Project, contents, typed, unless_empty};
use crate::Content;
use crate::reader::Entry;
use serde_json::{Value as Json, json};
use shoal_api_types::labels::SELINUX_RELABEL;
use shoal_api_types::mount::Mount;
use shoal_api_types::sizes;
use shoal_api_types::swarm::{ContainerSpec, ServiceSpec};

pub(super) fn translate(
    project: &Project<'_>,
    service: &Entry<'_>,
    spec: &ServiceSpec,
    container: &mut ContainerSpec,
    shipped: &mut Vec<Content>,
) {
    for entry in service.get("volumes").items() {
        entry.skip_keys("consistency", "it is for Docker Desktop");
        // Only a bind needs it: nodes label volumes, configs and project files anyway.
        let relabel = entry.at("bind.selinux").one_of(&["z", "Z"]);
        let kind = entry.get("type").one_of(&["volume", "bind", "tmpfs", "image"]);
        let source = entry.get("source").text().unwrap_or_default();
        let read_only = entry.get("read_only").is_true();
        let target = entry
            .get("target")
            .parse("an absolute path", |path| path.starts_with('/').then_some(path));
        let mut mount = json!({"Type": kind, "Source": source, "Target": target, "ReadOnly": read_only});
        match kind {
            Some("bind") => {
                match target.zip(relabel) {
                    Some((target, _)) if target.contains(',') => {
                        entry.note("is not relabelled for SELinux: its target has a comma")
                    }
                    Some((target, mode)) => {
                        let list = container.labels.entry(SELINUX_RELABEL.into()).or_default();
                        *list = format!("{list},{target}:{mode}").trim_start_matches(',').into();
                    }
                    None => {}
                }
                // `project_files` sees to the project's other paths.
                let file = project
                    .sources
                    .is_in_project(source)
                    .then(|| project.sources.file(source));
                if let Some(Ok(file)) = file.as_ref().filter(|_| read_only)
                    && let Some(content) = contents::attach_file(project, &spec.name, &entry, file, container)
                {
                    entry.get("bind").accept();
                    shipped.push(content);
                    continue;
                }
                match file {
                    _ if entry.at("bind.create_host_path").flag() != Some(false) => {}
                    Some(Err(why)) if !why.ends_with(NOT_A_FILE) => entry.refuse(why),
                    Some(_) => {}
                    None => entry.note(format!(
                        "a node that lacks {source} creates it, despite create_host_path"
                    )),
                }
                mount["BindOptions"] = bind_options(&entry);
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

/// The node creates a missing source. `CreateMountpoint` would differ from the spec that `docker stack deploy` writes.
fn bind_options(mount: &Entry<'_>) -> Json {
    let bind = mount.get("bind");
    let recursive = bind
        .get("recursive")
        .one_of(&["enabled", "disabled", "writable", "readonly"]);
    let is = |word| (recursive == Some(word)).then_some(true);
    unless_empty(json!({
        "Propagation": bind.get("propagation").text(),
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
    let mut others = Vec::new();
    for option in options.split(',') {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        match (name, sizes::bytes(value), u32::from_str_radix(value, 8)) {
            ("" | "rw" | "noexec" | "nosuid" | "nodev", ..) => {}
            ("ro", ..) => mount["ReadOnly"] = true.into(),
            ("size", Some(size), _) => mount["TmpfsOptions"]["SizeBytes"] = size.into(),
            ("mode", _, Ok(mode)) => mount["TmpfsOptions"]["Mode"] = mode.into(),
            _ => others.push(Vec::from_iter(option.splitn(2, '='))),
        }
    }
    if !others.is_empty() {
        mount["TmpfsOptions"]["Options"] = json!(others);
    }
    typed(entry, mount)
}

/// Reads the top-level volumes, also those that no service mounts.
pub(super) fn read_declared(project: &Project<'_>) {
    for (key, volume) in project.root.get("volumes").entries() {
        project.object_name("volumes", key);
        driver(&volume);
        volume.get("labels").accept();
    }
}
