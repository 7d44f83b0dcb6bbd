//! The functions of Go's `text/template`, and those that Docker adds.

use super::parsed::Dialect;
use super::print;
use super::types::Type;
use super::value::Value;
use crate::format::units::lower_title;
use crate::json::JsonExt;
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value as Json;
use std::cmp::Ordering;

#[rustfmt::skip]
pub const NAMES: &[&str] = &[
    "and", "call", "eq", "ge", "gt", "html", "index", "join", "js", "json", "le", "len", "lower", "lt", "ne", "not", "or",
    "pad", "print", "printf", "println", "slice", "split", "title", "truncate", "upper", "urlquery",
];

/// The functions that leave the title of a column unchanged.
pub const SKIPPED_IN_HEADER: &[&str] = &["join", "json", "lower", "split", "title", "truncate", "upper"];

/// The most spaces that `pad` adds on one side.
const PAD_MAX: usize = 1000;

/// Calls any function but `and` and `or`, which evaluate their arguments lazily.
pub fn call(name: &str, args: &[Value], dialect: Dialect) -> Result<Value> {
    let truth = match (name, args) {
        ("not", [value]) => !value.is_true(dialect),
        ("eq", [left, others @ ..]) if !others.is_empty() => others
            .iter()
            .try_fold(false, |found, right| anyhow::Ok(found || equal(left, right)?))?,
        ("ne", [left, right]) => !equal(left, right)?,
        ("lt", [left, right]) => compare(left, right)?.is_lt(),
        ("le", [left, right]) => compare(left, right)?.is_le(),
        ("gt", [left, right]) => compare(left, right)?.is_gt(),
        ("ge", [left, right]) => compare(left, right)?.is_ge(),
        ("len", [value]) => return Ok(Value::new(Type::Int, length(value)?)),
        ("index", [value, keys @ ..]) => {
            return keys
                .iter()
                .try_fold(value.clone(), |value, key| index(&value, key, dialect));
        }
        ("slice", [value, bounds @ ..]) if bounds.len() <= 3 => return slice(value, bounds),
        ("split", [value, separator]) => {
            let (value, separator) = (string(value, dialect)?, string(separator, dialect)?);
            let parts = value
                .split(&separator)
                .filter(|part| !(separator.is_empty() && part.is_empty()));
            return Ok(Value::new(Type::List(&Type::Text), parts.collect::<Json>()));
        }
        _ => return call_for_text(name, args, dialect).map(Value::text),
    };
    Ok(Value::new(Type::Bool, truth))
}

fn call_for_text(name: &str, args: &[Value], dialect: Dialect) -> Result<String> {
    let text = |value: &Value| string(value, dialect);
    let is_docker = dialect == Dialect::Docker;
    Ok(match (name, args) {
        ("print", _) => print::print(args, dialect)?,
        ("println", _) => print::join(args, " ", dialect)? + "\n",
        ("printf", [layout, values @ ..]) => print::printf(layout.as_text()?, values, dialect)?,
        ("html", _) => gotmpl::html_escape(&print::print(args, dialect)?),
        ("js", _) => gotmpl::js_escape(&print::print(args, dialect)?),
        ("urlquery", _) => gotmpl::url_encode(&print::print(args, dialect)?),
        ("json", [value]) => json(value, dialect),
        ("lower", [value]) => text(value)?.to_lowercase(),
        ("upper", [value]) => text(value)?.to_uppercase(),
        ("title", [value]) => {
            let ends_word = |c: char| is_docker && !c.is_alphanumeric() && c != '_';
            text(value)?.split_inclusive(ends_word).map(lower_title).collect()
        }
        ("join", [list, separator]) => match list.items() {
            Some(items) => print::join(&items, &text(separator)?, dialect)?,
            None if is_docker && !list.json.is_null() => bail!("expected a list, found {}", list.type_name()),
            None => String::new(),
        },
        ("truncate", [value, length]) => text(value)?.chars().take(length.as_count()?).collect(),
        ("pad", [value, _, _]) if is_docker && *value.json == "" => String::new(),
        ("pad", [value, before, after]) => {
            let spaces = |count: &Value| count.as_count().map(|count| " ".repeat(count.min(PAD_MAX)));
            spaces(before)? + &text(value)? + &spaces(after)?
        }
        _ => bail!("wrong number or type of arguments"),
    })
}

/// Converts an argument that must be a string. Where Go refuses it, Docker falls back to the JSON.
fn string(value: &Value, dialect: Dialect) -> Result<String> {
    if dialect == Dialect::Shoal {
        return print::print(std::slice::from_ref(value), dialect);
    }
    ensure!(
        matches!(value.kind, Type::Text | Type::Any),
        "expected a plain string"
    );
    value.as_text().map(str::to_owned)
}

fn json(value: &Value, dialect: Dialect) -> String {
    let mut json = value.encode();
    if value.kind == Type::Any && dialect == Dialect::Docker {
        json.sort_all_objects();
    }
    match value.kind {
        Type::Row => json
            .to_string()
            .replace('&', "\\u0026")
            .replace('<', "\\u003c")
            .replace('>', "\\u003e"),
        _ => json.to_string(),
    }
}

fn equal(left: &Value, right: &Value) -> Result<bool> {
    match (&*left.json, &*right.json) {
        (Json::Null, _) | (_, Json::Null) | (Json::Bool(_), Json::Bool(_)) => Ok(left.json == right.json),
        _ if matches!(left.kind, Type::Struct(..)) && left.kind == right.kind => Ok(left.json == right.json),
        _ => Ok(compare(left, right)?.is_eq()),
    }
}

fn compare(left: &Value, right: &Value) -> Result<Ordering> {
    Ok(match (&*left.json, &*right.json) {
        (Json::String(a), Json::String(b)) => a.cmp(b),
        (Json::Number(a), Json::Number(b)) => match (a.as_i128(), b.as_i128()) {
            (Some(a), Some(b)) => a.cmp(&b),
            _ => left.json.number().total_cmp(&right.json.number()),
        },
        // Docker keeps the numbers of untyped JSON as strings, so `eq .State.ExitCode "0"` works.
        (Json::Number(a), Json::String(b)) if left.kind == Type::Any => a.to_string().cmp(b),
        (Json::String(a), Json::Number(b)) if right.kind == Type::Any => a.cmp(&b.to_string()),
        _ => bail!(
            "incompatible types for comparison: {} and {}",
            left.type_name(),
            right.type_name()
        ),
    })
}

fn length(value: &Value) -> Result<usize> {
    let length = value.items().map(|items| items.len());
    length
        .or_else(|| value.map_types().map(|_| value.json.fields().count()))
        .or_else(|| value.json.as_str().map(str::len))
        .with_context(|| format!("len of type {}", value.type_name()))
}

fn index(value: &Value, key: &Value, dialect: Dialect) -> Result<Value> {
    if let Some((key_type, value_type)) = value.map_types() {
        // Go does not convert the string, so Docker renders such templates from the JSON.
        let is_refused = dialect == Dialect::Docker && key_type == Type::Port && key.kind != Type::Port;
        ensure!(
            !is_refused,
            "a port as a string needs the JSON's field names in the whole template"
        );
        return Ok(Value::new(value_type, value.json[key.as_text()?].clone()));
    }
    let item = match (value.items(), value.json.as_str()) {
        (Some(items), _) => items.get(key.as_count()?).cloned(),
        (None, Some(text)) => text
            .as_bytes()
            .get(key.as_count()?)
            .map(|byte| Value::new(Type::Int, *byte)),
        (None, None) => bail!("can't index item of type {}", value.type_name()),
    };
    item.with_context(|| format!("index out of range: {}", key.json))
}

fn slice(value: &Value, bounds: &[Value]) -> Result<Value> {
    let start = bounds.first().map_or(Ok(0), Value::as_count)?;
    let end = bounds.get(1).map_or_else(|| length(value), Value::as_count)?;
    let part = match (value.kind, &*value.json) {
        (Type::Bytes, _) => value
            .bytes()
            .get(start..end)
            .map(|bytes| Value::text(String::from_utf8_lossy(bytes))),
        (_, Json::String(text)) => text
            .as_bytes()
            .get(start..end)
            .map(|bytes| Value::text(String::from_utf8_lossy(bytes))),
        (Type::List(_), _) | (_, Json::Array(_)) => value
            .json
            .items()
            .as_slice()
            .get(start..end)
            .map(|items| Value::new(value.kind, items)),
        _ => bail!("can't slice item of type {}", value.type_name()),
    };
    part.with_context(|| format!("index out of range: {start}:{end}"))
}
