//! `build`, as the options of a build.

use super::{Project, container, typed};
use crate::reader::Entry;
use crate::{Build, BuildSecret};
use shoal_api_types::go::parse_bool;
use std::collections::BTreeMap;

pub(super) fn translate(project: &Project<'_>, service: &Entry<'_>) -> Option<Build> {
    let build = Some(service.get("build")).filter(Entry::is_set)?;
    let text = |key| build.get(key).text().map(str::to_owned);
    let texts = |key| match build.get(key) {
        one if one.value.is_string() => Vec::from_iter(text(key)),
        list => list.texts().into_iter().map(str::to_owned).collect(),
    };
    build.get("isolation").one_of(&["default"]);
    let mut platforms = texts("platforms");
    if platforms.is_empty() {
        platforms.extend(service.get("platform").text().map(str::to_owned));
    }
    let mut entitlements = texts("entitlements");
    entitlements.extend(
        build
            .get("privileged")
            .is_true()
            .then(|| "security.insecure".into()),
    );
    let attestation = |key| Some((key, text(key).filter(|value| parse_bool(value) != Some(false))?));
    let args = build.get("args").entries().into_iter();
    let contexts = build.get("additional_contexts").pairs().into_iter();
    let secrets = build.get("secrets").items();
    Some(Build {
        context: text("context").unwrap_or_else(|| ".".into()),
        // Without a name, `dockerfile` is found too.
        dockerfile: text("dockerfile").filter(|name| name != "Dockerfile"),
        inline: text("dockerfile_inline"),
        tags: texts("tags"),
        args: args
            .filter_map(|(name, value)| Some(format!("{name}={}", value.text()?)))
            .collect(),
        target: text("target"),
        network: text("network"),
        platforms,
        no_cache: build.get("no_cache").is_true(),
        pull: build.get("pull").is_true(),
        shm_size: build.get("shm_size").bytes(),
        labels: build.get("labels").pairs().into_iter().map(owned).collect(),
        cache_from: texts("cache_from"),
        ulimits: typed(&build.get("ulimits"), container::ulimits(&build)),
        hosts: container::extra_hosts(&build).into_iter().map(owned).collect(),
        secrets: secrets.iter().map(|used| secret(project, used)).collect(),
        ssh: ssh(&build.get("ssh")),
        contexts: contexts
            .map(|(name, source)| owned((name, context(source))))
            .collect(),
        cache_to: texts("cache_to"),
        no_cache_filter: texts("no_cache_filter"),
        entitlements,
        attestations: ["provenance", "sbom"]
            .into_iter()
            .filter_map(attestation)
            .collect(),
    })
}

fn owned((key, value): (&str, &str)) -> (String, String) {
    (key.into(), value.into())
}

/// Compose 2.26 takes `service:KEY` for a relative path, and puts the project's directory before it.
fn context(source: &str) -> &str {
    match source.rsplit_once(['/', '\\']) {
        Some((_, last)) if last.starts_with("service:") && !source.contains("://") => last,
        _ => source,
    }
}

fn secret(project: &Project<'_>, used: &Entry<'_>) -> (String, BuildSecret) {
    used.skip_keys(
        "uid gid mode",
        "set it in the Dockerfile's `RUN --mount=type=secret`",
    );
    let key = used.get("source").text().unwrap_or_default();
    project.reference("secrets", key, used);
    let declared = project.root.get("secrets").get(key);
    let secret = match ["file", "content", "environment"].map(|key| declared.get(key).text()) {
        [Some(path), ..] => BuildSecret::File(path.into()),
        [_, Some(content), _] => BuildSecret::Content(content.into()),
        [.., Some(name)] => BuildSecret::Variable(name.into()),
        _ => BuildSecret::External,
    };
    (used.get("target").text().unwrap_or(key).into(), secret)
}

/// Compose prints a key as `ID: PATH`, although it reads `ID=PATH`.
fn ssh(keys: &Entry<'_>) -> BTreeMap<String, Option<String>> {
    let split = |key| str::split_once(key, ['=', ':']).unwrap_or((key, ""));
    let keys = match keys.value.is_object() {
        true => keys.pairs(),
        false => keys.texts().into_iter().map(split).collect(),
    };
    let path = |path: &str| Some(path.trim().to_owned()).filter(|path| !path.is_empty());
    keys.into_iter()
        .map(|(id, given)| (id.into(), path(given)))
        .collect()
}
