//! `build`, as parameters of `POST /build`.

use super::container;
use crate::Build;
use crate::reader::Entry;
use serde_json::json;

/// Keys that `POST /build` lacks, or for which the builder calls the client back.
const FOR_COMPOSE: &str = "additional_contexts cache_to entitlements no_cache_filter platforms privileged provenance sbom secrets ssh";

pub(super) fn translate(service: &Entry<'_>) -> Option<Build> {
    let build = Some(service.get("build")).filter(Entry::is_set)?;
    let text = |key| build.get(key).text().map(str::to_owned);
    let switch = |key| build.get(key).is_true().then(|| "1".to_owned());
    build.get("isolation").one_of(&["default"]);
    let cache_from = build.get("cache_from").texts();
    let mut needs_compose = cache_from.iter().any(|source| source.contains('='));
    for entry in build.set_keys(FOR_COMPOSE).filter(|entry| entry.value != "false") {
        entry.accept();
        entry.note("the image is built by `docker compose build`, on the same node");
        needs_compose = true;
    }
    let query = [
        ("target", text("target")),
        ("networkmode", text("network")),
        ("platform", service.get("platform").text().map(str::to_owned)),
        ("nocache", switch("no_cache")),
        ("pull", switch("pull")),
        (
            "shmsize",
            build.get("shm_size").bytes().map(|size| size.to_string()),
        ),
        ("labels", Some(json!(build.get("labels").pairs()).to_string())),
        ("cachefrom", Some(json!(cache_from).to_string())),
        ("ulimits", Some(container::ulimits(&build).to_string())),
    ];
    let hosts = container::extra_hosts(&build)
        .into_iter()
        .map(|(name, address)| ("extrahosts", Some(format!("{name}:{address}"))));
    let args = build.get("args").entries().into_iter();
    Some(Build {
        context: text("context").unwrap_or_else(|| ".".into()),
        // Without a name, `dockerfile` is found too.
        dockerfile: text("dockerfile").filter(|name| name != "Dockerfile"),
        inline: text("dockerfile_inline"),
        tags: build.get("tags").texts().into_iter().map(str::to_owned).collect(),
        args: args
            .filter_map(|(name, value)| Some(format!("{name}={}", value.text()?)))
            .collect(),
        query: query
            .into_iter()
            .chain(hosts)
            .filter_map(|(key, value)| Some((key.into(), value?)))
            .collect(),
        needs_compose,
    })
}
