//! Log lines with the keys that shippers know from dockerd: `time`, `level` and `msg`.

use serde_json::{Map, Value, json};
use shoal_api_types::{Timestamp, os_error};
use std::fmt;
use std::time::SystemTime;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::registry::LookupSpan;

#[derive(Clone, Copy)]
pub enum Format {
    /// `key=value` pairs (logfmt).
    Text,
    Json,
}

struct Line {
    time: String,
    level: &'static str,
    target: &'static str,
    message: String,
    fields: Vec<(&'static str, Value)>,
}

impl<S, N> FormatEvent<S, N> for Format
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(&self, _: &FmtContext<'_, S, N>, mut out: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let mut line = Line {
            time: Timestamp::from(SystemTime::now()).to_string(),
            level: match *event.metadata().level() {
                Level::ERROR => "error",
                Level::WARN => "warning",
                Level::INFO => "info",
                Level::DEBUG => "debug",
                Level::TRACE => "trace",
            },
            target: event.metadata().target(),
            message: String::new(),
            fields: Vec::new(),
        };
        event.record(&mut line);
        match self {
            Format::Text => line.write_text(&mut out),
            Format::Json => writeln!(out, "{}", line.into_json()),
        }
    }
}

impl Line {
    fn write_text(&self, out: &mut Writer<'_>) -> fmt::Result {
        let Line {
            time, level, target, ..
        } = self;
        write!(out, "time=\"{time}\" level={level} msg={}", json!(self.message))?;
        let is_bare = |text: &str| {
            !text.is_empty()
                && text
                    .bytes()
                    .all(|b| b.is_ascii_alphanumeric() || b"-._/@^+".contains(&b))
        };
        for (key, value) in &self.fields {
            match value {
                Value::String(text) if is_bare(text) => write!(out, " {key}={text}")?,
                // JSON's quoting also escapes line breaks and other control characters.
                value => write!(out, " {key}={value}")?,
            }
        }
        writeln!(out, " target=\"{target}\"")
    }

    /// Has each value under dockerd's key, and under the key that version 0.2.0 used.
    fn into_json(self) -> Value {
        let mut all: Map<String, Value> = self
            .fields
            .into_iter()
            .map(|(key, value)| (key.to_owned(), value))
            .collect();
        let mut fields = all.clone();
        fields.insert("message".into(), json!(self.message));
        for (key, value) in [
            ("time", json!(self.time)),
            ("level", json!(self.level)),
            ("msg", json!(self.message)),
            ("timestamp", json!(self.time)),
            ("fields", fields.into()),
            ("target", json!(self.target)),
        ] {
            all.insert(key.into(), value);
        }
        all.into()
    }
}

impl Visit for Line {
    fn record_str(&mut self, field: &Field, value: &str) {
        let text = os_error::reword(value).into_owned();
        match field.name() {
            "message" => self.message = text,
            name => self.fields.push((name, text.into())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.fields.push((field.name(), value.into()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn logged(format: Format) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt()
            .event_format(format)
            .with_writer(file.reopen().unwrap());
        tracing::subscriber::with_default(subscriber.finish(), || {
            let error = std::io::Error::from_raw_os_error(13);
            tracing::warn!(target: "a::b", id = "c1", count = 2, %error, "could not \"x\"\n");
        });
        std::fs::read_to_string(file.path()).unwrap()
    }

    #[test]
    fn text_is_logfmt() {
        let line = logged(Format::Text);
        let (time, rest) = line.strip_prefix("time=\"").unwrap().split_once("\" ").unwrap();
        assert!(time.parse::<Timestamp>().is_ok());
        let expected =
            r#"level=warning msg="could not \"x\"\n" id=c1 count=2 error="permission denied" target="a::b""#;
        assert_eq!(rest, format!("{expected}\n"));
    }

    #[test]
    fn json_has_dockerds_keys_and_the_earlier_ones() {
        let line: Value = serde_json::from_str(&logged(Format::Json)).unwrap();
        let (message, error) = ("could not \"x\"\n", "permission denied");
        assert!(line["time"].as_str().unwrap().parse::<Timestamp>().is_ok());
        let expected = json!({
            "time": line["time"], "level": "warning", "msg": message, "id": "c1", "count": 2, "error": error,
            "timestamp": line["time"], "target": "a::b",
            "fields": {"message": message, "id": "c1", "count": 2, "error": error},
        });
        assert_eq!(line, expected);
    }
}
