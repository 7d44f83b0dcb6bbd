//! Reduces the API's JSON to what its [`Shape`] lists. A field that is not listed is never shown.

use serde_json::Value;

pub(crate) const HIDDEN: &str = "[hidden]";

/// The phrases after which our error messages quote a hidden value, and the level that hides it.
const QUOTATIONS: [(&str, Hide); 12] = [
    // The text of a network plugin, of a secret provider, and of a volume plugin on a node of an earlier release.
    ("remote: ", Hide::Options),
    ("from its provider: ", Hide::Options),
    ("error while mounting volume '': ", Hide::Options),
    ("failed to initialize logging driver: ", Hide::Options),
    ("failed to mount local volume: ", Hide::Options),
    ("expanding volume label or option ", Hide::Values),
    ("expanding env ", Hide::Values),
    ("invalid environment variable: ", Hide::Values),
    ("the last check exited with ", Hide::Values),
    (shoal_node_core_host::task::start::HOOK_OUTPUT, Hide::Values),
    // A plugin's last line of output follows.
    ("before it listened on ", Hide::Options),
    ("exec: ", Hide::Values),
];
/// A plugin's text follows `INTERFACE.METHOD: `. It may quote anything that the plugin knows, so only admins get it.
const PLUGIN_INTERFACES: [&str; 7] = [
    "Plugin.",
    "VolumeDriver.",
    "NetworkDriver.",
    "IpamDriver.",
    "LogDriver.",
    "SecretProvider.",
    "MetricsCollector.",
];
/// These stay after a hidden quotation. Docker's CLI derives its exit status from some of them.
const CAUSES: [&str; 7] = [
    ": executable file not found in $PATH",
    ": no such file or directory",
    ": no such device",
    ": permission denied",
    ": is a directory",
    ": connection refused",
    ": invalid argument",
];

/// Each level includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Hide {
    /// Drivers' options, which an object may have from an admin or from the daemon's configuration.
    Options,
    Values,
    /// The names of environment variables and error messages too.
    Names,
}

/// The part of a JSON value that may be shown. An array has the shape of its items; numbers, booleans and null always pass.
pub(crate) enum Shape {
    /// Shown to every role.
    Text,
    /// An error message, shown without the hidden values that it quotes.
    Message,
    /// Replaced with `[hidden]`.
    Private,
    /// `NAME=value`.
    Env,
    /// A health check's kind and command.
    Probe,
    /// A driver's options.
    Options,
    /// An object. Each entry has the names of fields, separated by spaces, and their shape.
    Fields(&'static [(&'static str, &'static Shape)]),
    /// An object with the fields of all these shapes.
    Joined(&'static [&'static Shape]),
    /// An object whose keys may be shown.
    Map(&'static Shape),
}

impl Shape {
    pub(crate) fn redact(&self, value: &mut Value, hide: Hide) {
        if !self.reduce(value, hide) {
            *value = Value::Null;
        }
    }

    /// Returns false if nothing of the value may be shown.
    fn reduce(&self, value: &mut Value, hide: Hide) -> bool {
        match (self, value) {
            (_, Value::Null | Value::Bool(_) | Value::Number(_)) | (Self::Text, Value::String(_)) => {}
            (Self::Private | Self::Env | Self::Probe, _) if hide < Hide::Values => {}
            (Self::Message, Value::String(text)) if hide < Hide::Names => redact_message(text, hide),
            (Self::Message | Self::Private, Value::String(text)) => hide_text(text),
            (Self::Private, Value::Array(words)) => hide_from(words, 0),
            (Self::Probe, Value::Array(words)) => {
                let kind = words.first().and_then(Value::as_str);
                let shown = usize::from(matches!(kind, Some("CMD" | "CMD-SHELL" | "NONE")));
                hide_from(words, shown);
            }
            (Self::Env, Value::String(variable)) if hide < Hide::Names => {
                if let Some(at) = variable.find('=') {
                    variable.replace_range(at + 1.., HIDDEN);
                }
            }
            (_, Value::Array(items)) => items.retain_mut(|item| self.reduce(item, hide)),
            (Self::Options, Value::Object(options)) => {
                options.retain(|name, value| {
                    is_public_option(name) || Self::Private.reduce(value, Hide::Values)
                });
            }
            (Self::Map(shape), Value::Object(entries)) => {
                entries.retain(|_, value| shape.reduce(value, hide))
            }
            (Self::Fields(_) | Self::Joined(_), Value::Object(fields)) => fields.retain(|name, value| {
                // Docker writes one field as " Parents".
                has_no_text(value)
                    || self
                        .field(name.trim_start())
                        .is_some_and(|shape| shape.reduce(value, hide))
            }),
            _ => return false,
        }
        true
    }

    fn field(&self, name: &str) -> Option<&'static Shape> {
        match self {
            Self::Fields(fields) => {
                let found = fields
                    .iter()
                    .find(|(names, _)| names.split(' ').any(|listed| listed == name));
                found.map(|(_, shape)| *shape)
            }
            Self::Joined(parts) => parts.iter().find_map(|part| part.field(name)),
            _ => None,
        }
    }
}

fn has_no_text(value: &Value) -> bool {
    match value {
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.iter().all(has_no_text),
        Value::Object(fields) => fields.is_empty(),
        _ => true,
    }
}

fn hide_text(text: &mut String) {
    if !text.is_empty() {
        HIDDEN.clone_into(text);
    }
}

fn hide_from(words: &mut Vec<Value>, first: usize) {
    if words.len() > first {
        words.truncate(first);
        words.push(HIDDEN.into());
    }
}

/// Options of the built-in network drivers and of log rotation hold no credentials.
fn is_public_option(name: &str) -> bool {
    name.starts_with("com.docker.network.") || matches!(name, "encrypted" | "max-size" | "max-file")
}

/// Cuts a message where it begins to quote a hidden value.
pub(crate) fn redact_message(text: &mut String, hide: Hide) {
    let phrases = QUOTATIONS.iter().filter(|(_, level)| *level <= hide);
    let starts = phrases.filter_map(|(phrase, _)| end_of(phrase, text));
    let of_plugins = PLUGIN_INTERFACES.iter().filter_map(|interface| {
        let method = end_of(interface, text)?;
        Some(method + text[method..].find(": ")? + 2)
    });
    if let Some(start) = starts.chain(of_plugins).min() {
        let cause = CAUSES.into_iter().find(|cause| text[start..].contains(*cause));
        text.replace_range(start.., HIDDEN);
        text.push_str(cause.unwrap_or_default());
    }
}

/// Skips a match that is the end of a name, such as the volume `shop_remote`.
fn end_of(phrase: &str, text: &str) -> Option<usize> {
    let is_in_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
    let (start, _) = text
        .match_indices(phrase)
        .find(|(at, _)| !text[..*at].ends_with(is_in_name))?;
    Some(start + phrase.len())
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
