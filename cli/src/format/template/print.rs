//! Go's `fmt` for typed values. The formatting of single strings and numbers is gotmpl's.

use super::methods::string_method;
use super::parsed::Dialect;
use super::types::{Field, Type};
use super::value::Value;
use crate::json::JsonExt;
use anyhow::Result;
use serde_json::Value as Json;

/// Shoal's additions to Docker's structs, which would shift the fields of a printed struct.
const ADDED_FIELDS: &[(&str, &str)] = &[
    ("ContainerStatus", "Warnings"),
    ("NodeStatus", "Absence"),
    ("NodeStatus", "Conditions"),
    ("TaskStatus", "StopReason"),
    ("UpdateStatus", "Held"),
];

/// Prints the result of an action.
pub fn action(value: &Value, dialect: Dialect) -> Result<String> {
    match value.kind {
        Type::Any | Type::Missing if value.json.is_null() => Ok("<no value>".into()),
        kind => format("%v", &value.with_type(kind), dialect),
    }
}

/// `fmt.Sprint`: a space separates two operands if neither is a string.
pub fn print(values: &[Value], dialect: Dialect) -> Result<String> {
    let mut text = String::new();
    for (index, value) in values.iter().enumerate() {
        if index > 0 && !value.json.is_string() && !values[index - 1].json.is_string() {
            text.push(' ');
        }
        text += &format("%v", value, dialect)?;
    }
    Ok(text)
}

pub fn join(values: &[Value], separator: &str, dialect: Dialect) -> Result<String> {
    let texts = values.iter().map(|value| format("%v", value, dialect));
    Ok(texts.collect::<Result<Vec<_>>>()?.join(separator))
}

pub fn printf(layout: &str, values: &[Value], dialect: Dialect) -> Result<String> {
    let (mut text, mut rest, mut values) = (String::new(), layout, values);
    while let (Some(start), [value, others @ ..]) = (rest.find('%'), values) {
        let after_flags = rest[start + 1..].trim_start_matches(|c| "+-# .0123456789".contains(c));
        let Some(after) = after_flags.strip_prefix(|c: char| c.is_ascii_alphabetic() || c == '%') else {
            break;
        };
        text += &rest[..start];
        match &rest[start..rest.len() - after.len()] {
            verb if verb.ends_with('%') => text.push('%'),
            verb => {
                text += &format(verb, value, dialect)?;
                values = others;
            }
        }
        rest = after;
    }
    // Missing and extra operands, `%*d` and `%[1]s`.
    Ok(text + &untyped(rest, values.iter().map(|value| &*value.json))?)
}

/// Applies one verb, such as `%-10s`, to a value or to each of its elements.
fn format(verb: &str, value: &Value, dialect: Dialect) -> Result<String> {
    let scalar = |verb: &str, json: Json| untyped(verb, [&json].into_iter());
    let is_go = dialect == Dialect::Docker || value.type_name() == "RowPlatform";
    if is_go
        && verb.ends_with(['v', 's', 'q'])
        && let Some(text) = string_method(value)
    {
        return scalar(verb, text.into());
    }
    match value.kind {
        Type::Bytes if verb.ends_with(['s', 'q', 'x', 'X']) => {
            return scalar(verb, String::from_utf8_lossy(&value.bytes()).into());
        }
        Type::Float if is_go || !verb.ends_with(['v', 'd']) => {
            return scalar(&verb.replace('v', "g"), value.json.number().into());
        }
        Type::Any if is_go && value.json.is_number() && verb.ends_with(['s', 'q']) => {
            return scalar(verb, value.json.to_string().into());
        }
        Type::Struct(owner, fields) if is_go => {
            let fields = fields
                .iter()
                .filter(|field| !ADDED_FIELDS.contains(&(owner, field.0)));
            let field = |field: &Field| {
                let name = if verb.contains(['+', '#']) {
                    format!("{}:", field.0)
                } else {
                    String::new()
                };
                Ok(name + &format(verb, &value.read(field), dialect)?)
            };
            let open = if value.is_behind_pointer { "&{" } else { "{" };
            return enclose(open, fields.map(field), "}");
        }
        Type::Struct(..) | Type::Row | Type::Header => {
            return format(verb, &Value::new(Type::Any, value.encode()), dialect);
        }
        _ => {}
    }
    if let Some(items) = value.items() {
        return enclose("[", items.iter().map(|item| format(verb, item, dialect)), "]");
    }
    if let Some(entries) = value.entries() {
        let entry = |(key, value): &(Value, Value)| {
            Ok(format(verb, key, dialect)? + ":" + &format(verb, value, dialect)?)
        };
        return enclose("map[", entries.iter().map(entry), "]");
    }
    match (verb, &*value.json) {
        ("%v" | "%+v" | "%s", Json::String(text)) => Ok(text.clone()),
        ("%+v", json) => scalar("%v", json.clone()),
        (_, json) => scalar(verb, json.clone()),
    }
}

fn enclose(open: &str, parts: impl Iterator<Item = Result<String>>, close: &str) -> Result<String> {
    Ok(format!(
        "{open}{}{close}",
        parts.collect::<Result<Vec<_>>>()?.join(" ")
    ))
}

/// Calls gotmpl's `printf`, which only a template can reach.
fn untyped<'a>(layout: &str, values: impl Iterator<Item = &'a Json>) -> Result<String> {
    let mut operands = vec![gotmpl::Value::String(layout.into())];
    for value in values {
        operands.push(match value.as_i64() {
            Some(number) => gotmpl::Value::Int(number),
            None => gotmpl::to_value(value)?,
        });
    }
    let names: Vec<String> = (0..operands.len())
        .map(|index| format!("(index . {index})"))
        .collect();
    let call = format!("{{{{printf {}}}}}", names.join(" "));
    Ok(gotmpl::execute(&call, &gotmpl::Value::List(operands.into()))?)
}
