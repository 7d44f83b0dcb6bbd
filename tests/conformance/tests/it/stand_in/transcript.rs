//! Turns the effects of a run into lines, without what differs between any two runs.

use super::case::Case;
use regex::Regex;
use serde_json::Value as Json;
use std::path::Path;
use std::sync::LazyLock;

/// Lists that Docker's CLI sorts, or fills from a map.
const UNORDERED: [&str; 6] = ["Env", "Binds", "CapAdd", "CapDrop", "Ulimits", "RepoTags"];

static AGE: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"(?i)(less than a|about an?|\d+) (second|minute|hour)s?").unwrap());
static SPACES: LazyLock<Regex> = LazyLock::new(|| Regex::new("  +").unwrap());
static NUMBER: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\d[\d.]*([kKMG]?i?B)?").unwrap());
/// Tokens, IDs and generated names.
static RANDOM: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"SWM(TKN|KEY)-\S+|(?-u:\b)([0-9a-f]{64}|[0-9a-z]{25}|[0-9a-f]{12})(?-u:\b)|Name = "/?[a-z]+_[a-z]+\d*""#).unwrap()
});

pub fn output(case: &Case, bytes: &[u8]) -> Vec<String> {
    let mut text = String::from_utf8_lossy(bytes).into_owned();
    let values: Result<Vec<Json>, _> = serde_json::Deserializer::from_slice(bytes).into_iter().collect();
    if let Some(values) = values.ok().filter(|_| text.starts_with(['[', '{'])) {
        let mut lines = Vec::new();
        flatten("", &values.into(), true, &mut lines);
        lines.sort();
        text = lines.join("\n");
    }
    if case.masks_digits || AGE.is_match(&text) {
        text = SPACES
            .replace_all(&AGE.replace_all(&text, "AGE"), "  ")
            .into_owned();
    }
    if case.masks_digits {
        text = NUMBER.replace_all(&text, "N").into_owned();
    }
    if case.writes {
        text = mask_random(&text);
    }
    text.split('\n').map(|line| format!("out {line}")).collect()
}

pub fn mask_random(text: &str) -> String {
    RANDOM.replace_all(text, "RANDOM").into_owned()
}

/// Appends a line `PATH = VALUE` for each leaf. Unless `is_exact`, zero values and the order of some lists do not count.
pub fn flatten(path: &str, value: &Json, is_exact: bool, lines: &mut Vec<String>) {
    let field = path.rsplit(['.', ' ']).next().unwrap_or_default();
    match value {
        Json::Object(fields) if !fields.is_empty() => {
            let keys_count = [
                "Labels",
                "ExposedPorts",
                "PortBindings",
                "Volumes",
                "Tmpfs",
                "Networks",
                "auths",
            ]
            .contains(&field);
            for (key, value) in fields {
                lines.extend((keys_count && !is_exact).then(|| format!("{path} has {key:?}")));
                flatten(&format!("{path}.{key}"), value, is_exact, lines);
            }
        }
        Json::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                let index = if is_exact || !UNORDERED.contains(&field) {
                    index
                } else {
                    0
                };
                flatten(
                    &format!("{path}.{index}"),
                    item,
                    is_exact || item.is_string(),
                    lines,
                );
            }
        }
        _ if !is_exact
            && ["null", "false", "0", "0.0", "\"\"", "[]", "{}"].contains(&&*value.to_string()) => {}
        _ => lines.push(format!("{path} = {value}")),
    }
}

/// Appends the files below `path`, with the content of the small ones.
pub fn files(name: &str, path: &Path, lines: &mut Vec<String>) {
    if let Ok(target) = path.read_link() {
        lines.push(format!("{name} -> {}", target.display()));
    } else if let Ok(entries) = path.read_dir() {
        for entry in entries.flatten() {
            files(
                &format!("{name}/{}", entry.file_name().display()),
                &entry.path(),
                lines,
            );
        }
    } else {
        let text = std::fs::read_to_string(path)
            .ok()
            .filter(|text| text.len() < 1000);
        match text.as_deref().map(serde_json::from_str::<Json>) {
            Some(Ok(value)) => flatten(name, &value, false, lines),
            _ => lines.push(format!("{name} = {text:?}")),
        }
    }
}
