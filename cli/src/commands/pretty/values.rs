//! Single values of a summary as text.

use crate::format::binary_size;
use crate::json::JsonExt;
use serde_json::Value as Json;

pub fn plain(value: &Json) -> String {
    match value {
        Json::String(string) => string.clone(),
        Json::Object(map) => {
            let pairs: Vec<String> = map.iter().map(|(k, v)| format!("{k}={}", v.text())).collect();
            pairs.join("\n")
        }
        other => other.to_string(),
    }
}

pub fn cpus(nano_cpus: &Json) -> String {
    (nano_cpus.number() / 1e9).to_string()
}

pub fn size(bytes: &Json) -> String {
    binary_size(bytes.number())
}
