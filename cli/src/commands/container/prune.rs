//! `container prune`, and the question that every prune asks.

use crate::format::human_size;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::Result;
use clap::{ArgMatches, Command};
use http::Method;
use serde_json::Value as Json;
use shoal_api_client::Body;
use std::io::Write;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "prune"],
        also: &[],
        about: "Delete every stopped container",
        args,
        run: |s, m| {
            Box::pin(async move {
                if !sure(m, "This will remove all stopped containers.")? {
                    return Ok(0);
                }
                let report = request(s, "containers", &list(m, "filter")).await?;
                show(&report, "ContainersDeleted", "Deleted Containers:");
                Ok(0)
            })
        },
    }
}

pub fn args(command: Command) -> Command {
    command
        .arg(switch("force", "Do not ask before deleting").short('f'))
        .arg(many(
            "filter",
            "Delete only objects that match this filter (KEY=VALUE, such as label=team=web)",
        ))
}

/// Prunes the objects of `kind` that match the filters, and returns the daemon's report.
pub async fn request(s: &Session, kind: &str, filters: &[String]) -> Result<Json> {
    post(s, &format!("/{kind}/prune"), filters).await
}

pub async fn post(s: &Session, path: &str, filters: &[String]) -> Result<Json> {
    // An unset variable must not widen a deletion.
    anyhow::ensure!(
        filters.iter().all(|filter| !filter.is_empty()),
        "nothing was deleted, because a --filter is empty"
    );
    let path = filtered(path, &crate::settings::prune_filters(filters)?)?;
    Ok(s.client.json(Method::POST, &path, Body::Empty).await?)
}

pub fn sure(m: &ArgMatches, warning: &str) -> Result<bool> {
    confirm(m, &format!("{warning}\n"))
}

/// Like [`sure`], with the question on the warning's line.
pub fn confirm(m: &ArgMatches, warning: &str) -> Result<bool> {
    if on(m, "force") {
        return Ok(true);
    }
    print!("WARNING! {warning}Are you sure you want to continue? [y/N] ");
    std::io::stdout().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(answer.trim().eq_ignore_ascii_case("y"))
}

pub fn show_deleted(report: &Json, key: &str, title: &str) {
    let line = |item: &Json| match (item["Untagged"].text(), item["Deleted"].text()) {
        ("", "") => item.text().to_owned(),
        ("", id) => format!("deleted: {id}"),
        (tag, _) => format!("untagged: {tag}"),
    };
    let lines: Vec<String> = report[key].items().map(line).collect();
    if !lines.is_empty() {
        println!("{title}\n{}\n", lines.join("\n"));
    }
}

pub fn show(report: &Json, key: &str, title: &str) {
    show_deleted(report, key, title);
    println!(
        "Total reclaimed space: {}",
        human_size(report["SpaceReclaimed"].number())
    );
}
