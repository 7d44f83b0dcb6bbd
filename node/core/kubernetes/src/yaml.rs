//! YAML documents as JSON values.

use crate::Result;
use serde_json::Value;

/// Parses every document of a file. Empty documents are skipped.
pub fn parse(text: &str) -> Result<Vec<Value>> {
    // Only the first line: the others quote the file, which may hold keys.
    let mut documents: Vec<Value> = serde_saphyr::from_str_multiple(text)
        .map_err(|error| error.to_string().lines().next().unwrap_or_default().to_owned())?;
    documents.retain(|document| !document.is_null());
    Ok(documents)
}

/// Renders one document in the block style that kubectl writes.
pub fn render(value: &Value) -> String {
    block(value).unwrap_or_else(|| vec![scalar(value)]).join("\n") + "\n"
}

/// Returns the lines of a map or list that is not empty.
fn block(value: &Value) -> Option<Vec<String>> {
    let mut lines = Vec::new();
    for (key, field) in value.as_object().into_iter().flatten() {
        let key = scalar(&key.as_str().into());
        let Some(nested) = block(field) else {
            lines.push(format!("{key}: {}", scalar(field)));
            continue;
        };
        let indent = if field.is_array() { "" } else { "  " };
        lines.push(format!("{key}:"));
        lines.extend(nested.iter().map(|line| format!("{indent}{line}")));
    }
    for item in value.as_array().into_iter().flatten() {
        let nested = block(item).unwrap_or_else(|| vec![scalar(item)]);
        let prefixes = std::iter::once("- ").chain(std::iter::repeat("  "));
        lines.extend(
            prefixes
                .zip(nested)
                .map(|(prefix, line)| format!("{prefix}{line}")),
        );
    }
    (!lines.is_empty()).then_some(lines)
}

fn scalar(value: &Value) -> String {
    const KEYWORDS: [&str; 12] = [
        "y", "n", "yes", "no", "on", "off", "true", "false", "null", "nan", "inf", "infinity",
    ];
    let is_plain = |text: &&str| {
        text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/')
            && !text.ends_with(':')
            && text
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "+-./:=@_".contains(c))
            && !KEYWORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
    };
    value
        .as_str()
        .filter(is_plain)
        .map_or_else(|| value.to_string(), str::to_owned)
}
