//! `inspect --pretty`: an object as titled rows.

mod docker;
mod values;

pub use values::{cpus, plain, size};

use crate::commands::container::inspect;
use crate::format::align_to;
use crate::leaf::Session;
use crate::parse::{on, text};
use crate::stand_in::is_docker;
use anyhow::{Result, anyhow, bail};
use clap::ArgMatches;
use serde_json::Value as Json;

/// A title, the JSON pointer of its field, and how to show the field or each of its elements.
pub type Row = (&'static str, &'static str, fn(&Json) -> String);

/// Prints the named objects: as summaries with `--pretty`, otherwise like any other object.
pub async fn print(s: &Session, m: &ArgMatches, kind: &'static str, rows: &[Row]) -> Result<u8> {
    if on(m, "pretty") && text(m, "format").is_some() {
        bail!("--pretty and --format cannot be used together");
    }
    let config = crate::settings::read().unwrap_or_default();
    let default = config["serviceInspectFormat"]
        .as_str()
        .filter(|_| kind == "service" && is_docker());
    let format = text(m, "format").or(default).filter(|format| *format != "raw");
    let (objects, code) = inspect::find(s, m, &[kind]).await?;
    if !on(m, "pretty") && format != Some("pretty") {
        // For these objects, Docker exits with 1 also if the template is invalid.
        let printed = inspect::print_objects(format, objects).map_err(|error| anyhow!("{error}"));
        return Ok(code | printed?);
    }
    if is_docker() {
        for (_, object) in &objects {
            println!("{}", docker::summary(s, kind, object).await);
        }
        return Ok(code);
    }
    let summaries: Vec<String> = objects.iter().map(|(_, object)| summary(object, rows)).collect();
    print!("{}", summaries.join("\n"));
    Ok(code)
}

/// One line for each value. Fields that are missing or empty are left out.
pub fn summary(object: &Json, rows: &[Row]) -> String {
    let mut lines = Vec::new();
    for (title, pointer, show) in rows {
        let values: Vec<String> = match object.pointer(pointer) {
            None | Some(Json::Null) => continue,
            Some(Json::Array(items)) => items.iter().map(show).collect(),
            Some(value) => vec![show(value)],
        };
        let mut title = format!("{title}:");
        for line in values.iter().flat_map(|value| value.lines()) {
            lines.push(format!("{}\t{line}", std::mem::take(&mut title)));
        }
    }
    align_to(0, &lines)
}
