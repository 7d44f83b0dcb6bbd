//! `ps`.

use crate::commands::cluster_list;
use crate::format::types::Type;
use crate::format::{
    Column, Listing, Template, ago, created_at, ellipsis, human_size_short, lists, ports, short_id,
    short_image, unescape,
};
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
        path: &["container", "ls"],
        also: &[&["ps"], &["container", "ps"], &["container", "list"]],
        about: "List running containers, or all with --all",
        args: |c| {
            Listing::args(c)
                .arg(switch("all", "Include containers that are not running").short('a'))
                .arg(one("last", "int", "Show the N newest containers, running or not").short('n'))
                .arg(switch("latest", "Show the newest container, running or not").short('l'))
                .arg(switch("size", "Add a column with disk usage").short('s'))
        },
        run: |s, m| Box::pin(ls(s, m)),
    }
}

async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let limit = if on(m, "latest") {
        Some("1")
    } else {
        text(m, "last")
    }
    .unwrap_or_default();
    let mut format = lists::CONTAINERS.format(m);
    let sample = rows(&[Json::Null], false, false).remove(0);
    Template::parse(&unescape(&format))?.check_fields(Type::Row, &sample)?;
    // Measuring is slow, so it needs the flag or a template that prints the result.
    let prints_size = format.contains(".Size") || is_docker() && format.replace(' ', "").contains("json.}}");
    let sized = if given(m, "size") {
        on(m, "size")
    } else {
        prints_size
    };
    match text(m, "format") {
        Some(_) if on(m, "quiet") => warn_ignored("format", "--quiet prints only IDs"),
        Some("raw") if sized => format += "size: {{.Size}}\n",
        _ => {}
    }
    let all = query(
        "/containers/json",
        &[
            ("all", flag(m, "all")),
            ("limit", limit),
            ("size", if sized { "1" } else { "" }),
            ("filters", &filters(m)?),
        ],
    );
    let found: Vec<Json> = cluster_list::get(s, &all).await?;
    let rows = rows(&found, m.get_flag("no-trunc"), sized);
    let mut columns = vec![
        Column("CONTAINER ID", "ID"),
        Column("IMAGE", "Image"),
        Column("COMMAND", "Command"),
        Column("CREATED", "RunningFor"),
        Column("STATUS", "Status"),
        Column("PORTS", "Ports"),
        Column("NAMES", "Names"),
    ];
    if on(m, "size") {
        columns.push(Column("SIZE", "Size"));
    }
    lists::CONTAINERS.show_as(&format, &columns, rows)
}

/// What `--format` knows of each container; `whole` is uncut, `sized` asked for the whole size too.
pub fn rows(found: &[Json], whole: bool, sized: bool) -> Vec<Json> {
    let row = |c: &Json| {
        let id = c["Id"].text();
        let command = ellipsis(c["Command"].text(), if whole { usize::MAX } else { 20 });
        let is_short = is_docker() && !whole;
        let names = c["Names"].texts();
        // Names that linked containers give it are shown with --no-trunc only. One of another node has only NODE/NAME.
        let names = names.map(|n| n.trim_start_matches('/'));
        let all = whole || names.clone().all(|n| n.contains('/'));
        let names = names.filter(|n| all || !n.contains('/'));
        let mounts = || c["Mounts"].items();
        let sources = mounts().filter_map(|x| x["Name"].as_str().or(x["Source"].as_str()));
        let sources = sources.map(|source| ellipsis(source, if is_short { 15 } else { usize::MAX }));
        let networks = c["NetworkSettings"]["Networks"].as_object();
        json!({
            "ID": if whole { id.to_owned() } else { short_id(id) },
            "Image": if is_short { image(c) } else { c["Image"].text().to_owned() },
            "Command": if is_docker() { format!("{command:?}") } else { format!("\"{command}\"") },
            "CreatedAt": created_at(c["Created"].as_i64().unwrap_or(0)),
            "RunningFor": ago(c["Created"].as_i64().unwrap_or(0)),
            "Status": c["Status"],
            "State": c["State"],
            "Ports": ports::of_container(&c["Ports"]),
            "Names": names.collect::<Vec<_>>().join(","),
            "Labels": c["Labels"],
            "Mounts": sources.collect::<Vec<_>>().join(","),
            "Networks": networks.map(|n| n.keys().cloned().collect::<Vec<_>>().join(",")).unwrap_or_default(),
            "Platform": c["ImageManifestDescriptor"]["platform"],
            "LocalVolumes": mounts().filter(|x| x["Driver"] == "local").count().to_string(),
            "Size": size(c, sized),
        })
    };
    found.iter().map(row).collect()
}

fn size(c: &Json, asked: bool) -> String {
    let written = c["SizeRw"].number();
    match c["SizeRootFs"].as_f64() {
        Some(whole) if whole > 0.0 && asked => {
            format!(
                "{} (virtual {})",
                human_size_short(written),
                human_size_short(whole)
            )
        }
        _ => human_size_short(written),
    }
}

fn image(container: &Json) -> String {
    match container["Image"].text() {
        "" => "<no image>".into(),
        id if short_id(id) == short_id(container["ImageID"].text()) => short_id(id),
        name => short_image(name).into(),
    }
}
