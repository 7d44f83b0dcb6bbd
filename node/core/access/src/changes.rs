//! The names of the fields in which two specs differ.

use serde_json::Value;
use std::collections::BTreeSet;

/// Maps whose keys are the user's own text. They count as one field.
const MAPS: [&str; 6] = [
    "Labels",
    "Options",
    "DriverOpts",
    "Sysctls",
    "Annotations",
    "AuxiliaryAddresses",
];

/// Returns dotted paths such as `TaskTemplate.ContainerSpec.Image`, sorted. A list or a map counts as one field, so no value
/// or key appears in the result. Absent, null, zero and empty are the same, as they are to Go's clients.
pub fn changed_fields(old: &Value, new: &Value) -> Vec<String> {
    let mut changed = Vec::new();
    compare("", old, new, &mut changed);
    changed
}

fn compare(path: &str, old: &Value, new: &Value, changed: &mut Vec<String>) {
    if old == new {
        return;
    }
    let field = path.rsplit('.').next().unwrap_or_default();
    if MAPS.contains(&field) || !(old.is_object() || new.is_object()) {
        if !(is_zero(old) && is_zero(new)) {
            changed.push(path.to_owned());
        }
        return;
    }
    let objects = [old, new].into_iter().filter_map(Value::as_object);
    for key in objects.flat_map(|object| object.keys()).collect::<BTreeSet<_>>() {
        let path = match path {
            "" => key.clone(),
            parent => format!("{parent}.{key}"),
        };
        compare(&path, &old[key], &new[key], changed);
    }
}

pub(crate) fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(set) => !set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_field_names_are_reported() {
        let old =
            json!({"Labels": {"a": "1"}, "Task": {"Env": ["A=1"], "Force": 0, "Limits": {}}, "Name": "web"});
        let new =
            json!({"Labels": {"b": "1"}, "Task": {"Env": ["A=2"], "Limits": {"Pids": 9}}, "Name": "web"});
        assert_eq!(
            changed_fields(&old, &new),
            ["Labels", "Task.Env", "Task.Limits.Pids"]
        );
        assert!(changed_fields(&old, &old).is_empty());
    }
}
