//! What services take from outside their Compose files: variables and optional env files. A fresh checkout often lacks them.
//!
//! A revision records which inputs had a value, never the value. That tells a lost value from an edited default.

use crate::document::route_secrets;
use crate::names::{hash, listed};
use crate::{Cluster, Document, Finding, Findings, Service, Stack};
use serde_json::Value as Json;
use shoal_api_types::swarm::STACK_INPUTS_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// The keys of a service that choose a release or its size. Pipelines often set their variables, and people do not.
const MINOR_KEYS: [&str; 8] = [
    "image",
    "pull_policy",
    "scale",
    "deploy.replicas",
    "build.tags",
    "build.labels",
    "build.cache_from",
    "build.cache_to",
];
/// Prefixes of the labels that configure Shoal or a reverse proxy. Other labels are minor.
const SETTING_LABELS: [&str; 3] = ["shoal.", "traefik.", "caddy"];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    Variable(String),
    /// Its path as it is written, which may have variables.
    File(String),
}

impl Source {
    fn name(&self) -> &str {
        match self {
            Source::Variable(name) | Source::File(name) => name,
        }
    }
}

/// A place where the files use an input.
struct Use {
    /// Such as `services` and `web`.
    section: &'static str,
    key: String,
    source: Source,
    default: String,
    is_minor: bool,
}

pub struct Inputs {
    uses: Vec<Use>,
    values: BTreeMap<Source, String>,
}

impl Inputs {
    /// `files` are not interpolated. `look_up` gives the value of each source, which is empty for a missing one.
    pub fn read(files: &[String], look_up: impl FnOnce(&[Source]) -> Option<Vec<String>>) -> Option<Inputs> {
        let mut uses = Vec::new();
        for file in files {
            // The parser would turn an escaped `$` into a plain one.
            let root = Document::parse(&file.replace("$$", "/")).ok()?.root;
            for section in ["services", "secrets", "configs", "volumes", "networks"] {
                for (key, entry) in root[section].as_object().into_iter().flatten() {
                    visit(section, entry, &mut |path, source, default| {
                        uses.push(Use {
                            section,
                            key: key.clone(),
                            source,
                            default: default.into(),
                            is_minor: is_minor(path),
                        });
                    });
                }
            }
        }
        let sources: BTreeSet<Source> = uses.iter().map(|it| it.source.clone()).collect();
        let sources = Vec::from_iter(sources);
        let values = match sources.is_empty() {
            true => Vec::new(),
            false => look_up(&sources)?,
        };
        let values = sources.into_iter().zip(values).collect();
        Some(Inputs { uses, values })
    }

    /// Whether the files use the variable, and only for minor keys.
    pub fn is_minor(&self, variable: &str) -> bool {
        let own = || self.uses.iter().filter(|it| it.source.name() == variable);
        own().next().is_some() && own().all(|it| it.is_minor)
    }

    /// The record after this deploy. The services that it leaves alone keep their part of `earlier`.
    pub fn record(
        &self,
        document: &Document,
        stack: &Stack,
        cluster: &Cluster,
        earlier: &[String],
    ) -> Vec<String> {
        let deployed = cluster.services_of(&stack.name);
        let mut others: BTreeSet<String> = deployed.map(|old| hash(&old.spec.name)).collect();
        let mut record = BTreeSet::new();
        for service in stack.selected() {
            others.remove(&hash(&service.spec.name));
            // A value that repeats the default would not be missed.
            let supplied = self
                .uses_of(document, service)
                .filter(|it| !["", it.default.as_str()].contains(&self.value(it)));
            record.extend(supplied.map(|it| digest(service, &it.source)));
        }
        let is_kept = |entry: &&String| others.iter().any(|other| entry.starts_with(other));
        record.extend(earlier.iter().filter(is_kept).cloned());
        record.into_iter().take(STACK_INPUTS_MAX).collect()
    }

    /// Refuses to deploy a service without an input that it still uses, and that `record` has.
    pub fn check(&self, document: &Document, stack: &Stack, record: &[String]) -> Findings {
        let mut findings = Findings::default();
        for service in stack.selected() {
            let key = format!("services.{}", service.key);
            let lost = self
                .uses_of(document, service)
                .filter(|it| self.value(it).is_empty() && record.contains(&digest(service, &it.source)));
            let (mut variables, mut minor) = (BTreeSet::new(), BTreeSet::new());
            for lost in lost {
                match &lost.source {
                    Source::Variable(name) if lost.is_minor => minor.insert(name.as_str()),
                    Source::Variable(name) => variables.insert(name.as_str()),
                    Source::File(path) => {
                        let message = format!(
                            "was deployed with the env_file {path}, which is now missing or empty: restore it, or pass --allow-unset"
                        );
                        findings.refusals.insert(Finding::new(&key, message))
                    }
                };
            }
            let message = |names: BTreeSet<&str>| {
                format!(
                    "was deployed with a value for {}, and now has none",
                    listed(names)
                )
            };
            if !variables.is_empty() {
                let message = message(variables) + ": export it or add it to .env, or pass --allow-unset";
                findings.refusals.insert(Finding::new(&key, message));
            } else if !minor.is_empty() {
                let message = message(minor) + ": the file's default applies";
                findings.notes.insert(Finding::new(&key, message));
            }
        }
        findings
    }

    fn value(&self, place: &Use) -> &str {
        self.values.get(&place.source).map_or("", String::as_str)
    }

    /// Also those of the service's secrets, configs, volumes and networks.
    fn uses_of<'a>(&'a self, document: &'a Document, service: &'a Service) -> impl Iterator<Item = &'a Use> {
        let own = &document.root["services"][&service.key];
        self.uses.iter().filter(move |it| {
            let mut mounts = own[it.section].as_array().into_iter().flatten();
            match it.section {
                "services" => it.key == service.key,
                "networks" => own["networks"].get(&it.key).is_some(),
                "secrets" if route_secrets(own).any(|key| key == it.key) => true,
                _ => mounts.any(|mount| mount["source"] == it.key.as_str()),
            }
        })
    }
}

/// It begins with the hash of the service's name.
fn digest(service: &Service, source: &Source) -> String {
    hash(&service.spec.name) + &hash(source.name())
}

fn is_minor(path: &str) -> bool {
    match path.trim_start_matches("deploy.").strip_prefix("labels.") {
        Some(label) => !label.contains('$') && !SETTING_LABELS.iter().any(|own| label.starts_with(own)),
        None => MINOR_KEYS.iter().any(|key| {
            path.strip_prefix(key)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        }),
    }
}

/// Calls `found` with the dotted path, the source and the default of each input of a section's entry.
fn visit(section: &str, entry: &Json, found: &mut dyn FnMut(&str, Source, &str)) {
    for (key, value) in entry.as_object().into_iter().flatten() {
        if key == "x-shoal" || !key.starts_with("x-") {
            walk(key, value, found);
        }
    }
    // `unset` guards the variable of a secret.
    if let ("configs", Some(name)) = (section, entry["environment"].as_str()) {
        pass_on(name, found);
    }
    for file in entry["env_file"].as_array().into_iter().flatten() {
        if let (Some(path), Some("false")) = (file["path"].as_str(), file["required"].as_str()) {
            found(
                "env_file",
                Source::File(path.replace('\\', "/").trim_start_matches("./").into()),
                "",
            );
        }
    }
}

fn walk(path: &str, value: &Json, found: &mut dyn FnMut(&str, Source, &str)) {
    let passes_on = matches!(path, "environment" | "build.args");
    match value {
        Json::String(text) => {
            for (name, default) in text
                .match_indices('$')
                .filter_map(|(at, _)| variable(&text[at + 1..]))
            {
                found(path, Source::Variable(name.into()), default);
            }
        }
        Json::Object(entries) => {
            for (key, value) in entries {
                match passes_on && value.is_null() {
                    true => pass_on(key, found),
                    false => walk(&format!("{path}.{key}"), value, found),
                }
            }
        }
        Json::Array(items) => {
            for item in items {
                // As in the `NAME=VALUE` of a label.
                let key = item.as_str().and_then(|text| text.split('=').next());
                walk(&format!("{path}.{}", key.unwrap_or_default()), item, found);
                if let Some(name) = item.as_str().filter(|_| passes_on) {
                    pass_on(name, found);
                }
            }
        }
        _ => {}
    }
}

/// For a name that stands for its variable without a `$`.
fn pass_on(name: &str, found: &mut dyn FnMut(&str, Source, &str)) {
    if variable(name) == Some((name, "")) {
        found("environment", Source::Variable(name.into()), "");
    }
}

/// The name and the default in what follows a `$`.
fn variable(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix('{').unwrap_or(text);
    let end = inner.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    let (name, rest) = inner.split_at(end.unwrap_or(inner.len()));
    let default = rest.trim_start_matches(':').strip_prefix('-');
    let default = default
        .filter(|_| text.starts_with('{'))
        .and_then(|rest| rest.split('}').next());
    name.starts_with(|c: char| !c.is_ascii_digit())
        .then_some((name, default.unwrap_or_default()))
}
