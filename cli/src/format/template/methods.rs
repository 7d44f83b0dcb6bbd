//! The methods that Docker's and Go's types offer to templates.

use super::types::Type;
use super::value::Value;
use crate::format::times::{self, RFC3339_NANO};
use crate::json::JsonExt;
use serde_json::{Value as Json, json};
use shoal_api_types::durations;
use std::time::Duration;

/// None if the value has no method with this name and these arguments.
pub fn call(value: &Value, name: &str, args: &[Value]) -> Option<Value> {
    let json = &*value.json;
    let result = match (value.kind, name, args) {
        (_, "String", []) => string_method(value)?.into(),
        (Type::Row, "Label", [key]) => json.get("Labels")?[key.json.as_str()?].text().into(),
        (Type::Header, "Label", [key]) => key
            .json
            .as_str()?
            .rsplit('.')
            .next()?
            .replace(['-', '_'], " ")
            .into(),
        (Type::Time, ..) => return time_method(json.text(), name, args),
        (Type::Duration, _, []) => duration_method(json.as_i64()?, name)?,
        (Type::NamespaceMode, _, []) => mode_method(json.text(), name)?,
        (Type::Port, _, []) => {
            let (port, protocol) = json.text().split_once('/').unwrap_or((json.text(), "tcp"));
            match name {
                "Port" => port.into(),
                "Proto" => protocol.into(),
                "Int" => port.parse::<u16>().unwrap_or(0).into(),
                _ => return None,
            }
        }
        (Type::Struct("RestartPolicy", _), _, []) => {
            let policy = json["Name"].as_str()?;
            Json::Bool(match name {
                "IsNone" => matches!(policy, "" | "no"),
                "IsAlways" => policy == "always",
                "IsOnFailure" => policy == "on-failure",
                "IsUnlessStopped" => policy == "unless-stopped",
                _ => return None,
            })
        }
        // Structs that Go embeds, and whose fields `api/types` has in the owner.
        (Type::Struct("ContainerInspect", _), "ContainerJSONBase", [])
        | (Type::Struct("NetworkSettings", _), "NetworkSettingsBase", [])
        | (Type::Struct("ServiceSpec", _), "Annotations", []) => return Some(value.clone()),
        _ => return None,
    };
    Some(typed(result))
}

fn typed(json: Json) -> Value {
    let kind = match json {
        Json::Bool(_) => Type::Bool,
        Json::String(_) => Type::Text,
        _ if json.is_f64() => Type::Float,
        _ => Type::Int,
    };
    Value::new(kind, json)
}

/// The result of `String()`, by which Go also prints the value.
pub fn string_method(value: &Value) -> Option<String> {
    let json = &*value.json;
    Some(match value.kind {
        Type::Time => times::go_string(json.text()),
        Type::Duration => {
            let nanos = json.as_i64()?;
            let sign = if nanos < 0 { "-" } else { "" };
            format!(
                "{sign}{}",
                durations::format(Duration::from_nanos(nanos.unsigned_abs()))
            )
        }
        Type::FileMode => {
            let mode = json.as_u64()?;
            let letters = "-rwxrwxrwx".char_indices();
            letters
                .map(|(index, letter)| {
                    if mode & (0o1000 >> index) == 0 {
                        '-'
                    } else {
                        letter
                    }
                })
                .collect()
        }
        // The version of a swarm's object, not that of the daemon.
        Type::Struct("Version", [_]) => json["Index"].as_u64().unwrap_or(0).to_string(),
        Type::Struct("Ulimit", _) => format!("{}={}:{}", json["Name"].text(), json["Soft"], json["Hard"]),
        Type::Struct("WeightDevice", _) => format!("{}:{}", json["Path"].text(), json["Weight"]),
        Type::Struct("ThrottleDevice", _) => format!("{}:{}", json["Path"].text(), json["Rate"]),
        Type::Struct("RowPlatform", _) => {
            let parts = ["os", "architecture", "variant"].map(|key| json[key].text());
            parts.join("/").trim_end_matches('/').to_owned()
        }
        _ => return None,
    })
}

fn time_method(text: &str, name: &str, args: &[Value]) -> Option<Value> {
    let at = times::parse(text)?;
    let time = |at| Some(Value::new(Type::Time, times::format(at, RFC3339_NANO)));
    let other = || times::parse(args.first()?.json.text());
    let nanos = at.unix_timestamp_nanos();
    Some(typed(match (name, args) {
        ("Format", [layout]) => times::format(at, layout.json.as_str()?).into(),
        ("UTC", []) => return time(at.checked_to_offset(time::UtcOffset::UTC)?),
        ("Local", []) => return time(times::to_local(at)),
        ("Add", [span]) => return time(at.checked_add(time::Duration::nanoseconds(span.json.as_i64()?))?),
        ("Sub", [_]) => {
            let span = (at - other()?)
                .whole_nanoseconds()
                .clamp(i64::MIN.into(), i64::MAX.into());
            return Some(Value::new(Type::Duration, span as i64));
        }
        ("Before", [_]) => (at < other()?).into(),
        ("After", [_]) => (at > other()?).into(),
        ("Equal", [_]) => (at == other()?).into(),
        ("IsZero", []) => (nanos == shoal_api_types::Timestamp::ZERO.unix_nanos()).into(),
        ("Unix", []) => at.unix_timestamp().into(),
        ("UnixMilli", []) => json!((nanos / 1_000_000) as i64),
        ("UnixMicro", []) => json!((nanos / 1000) as i64),
        ("UnixNano", []) => json!(nanos as i64),
        ("Year", []) => at.year().into(),
        ("Month", []) => at.month().to_string().into(),
        ("Weekday", []) => at.weekday().to_string().into(),
        ("YearDay", []) => at.ordinal().into(),
        ("Day", []) => at.day().into(),
        ("Hour", []) => at.hour().into(),
        ("Minute", []) => at.minute().into(),
        ("Second", []) => at.second().into(),
        ("Nanosecond", []) => at.nanosecond().into(),
        _ => return None,
    }))
}

fn duration_method(nanos: i64, name: &str) -> Option<Json> {
    Some(match name {
        "Nanoseconds" => json!(nanos),
        "Microseconds" => json!(nanos / 1000),
        "Milliseconds" => json!(nanos / 1_000_000),
        "Seconds" => json!(nanos as f64 / 1e9),
        "Minutes" => json!(nanos as f64 / 60e9),
        "Hours" => json!(nanos as f64 / 3600e9),
        _ => return None,
    })
}

fn mode_method(mode: &str, name: &str) -> Option<Json> {
    let container = mode.strip_prefix("container:");
    let is_user_defined = container.is_none() && !matches!(mode, "default" | "bridge" | "host" | "none");
    Some(match name {
        "IsHost" | "IsNone" | "IsBridge" | "IsDefault" | "IsShareable" => {
            (name[2..].to_lowercase() == mode).into()
        }
        "IsEmpty" => mode.is_empty().into(),
        "IsPrivate" => (container.is_none() && !matches!(mode, "host" | "shareable")).into(),
        "IsContainer" => container.is_some().into(),
        "IsUserDefined" => is_user_defined.into(),
        "Container" | "ConnectedContainer" => container.unwrap_or_default().into(),
        "UserDefined" => Json::from(if is_user_defined { mode } else { "" }),
        "NetworkName" => container.map_or(mode, |_| "container").into(),
        _ => return None,
    })
}
