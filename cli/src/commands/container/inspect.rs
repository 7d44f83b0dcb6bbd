//! `inspect`, for containers and for whatever has the name.

use crate::commands::image::args::{platform, with_query};
use crate::format::Template;
use crate::format::types::{self, Type};
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::{ArgMatches, Command};
use serde_json::Value as Json;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["inspect"],
        also: &[],
        about: "Print any object as JSON, by name or ID",
        args: |c| {
            container_args(c).arg(one(
                "type",
                "string",
                "Look only for this type, such as container or image",
            ))
        },
        run: |s, m| {
            Box::pin(async move {
                let kinds: Vec<&str> = match text(m, "type") {
                    Some(kind) => vec![kind],
                    None => vec![
                        "container",
                        "image",
                        "network",
                        "volume",
                        "node",
                        "service",
                        "task",
                        "secret",
                        "config",
                        "plugin",
                    ],
                };
                print(s, m, &kinds).await
            })
        },
    }
}

pub fn container_args(command: Command) -> Command {
    args(command.arg(switch("size", "Include the disk usage of containers").short('s')))
}

pub fn args(command: Command) -> Command {
    names(command, "NAME|ID")
        .arg(
            switch("verbose", "Include the services and tasks of a swarm network")
                .short('v')
                .hide(true),
        )
        .arg(one("format", "string", "Output format: 'json' or a Go template").short('f'))
}

fn path(kind: &str, name: &str) -> String {
    match kind {
        "container" => format!("/containers/{name}/json"),
        "image" => format!("/images/{name}/json"),
        "network" => format!("/networks/{name}"),
        "volume" => format!("/volumes/{name}"),
        "plugin" => format!("/plugins/{name}/json"),
        kind => format!("/{kind}s/{name}"),
    }
}

/// By four spaces, as docker indents.
fn indented(found: &[Json]) -> Result<String> {
    let mut out = Vec::new();
    let pretty = serde_json::ser::PrettyFormatter::with_indent(b"    ");
    serde::Serialize::serialize(
        found,
        &mut serde_json::Serializer::with_formatter(&mut out, pretty),
    )?;
    Ok(String::from_utf8(out)?)
}

fn template_type(kind: &str) -> Type {
    match kind {
        "config" => types::CONFIG,
        "container" => types::CONTAINER,
        "image" => types::IMAGE,
        "network" => types::NETWORK,
        "node" => types::NODE,
        "plugin" => types::PLUGIN,
        "secret" => types::SECRET,
        "service" => types::SERVICE,
        "task" => types::TASK,
        "volume" => types::VOLUME,
        _ => Type::Any,
    }
}

async fn get(
    s: &Session,
    m: &ArgMatches,
    kind: &str,
    name: &str,
    platform: &[(String, String)],
) -> Result<Json> {
    let query = match kind {
        "container" if on(m, "size") => "?size=1",
        "network" if on(m, "verbose") => "?verbose=true",
        "service" if is_docker() => "?insertDefaults=true",
        _ => "",
    };
    let path = with_query(&(path(kind, &segment(name)?) + query), platform);
    Ok(s.client_for_output().get(&path).await?)
}

/// Looks each name up among `kinds` in turn. Returns the objects and the exit code, and reports missing names.
pub async fn find(s: &Session, m: &ArgMatches, kinds: &[&str]) -> Result<(Vec<(Type, Json)>, u8)> {
    let mut found = Vec::new();
    let mut code = 0;
    if on(m, "verbose") && !kinds.contains(&"network") {
        warn_ignored("verbose", "it applies only to networks");
    }
    // Only images have it.
    let platform = match m.try_get_one::<String>("platform") {
        Ok(Some(name)) => vec![("platform".to_owned(), platform(name)?)],
        _ => Vec::new(),
    };
    for name in list(m, "names") {
        let mut missing = None;
        let before = found.len();
        for kind in kinds {
            match get(s, m, kind, &name, &platform).await {
                Ok(object) => {
                    found.push((template_type(kind), object));
                    break;
                }
                Err(e) => missing = Some(e),
            }
        }
        if found.len() == before {
            code = 1;
            match (kinds, missing) {
                ([_], Some(e)) => eprintln!("{e}"),
                _ => eprintln!("Error: No such object: {name}"),
            }
        }
    }
    Ok((found, code))
}

/// Prints the named objects as a JSON list, or the template over each.
pub async fn print(s: &Session, m: &ArgMatches, kinds: &[&str]) -> Result<u8> {
    let (found, code) = find(s, m, kinds).await?;
    Ok(code | print_objects(text(m, "format"), found)?)
}

/// Returns the exit code. An object for which the template fails does not stop the others.
pub fn print_objects(format: Option<&str>, found: Vec<(Type, Json)>) -> Result<u8> {
    let Some(template) = Template::of_flag(format.filter(|format| *format != "json"))? else {
        let objects: Vec<Json> = found.into_iter().map(|(_, object)| object).collect();
        match format {
            Some("json") => println!("{}", serde_json::to_string(&objects)?),
            _ => println!("{}", indented(&objects)?),
        }
        return Ok(0);
    };
    let mut failures = 0;
    for (kind, object) in &found {
        match template.render(*kind, object) {
            Ok(text) => println!("{text}"),
            Err(error) => {
                eprintln!("{}", crate::exit::error_message(&error));
                failures += 1;
            }
        }
    }
    if failures == found.len() && is_docker() {
        println!();
    }
    Ok(u8::from(failures > 0))
}
