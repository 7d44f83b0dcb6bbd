//! Secrets and configs: those that the file declares, and files of the project that are bound read-only.

use super::{FILE_BYTES_MAX, File, Project, typed, unless_empty};
use crate::reader::Entry;
use crate::{Content, ContentKind};
use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;
use shoal_api_types::swarm::{ConfigReference, ContainerSpec, SecretFile, SecretReference, SecretSpec};
use shoal_node_core_cluster::validate;
use shoal_node_core_host::labels::{self, Place};
use std::collections::BTreeSet;

const SECTIONS: [(ContentKind, &str); 2] =
    [(ContentKind::Secret, "secrets"), (ContentKind::Config, "configs")];
const SECRET_BYTES_MAX: usize = 500 << 10;

pub(super) fn declared(project: &Project<'_>) -> Vec<Content> {
    let mut all = Vec::new();
    for (kind, section) in SECTIONS {
        let [mounted, built_with] =
            ["", "/build"].map(|parent| sources(project, &format!("{parent}/{section}")));
        for (key, entry) in project.root.get(section).entries() {
            // The client hands a build's secret to the builder. The cluster must not keep it.
            if built_with.contains(key) && !mounted.contains(key) {
                entry.accept();
                continue;
            }
            let external = entry.get("external").is_true();
            let spec = json!({
                "Name": project.object_name(section, key),
                "Labels": project.labels(&entry),
                "Driver": unless_empty(json!({"Name": entry.get("driver").text(), "Options": entry.get("driver_opts").pairs()})),
                "Templating": unless_empty(json!({"Name": entry.get("template_driver").one_of(&["golang"])})),
            });
            let mut spec: SecretSpec = typed(&entry, spec);
            if external || spec.driver.is_some() {
                entry.skip_keys("file environment content", "the content is stored elsewhere");
            } else if let Err(why) =
                read(project, &entry).and_then(|data| fill(&entry, kind, &mut spec, &data))
            {
                entry.refuse(why);
            }
            all.push(Content {
                path: entry.path,
                kind,
                external,
                spec,
                bind: None,
            });
        }
    }
    all
}

/// The sources in the list at the JSON pointer `list` of any service.
fn sources<'a>(project: &Project<'a>, list: &str) -> BTreeSet<&'a str> {
    let services = project.root.value["services"].as_object().into_iter().flatten();
    let lists = services.filter_map(|(_, service)| service.pointer(list)?.as_array());
    lists
        .flatten()
        .filter_map(|used| used["source"].as_str())
        .collect()
}

fn read(project: &Project<'_>, entry: &Entry<'_>) -> Result<Vec<u8>, String> {
    match ["file", "content", "environment"].map(|key| entry.get(key).text()) {
        [Some(path), ..] => project.sources.file(path).map(|file| file.data),
        [_, Some(content), _] => Ok(content.into()),
        [.., Some(name)] => project.sources.variable(name).map(String::into_bytes),
        _ => Err("has no content: set file, environment or external".into()),
    }
}

fn fill(entry: &Entry<'_>, kind: ContentKind, spec: &mut SecretSpec, data: &[u8]) -> Result<(), String> {
    let (place, max) = match kind {
        ContentKind::Secret => (Place::Secret, SECRET_BYTES_MAX),
        ContentKind::Config => (Place::Config, FILE_BYTES_MAX),
    };
    if data.len() > max {
        return Err(format!(
            "a {kind} has at most {} KiB: put the file into the image or a volume",
            max >> 10
        ));
    }
    spec.data = BASE64_STANDARD.encode(data);
    if data.is_empty() {
        spec.data = BASE64_STANDARD.encode(Content::EMPTY);
        spec.templating = typed(entry, json!({"Name": "golang"}));
    }
    validate::object_name(&spec.annotations.name).map_err(|why| why.0)?;
    labels::check(
        place,
        &spec.annotations.labels.clone().into_map(),
        &Default::default(),
    )
}

pub(super) fn attach_declared(project: &Project<'_>, service: &Entry<'_>, container: &mut ContainerSpec) {
    for (kind, section) in SECTIONS {
        for entry in service.get(section).items() {
            let source = entry.get("source").text().unwrap_or_default();
            // Compose spells out a secret's default target, and `docker stack` does not.
            let is_default = |target: &str| {
                kind == ContentKind::Secret && target.strip_prefix("/run/secrets/") == Some(source)
            };
            let [uid, gid] = ["uid", "gid"].map(|key| entry.get(key).count().unwrap_or(0).to_string());
            let file = SecretFile {
                name: entry
                    .get("target")
                    .text()
                    .filter(|target| !is_default(target))
                    .unwrap_or(source)
                    .into(),
                uid,
                gid,
                mode: entry.get("mode").mode().unwrap_or(0o444),
            };
            attach(container, kind, project.reference(section, source, &entry), file);
        }
    }
    container
        .secrets
        .sort_by(|a, b| a.secret_name.cmp(&b.secret_name));
    container
        .configs
        .sort_by(|a, b| a.config_name.cmp(&b.config_name));
}

/// Replaces the bind mount of a file, unless it is too large. A private one becomes a secret, because the API shows configs.
pub(super) fn attach_file(
    project: &Project<'_>,
    service: &str,
    mount: &Entry<'_>,
    file: &File,
    container: &mut ContainerSpec,
) -> Option<Content> {
    let target = mount.get("target").text().unwrap_or_default();
    let source = mount.get("source").text().unwrap_or_default();
    // A larger `.pem` is a bundle of certificates, which earlier releases sent as a config.
    let by_source = is_private(source, file.mode) && file.data.len() <= SECRET_BYTES_MAX;
    let (kind, bytes_max) = match by_source || is_private(target, file.mode) {
        true => (ContentKind::Secret, SECRET_BYTES_MAX),
        false => (ContentKind::Config, FILE_BYTES_MAX),
    };
    if file.data.len() > bytes_max {
        return None;
    }
    let name = file_object_name(service, target);
    let mut spec = typed(
        mount,
        json!({"Name": name, "Labels": {crate::STACK_LABEL: project.name}}),
    );
    if let Err(why) = fill(mount, kind, &mut spec, &file.data) {
        mount.refuse(why);
    }
    let file = SecretFile {
        name: target.into(),
        uid: file.owner.0.to_string(),
        gid: file.owner.1.to_string(),
        mode: file.mode & 0o777,
    };
    attach(container, kind, name, file);
    Some(Content {
        path: mount.path.clone(),
        kind,
        external: false,
        spec,
        bind: Some(typed(
            mount,
            json!({"Type": "bind", "Source": source, "Target": target, "ReadOnly": true}),
        )),
    })
}

pub(crate) fn is_private(path: &str, mode: u32) -> bool {
    mode & 0o004 == 0 || [".env", ".key", ".pem"].iter().any(|end| path.ends_with(end))
}

/// The name of the secret or config that stands for a file. It must not depend on where the project is checked out.
pub(crate) fn file_object_name(service: &str, target: &str) -> String {
    let base = target
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
    let readable = format!("{service}_{base}");
    format!(
        "{readable:.55}-{}",
        crate::names::hash(&format!("{service}{target}"))
    )
}

/// The name stands in for the id until the object exists.
fn attach(container: &mut ContainerSpec, kind: ContentKind, name: String, file: SecretFile) {
    let file = Some(file);
    match kind {
        ContentKind::Secret => container.secrets.push(SecretReference {
            file,
            secret_id: name.clone(),
            secret_name: name,
        }),
        ContentKind::Config => container.configs.push(ConfigReference {
            file,
            runtime: None,
            config_id: name.clone(),
            config_name: name,
        }),
    }
}
