//! `service ls`.

use crate::format::{Column, Listing, lists, ports, short_id};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use serde_json::{Value as Json, json};
use shoal_api_client::query;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["service", "ls"],
        also: &[&["service", "list"]],
        about: "List services",
        args: Listing::args,
        run: |s, m| Box::pin(print(s, m, &[])),
    }
}

pub fn mode_name(mode: &Json) -> &'static str {
    [
        ("Global", "global"),
        ("ReplicatedJob", "replicated job"),
        ("GlobalJob", "global job"),
    ]
    .into_iter()
    .find(|(key, _)| !mode[*key].is_null())
    .map_or("replicated", |(_, name)| name)
}

/// `scope` has filters besides the user's.
pub async fn print(s: &Session, m: &ArgMatches, scope: &[String]) -> Result<u8> {
    let services: Vec<Json> = s
        .client
        .get(&query(
            "/services",
            &[
                ("status", "true"),
                ("filters", &filters_of(&[&list(m, "filter"), scope].concat())?),
            ],
        ))
        .await?;
    let rows: Vec<Json> = services
        .iter()
        .map(|x| {
            let kind = mode_name(&x["Spec"]["Mode"]);
            let id = match m.get_flag("no-trunc") {
                true => x["ID"].text().to_owned(),
                false => short_id(x["ID"].text()),
            };
            let status = &x["ServiceStatus"];
            let count = |key: &str| status[key].as_u64().unwrap_or(0);
            let image = x["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"].text();
            let is_scheduled = !x["Spec"]["Labels"][shoal_node_core_schedule::cron::LABEL].is_null();
            let remark = match is_scheduled {
                _ if is_docker() => docker_remark(x),
                _ if x["Stopped"] == true => " (stopped)".into(),
                true => " (scheduled)".into(),
                false => String::new(),
            };
            json!({
                "ID": id, "Name": x["Spec"]["Name"], "Mode": kind,
                "Replicas": format!("{}/{}{remark}", count("RunningTasks"), count("DesiredTasks")),
                "Image": super::image_origin::column(image, m.get_flag("no-trunc") || m.contains_id("format")),
                "Ports": ports::of_service(&x["Endpoint"]["Ports"]),
            })
        })
        .collect();
    let columns = &[
        Column("ID", "ID"),
        Column("NAME", "Name"),
        Column("MODE", "Mode"),
        Column("REPLICAS", "Replicas"),
        Column("IMAGE", "Image"),
        Column("PORTS", "Ports"),
    ];
    lists::SERVICES.show(m, columns, rows)
}

/// The text that Docker prints after the numbers of replicas.
fn docker_remark(service: &Json) -> String {
    let (spec, status) = (&service["Spec"], &service["ServiceStatus"]);
    let completed = status["CompletedTasks"].number();
    let total = match (
        mode_name(&spec["Mode"]),
        spec["TaskTemplate"]["Placement"]["MaxReplicas"].as_u64(),
    ) {
        ("replicated job", _) => spec["Mode"]["ReplicatedJob"]["TotalCompletions"].number(),
        ("global job", _) => status["DesiredTasks"].number() + completed,
        ("replicated", Some(limit @ 1..)) => return format!(" (max {limit} per node)"),
        _ => return String::new(),
    };
    format!(" ({completed}/{total} completed)")
}
