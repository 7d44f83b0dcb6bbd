//! Hides environment values, commands, health output, contents and drivers' options in the API's JSON.
//!
//! Fields are recognized by name at any depth. One name has one meaning throughout the API, and the same specs are embedded in
//! many responses: a service has two, `docker system df` has containers, and inspecting a task's container adds the task.

use serde_json::{Map, Value};

const HIDDEN: &str = "[hidden]";

/// Each level includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hide {
    Nothing,
    /// Drivers' options, which a container may have inherited from the daemon's configuration.
    Options,
    Values,
    /// The names of environment variables too.
    Names,
}

pub(crate) fn redact(value: &mut Value, hide: Hide) {
    match value {
        _ if hide == Hide::Nothing => {}
        Value::Array(items) => items.iter_mut().for_each(|item| redact(item, hide)),
        Value::Object(fields) => redact_fields(fields, hide),
        _ => {}
    }
}

fn redact_fields(fields: &mut Map<String, Value>, hide: Hide) {
    // A volume's status comes from its driver.
    if fields.contains_key("Mountpoint") {
        fields.shift_remove("Status");
    }
    if hide >= Hide::Values && fields.get("Data").is_some_and(Value::is_string) {
        fields.shift_remove("Data");
    }
    for (name, value) in fields {
        match (name.as_str(), value) {
            ("Labels", _) => {}
            ("Options" | "DriverOpts", Value::Object(options)) => hide_options(options),
            ("LogConfig", log) => {
                if let Some(Value::Object(options)) = log.get_mut("Config") {
                    hide_options(options);
                }
            }
            (_, value) if hide < Hide::Values => redact(value, hide),
            ("Env", Value::Array(variables)) if hide == Hide::Names => variables.clear(),
            ("Env", Value::Array(variables)) => variables.iter_mut().for_each(hide_variable),
            // The first word is `CMD`, `CMD-SHELL` or `NONE`.
            ("Test", Value::Array(words)) => hide_from(words, 1),
            (
                "Cmd" | "Entrypoint" | "Command" | "Args" | "OnBuild" | "arguments" | "runtimeArgs"
                | "Mirrors",
                Value::Array(words),
            ) => hide_from(words, 0),
            // `Description` is the command of a record in the build cache.
            (
                "Command" | "Path" | "entrypoint" | "CreatedBy" | "Description" | "Output" | "HttpProxy"
                | "HttpsProxy" | "SigningCAKey" | "URL",
                text @ Value::String(_),
            ) => hide_text(text),
            (_, value) => redact(value, hide),
        }
    }
}

fn hide_text(text: &mut Value) {
    if *text != "" {
        *text = HIDDEN.into();
    }
}

fn hide_from(words: &mut Vec<Value>, first: usize) {
    if words.len() > first {
        words.truncate(first);
        words.push(HIDDEN.into());
    }
}

fn hide_variable(variable: &mut Value) {
    if let Some((name, _)) = variable.as_str().and_then(|text| text.split_once('=')) {
        *variable = format!("{name}={HIDDEN}").into();
    }
}

/// Options of the built-in network drivers and of log rotation hold no credentials.
fn hide_options(options: &mut Map<String, Value>) {
    for (name, value) in options {
        let is_public = name.starts_with("com.docker.network.")
            || matches!(name.as_str(), "encrypted" | "max-size" | "max-file");
        if !is_public {
            hide_text(value);
        }
    }
}

/// Cuts each command in the table of `docker top` down to its program.
pub(crate) fn redact_processes(table: &mut Value) {
    let rows = table.get_mut("Processes").and_then(Value::as_array_mut);
    for row in rows.into_iter().flatten() {
        if let Some(Value::String(command)) = row.as_array_mut().and_then(|cells| cells.last_mut())
            && let Some((program, _)) = command.split_once(' ')
        {
            *command = format!("{program} {HIDDEN}");
        }
    }
}
