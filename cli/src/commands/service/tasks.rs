//! Tasks as `service ps` and `node ps` list them.

use crate::format::{Column, ellipsis, lists, lower_title, natural_key, ports, short_id, since_now, times};
use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::{filtered, on};
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use std::cmp::Reverse;
use std::collections::HashMap;

pub async fn print(s: &Session, m: &ArgMatches, wanted: &[String]) -> Result<u8> {
    let mut tasks: Vec<Json> = s.client.get(&filtered("/tasks", wanted)?).await?;
    let nodes = names_by_id(s, m, "/nodes", "/Description/Hostname").await?;
    let services = names_by_id(s, m, "/services", "/Spec/Name").await?;
    // Docker's `service ps -q` prints whole IDs, unlike its `node ps -q` and `stack ps -q`.
    let is_of_services = wanted.iter().any(|filter| filter.starts_with("service="));
    let whole = on(m, "no-trunc") || is_docker() && is_of_services && on(m, "quiet");
    let format = lists::TASKS.format(m);
    let named = |t: &Json| {
        let field = |key: &str| t[key].text().to_owned();
        let service = services
            .get(&field("ServiceID"))
            .cloned()
            .unwrap_or_else(|| field("ServiceID"));
        match t["Slot"].as_u64().filter(|s| *s > 0) {
            Some(slot) => format!("{service}.{slot}"),
            None => format!("{service}.{}", field("NodeID")),
        }
    };
    // By name, the newest first: older tasks of a slot hang below its present one.
    tasks.sort_by_cached_key(|t| {
        (
            natural_key(&named(t)),
            Reverse(times::parse(t["CreatedAt"].text())),
        )
    });
    let mut last = String::new();
    let mut rows = Vec::new();
    for t in &tasks {
        let name = named(t);
        let id = t["ID"].text();
        let status = &t["Status"];
        let shown = if name == last && (format.starts_with("table") || !is_docker()) {
            format!(" \\_ {name}")
        } else {
            name.clone()
        };
        last = name;
        let error = status["Err"].text();
        let error = ellipsis(error, if whole { usize::MAX } else { 30 });
        let node = t["NodeID"].text();
        let image = match t["Spec"]["ContainerSpec"]["Image"].text() {
            image if whole && is_docker() => image.to_owned(),
            image => super::image_origin::column(image, whole || m.contains_id("format")),
        };
        rows.push(json!({
            "ID": if whole { id.to_owned() } else { short_id(id) }, "Name": shown,
            "Image": image,
            "ResolvedImage": super::image_origin::of_task(t, whole),
            "Node": nodes.get(node).map_or(node, String::as_str),
            "DesiredState": lower_title(t["DesiredState"].text()),
            "CurrentState": format!("{} {} ago", lower_title(status["State"].text()), since_now(status["Timestamp"].text()).to_lowercase()),
            "Error": if error.is_empty() { String::new() } else { format!("\"{error}\"") },
            "StopReason": status["StopReason"].text(),
            "Ports": ports::of_task(status["PortStatus"]["Ports"].items()),
        }));
    }
    let columns = &[
        Column("ID", "ID"),
        Column("NAME", "Name"),
        Column("IMAGE", "Image"),
        Column("NODE", "Node"),
        Column("DESIRED STATE", "DesiredState"),
        Column("CURRENT STATE", "CurrentState"),
        Column("ERROR", "Error"),
        Column("PORTS", "Ports"),
        Column("RESOLVED IMAGE", "ResolvedImage"),
    ];
    lists::TASKS.show_as(&format, columns, rows)
}

/// The names at the JSON pointer `name` of the objects that `path` lists; none with `--no-resolve`.
async fn names_by_id(s: &Session, m: &ArgMatches, path: &str, name: &str) -> Result<HashMap<String, String>> {
    if on(m, "no-resolve") {
        return Ok(HashMap::new());
    }
    let objects: Vec<Json> = s.client.get(path).await?;
    let entry = |object: &Json| Some((object["ID"].text().into(), object.pointer(name)?.text().into()));
    Ok(objects.iter().filter_map(entry).collect())
}
