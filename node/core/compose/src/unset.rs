//! Refuses a deploy in which a variable that is not set would blank a deployed value, such as a password.
//! It needs no record of [`inputs`](crate::inputs), so it also covers stacks that have none, and the variables in env files.
//!
//! Compose only names such variables. To find their places, the caller resolves the project again with a [`marker`] as each value.

use crate::diff::fields;
use crate::{Cluster, Content, ContentKind, Document, Finding, Stack};
use serde_json::Value as Json;
use std::collections::BTreeSet;

const MARKER: &str = "shoalunset";

/// The variables in Compose's warnings.
pub fn variables(warnings: &[String]) -> BTreeSet<String> {
    let name = |line: &String| {
        let (before, _) = line.split_once(" variable is not set")?;
        Some(before.rsplit(' ').next()?.trim_matches(['"', '\\']).to_owned())
    };
    warnings.iter().filter_map(name).collect()
}

/// It is valid in names too.
pub fn marker(index: usize) -> String {
    format!("{MARKER}{index}x")
}

/// `marked` are translations with the markers of the `variables`, in their order.
pub fn check(
    document: &Document,
    stack: &Stack,
    marked: &[Stack],
    variables: &[String],
    cluster: &Cluster,
) -> Vec<Finding> {
    let mut refusals = Vec::new();
    let mut refuse = |key: String, what: &str, names: Vec<&str>| {
        let message = format!(
            "the deployed {what} would lose the value of {}, which is not set: export it or add it to .env, or pass --allow-unset",
            names.join(", ")
        );
        refusals.push(Finding::new(key, message));
    };
    for service in stack.selected() {
        let Some(old) = cluster.service(&service.spec.name) else {
            continue;
        };
        let key = format!("services.{}", service.key);
        // `environment: [NAME]` passes a variable on, and Compose does not warn if there is none.
        let passed = document.root["services"][&service.key]["environment"].as_object();
        for (name, _) in passed.into_iter().flatten().filter(|(_, value)| value.is_null()) {
            let deployed = old
                .spec
                .task_template
                .container_spec
                .iter()
                .flat_map(|own| &own.env);
            let mut deployed = deployed.filter_map(|item| item.split_once('='));
            if deployed.any(|(had, value)| had == name && !value.is_empty()) {
                refuse(key.clone(), "environment", vec![name]);
            }
        }
        let twins = marked.iter().flat_map(|marked| &marked.services);
        for twin in twins.filter(|twin| twin.key == service.key) {
            let (old, new) = (fields(&old.spec, cluster), fields(&service.spec, cluster));
            let text = |value: Option<&Json>| value.map(Json::to_string).unwrap_or_default();
            for (field, pattern) in fields(&twin.spec, cluster) {
                let (pattern, had) = (pattern.to_string(), text(old.get(&field)));
                let names = named_in(&pattern, variables);
                if !names.is_empty() && text(new.get(&field)).len() < had.len() && fits(&pattern, &had) {
                    refuse(
                        key.clone(),
                        field.trim_start_matches("TaskTemplate.ContainerSpec."),
                        names,
                    );
                }
            }
        }
    }
    for content in stack.contents.iter().filter(|content| !content.external) {
        let stored = cluster.content(content.kind, content.name());
        let Some(stored) = stored.filter(|stored| stored.spec.data != content.spec.data) else {
            continue;
        };
        let twins = marked.iter().flat_map(|marked| &marked.contents);
        for twin in twins.filter(|twin| twin.path == content.path) {
            let [pattern, had, new] = [&twin.spec, &stored.spec, &content.spec].map(content_text);
            let names = named_in(&pattern, variables);
            if !names.is_empty() && new.len() < had.len() && fits(&pattern, &had) {
                refuse(content.path.clone(), "content", names);
            }
        }
    }
    refusals.extend(emptied_secrets(document, stack, cluster));
    refusals
}

fn named_in<'a>(text: &str, variables: &'a [String]) -> Vec<&'a str> {
    let found = variables
        .iter()
        .enumerate()
        .filter(|(index, _)| text.contains(&marker(*index)));
    found.map(|(_, name)| name.as_str()).collect()
}

/// CI systems pass a secret that was never stored as an empty variable.
fn emptied_secrets(document: &Document, stack: &Stack, cluster: &Cluster) -> Vec<Finding> {
    let is_deployed = |content: &Content| {
        let containers = stack
            .selected()
            .flat_map(|service| &service.spec.task_template.container_spec);
        let mut used = containers.flat_map(|container| &container.secrets);
        stack.target.only.is_empty() || used.any(|secret| secret.secret_name == content.name())
    };
    let refusal = |content: &Content| {
        let key = content.path.strip_prefix("secrets.")?;
        let variable = document.root["secrets"][key]["environment"].as_str()?;
        // The API shows no secret's content, but an empty one is a template.
        let had_value = cluster
            .content(ContentKind::Secret, content.name())?
            .spec
            .templating
            .is_none();
        let message = format!(
            "the deployed secret would be blanked, because {variable} is empty: give it a value, or pass --allow-unset"
        );
        (had_value && content_text(&content.spec) == Content::EMPTY && is_deployed(content))
            .then(|| Finding::new(content.path.clone(), message))
    };
    stack.contents.iter().filter_map(refusal).collect()
}

fn content_text(spec: &shoal_api_types::swarm::SecretSpec) -> String {
    use base64::Engine;
    let json = serde_json::json!(spec);
    let data = base64::engine::general_purpose::STANDARD.decode(json["Data"].as_str().unwrap_or_default());
    String::from_utf8_lossy(&data.unwrap_or_default()).into_owned()
}

/// Whether some values in the places of the markers give `text`.
fn fits(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split(MARKER);
    let Some(mut rest) = text.strip_prefix(parts.next().unwrap_or_default()) else {
        return false;
    };
    let mut parts = parts.map(|part| part.split_once('x').map_or(part, |(_, after)| after));
    let mut next = parts.next();
    while let Some(part) = next {
        next = parts.next();
        match (next, rest.split_once(part)) {
            (None, _) => return rest.ends_with(part),
            (_, Some((_, after))) => rest = after,
            (_, None) => return false,
        }
    }
    rest.is_empty()
}
