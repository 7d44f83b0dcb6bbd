//! A value in a template: JSON seen through a Go type, which supplies the field names and the zero values.

use super::parsed::Dialect;
use super::types::{EMBEDDED, Field, ROW_PLATFORM, Type};
use crate::json::JsonExt;
use anyhow::{Result, anyhow, bail};
use base64::prelude::*;
use serde_json::{Value as Json, json};
use shoal_api_types::Timestamp;
use std::rc::Rc;

#[derive(Clone)]
pub struct Value {
    /// `Pointer` only for a nil pointer.
    pub kind: Type,
    pub json: Rc<Json>,
    pub is_behind_pointer: bool,
}

/// The error for a name that is no field of a value.
#[derive(Debug)]
pub struct UnknownField {
    pub name: String,
    message: String,
}

impl std::fmt::Display for UnknownField {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for UnknownField {}

impl Value {
    /// Replaces `null` with the type's zero value.
    pub fn new(kind: Type, json: impl Into<Json>) -> Self {
        let json = match (kind, json.into()) {
            (Type::Bool, Json::Null) => json!(false),
            (Type::Int | Type::Float | Type::Duration | Type::FileMode, Json::Null) => json!(0),
            (Type::Text | Type::Port | Type::NamespaceMode, Json::Null) => json!(""),
            (Type::Time, Json::Null) => json!(Timestamp::ZERO),
            (Type::Struct(..), Json::Null) => json!({}),
            (Type::Pointer(target), json) if !json.is_null() => {
                return Self {
                    is_behind_pointer: true,
                    ..Self::new(*target, json)
                };
            }
            (_, json) => json,
        };
        Self {
            kind,
            json: Rc::new(json),
            is_behind_pointer: false,
        }
    }

    pub fn text(text: impl Into<String>) -> Self {
        Self::new(Type::Text, text.into())
    }

    pub fn nil() -> Self {
        Self::new(Type::Any, Json::Null)
    }

    pub fn with_type(&self, kind: Type) -> Self {
        Self {
            kind,
            json: self.json.clone(),
            is_behind_pointer: false,
        }
    }

    pub fn type_name(&self) -> &'static str {
        match (self.kind, &*self.json) {
            (Type::Struct(name, _), _) => name,
            (Type::Row | Type::Header, _) => "row",
            (Type::List(_), _) | (_, Json::Array(_)) => "list",
            (Type::Map(..), _) | (_, Json::Object(_)) => "map",
            (_, Json::Null) => "nil",
            (_, Json::Bool(_)) => "bool",
            (_, Json::Number(_)) => "number",
            (_, Json::String(_)) => "string",
        }
    }

    pub fn as_text(&self) -> Result<&str> {
        self.json
            .as_str()
            .ok_or_else(|| anyhow!("expected a string, found {}", self.type_name()))
    }

    pub fn as_count(&self) -> Result<usize> {
        let count = self.json.as_u64().and_then(|count| usize::try_from(count).ok());
        count.ok_or_else(|| anyhow!("expected a whole number of at least 0, found {}", self.json))
    }

    pub fn bytes(&self) -> Vec<u8> {
        BASE64_STANDARD.decode(self.json.text()).unwrap_or_default()
    }

    pub fn is_true(&self, dialect: Dialect) -> bool {
        // Docker keeps the numbers of untyped JSON as strings.
        let is_digits = self.kind == Type::Any && self.json.is_number();
        match &*self.json {
            _ if dialect == Dialect::Docker && (self.is_behind_pointer || is_digits) => true,
            Json::Null => false,
            Json::Bool(value) => *value,
            Json::Number(_) => self.json.number() != 0.0,
            Json::String(text) => !text.is_empty(),
            Json::Array(items) => !items.is_empty(),
            Json::Object(fields) => !fields.is_empty() || matches!(self.kind, Type::Struct(..)),
        }
    }

    /// The types of the keys and values of a map.
    pub fn map_types(&self) -> Option<(Type, Type)> {
        match self.kind {
            Type::Map(key, value) => Some((*key, *value)),
            Type::Any if self.json.is_object() => Some((Type::Text, Type::Any)),
            _ => None,
        }
    }

    /// The entries of a map, sorted by key.
    pub fn entries(&self) -> Option<Vec<(Value, Value)>> {
        let (key_type, value_type) = self.map_types()?;
        let mut entries: Vec<_> = self.json.fields().collect();
        entries.sort_by_key(|(key, _)| *key);
        let typed = |(key, value): (&String, &Json)| {
            (
                Self::new(key_type, key.clone()),
                Self::new(value_type, value.clone()),
            )
        };
        Some(entries.into_iter().map(typed).collect())
    }

    /// The elements of a list.
    pub fn items(&self) -> Option<Vec<Value>> {
        let kind = match self.kind {
            Type::Bytes => {
                return Some(
                    self.bytes()
                        .into_iter()
                        .map(|byte| Self::new(Type::Int, byte))
                        .collect(),
                );
            }
            Type::List(kind) => *kind,
            _ if self.json.is_array() => Type::Any,
            _ => return None,
        };
        Some(
            self.json
                .items()
                .map(|item| Self::new(kind, item.clone()))
                .collect(),
        )
    }

    /// Evaluates `.name`.
    pub fn field(&self, name: &str, dialect: Dialect) -> Result<Value> {
        let in_json = |kind| self.json.get(name).map(|json| Self::new(kind, json.clone()));
        let found = match self.kind {
            Type::Missing => Some(self.clone()),
            Type::Any if self.json.is_null() && dialect == Dialect::Shoal => Some(self.clone()),
            Type::Any | Type::Pointer(_) if self.json.is_null() => {
                bail!("nil pointer evaluating .{name}: test its parent with `if` or `with` first")
            }
            Type::Map(_, kind) => in_json(*kind).or(Some(Self::new(Type::Missing, Json::Null))),
            Type::Struct(..) => self.struct_field(name, dialect),
            Type::Header => in_json(Type::Text).or(Some(Self::text(default_title(name)))),
            Type::Row => self.json.get(name).map(|cell| row_field(name, cell)),
            // Scripts match this text of Go's.
            Type::Any if self.json.is_object() && self.json.get(name).is_none() => {
                bail!("map has no entry for key {name:?}")
            }
            _ => in_json(Type::Any),
        };
        found.ok_or_else(|| {
            let names: Vec<&str> = self.json.fields().map(|(name, _)| name.as_str()).collect();
            let hint = match names.is_empty() {
                true => String::new(),
                false => format!(", which has {}", names.join(", ")),
            };
            let message = format!("can't evaluate field {name} in type {}{hint}", self.type_name());
            UnknownField {
                name: name.into(),
                message,
            }
            .into()
        })
    }

    fn struct_field(&self, name: &str, dialect: Dialect) -> Option<Value> {
        let Type::Struct(_, fields) = self.kind else {
            return None;
        };
        let is_shoal = dialect == Dialect::Shoal;
        match fields
            .iter()
            .find(|field| field.0 == name || is_shoal && field.1 == name)
        {
            Some(Field(_, key, Type::Bytes)) if is_shoal => Some(Self::text(self.json[*key].text())),
            // Without the fields of its owner, which `json` would print.
            Some(Field(_, EMBEDDED, kind @ Type::Struct(_, own))) => {
                let entries = own
                    .iter()
                    .filter_map(|field| Some((field.1, self.json.get(field.1)?.clone())));
                Some(Self::new(*kind, entries.collect::<Json>()))
            }
            Some(field) => Some(self.read(field)),
            None => {
                let mut embedded = fields.iter().filter(|field| field.1 == EMBEDDED);
                embedded.find_map(|field| self.read(field).struct_field(name, dialect))
            }
        }
    }

    /// Reads a field of this struct.
    pub fn read(&self, Field(_, key, kind): &Field) -> Value {
        if *key == EMBEDDED {
            return self.with_type(*kind);
        }
        // API 1.52 removed these copies of other fields. A zero value in their place would be wrong.
        let original = || match (self.type_name(), *key) {
            ("DefaultNetworkSettings", key) => &self.json["Networks"]["bridge"][key],
            ("EventMessage", "status") if matches!(self.json["Type"].text(), "container" | "image") => {
                &self.json["Action"]
            }
            ("EventMessage", "id") => &self.json["ID"],
            ("EventMessage", "from") => &self.json["Actor"]["Attributes"]["image"],
            (_, key) => &self.json[key],
        };
        Self::new(*kind, self.json.get(*key).unwrap_or_else(original).clone())
    }

    /// The JSON that the function `json` prints.
    pub fn encode(&self) -> Json {
        let mut json = Json::clone(&self.json);
        match (self.kind, &mut json) {
            (Type::Row, Json::Object(cells)) => {
                if let Some(labels) = cells.get_mut("Labels") {
                    *labels = row_field("Labels", labels).encode();
                }
                cells.sort_keys();
            }
            // Docker's CLI omits these, whereas the API has them before version 1.52.
            (Type::Struct("ImageConfig", _), Json::Object(object)) => {
                object.retain(|_, value| !value.is_null() && *value != "");
            }
            (Type::Struct(_, fields), Json::Object(object)) => {
                for field in fields {
                    if let Some(value) = object.get_mut(field.1) {
                        *value = self.read(field).encode();
                    }
                }
            }
            (Type::List(kind), Json::Array(items)) => {
                for item in items {
                    *item = Self::new(*kind, item.take()).encode();
                }
            }
            _ => {}
        }
        json
    }
}

fn row_field(name: &str, cell: &Json) -> Value {
    match (name, cell) {
        ("Labels", Json::Null | Json::Object(_)) => {
            let mut pairs: Vec<String> = cell
                .fields()
                .map(|(key, value)| format!("{key}={}", value.text()))
                .collect();
            pairs.sort();
            Value::text(pairs.join(","))
        }
        ("Platform", Json::Null | Json::Object(_)) => Value::new(ROW_PLATFORM, cell.clone()),
        _ => Value::new(Type::Any, cell.clone()),
    }
}

/// `CreatedAt` → `CREATED AT`.
fn default_title(field: &str) -> String {
    let mut title = String::new();
    let mut follows_lower = false;
    for c in field.chars() {
        if c.is_uppercase() && follows_lower {
            title.push(' ');
        }
        follows_lower = c.is_lowercase();
        title.extend(c.to_uppercase());
    }
    title
}
