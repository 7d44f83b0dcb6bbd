//! `tag`, `rmi`, `history`, `image inspect`, `image prune`.

use super::args;
use crate::commands::container::{inspect, prune};
use crate::format::{
    Column, Listing, ago, created_at, ellipsis, human_size, human_size_short, lists, short_id, times,
};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::ArgMatches;
use http::Method;
use serde_json::{Value as Json, json};
use shoal_api_client::{Body, query};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["image", "tag"],
            also: &[&["tag"]],
            about: "Give an image another name",
            args: |c| {
                c.arg(positional("source", "SOURCE_IMAGE[:TAG]"))
                    .arg(positional("target", "TARGET_IMAGE[:TAG]"))
            },
            run: |s, m| {
                Box::pin(async move {
                    let target = args::with_tag(required(m, "target")?);
                    shoal_node_core_image::Reference::parse(&target)?;
                    let (repo, tag) = target.rsplit_once(':').unwrap_or((&target, "latest"));
                    let path = format!("/images/{}/tag", object(m, "source")?);
                    s.client
                        .post(&query(&path, &[("repo", repo), ("tag", tag)]))
                        .await?;
                    Ok(0)
                })
            },
        },
        Leaf {
            path: &["image", "rm"],
            also: &[&["rmi"], &["image", "remove"]],
            about: "Remove image tags, and delete an image when its last tag is removed",
            args: |c| {
                names(c, "IMAGE")
                    .arg(
                        switch(
                            "force",
                            "Remove an image even if it has several tags or a stopped container uses it",
                        )
                        .short('f'),
                    )
                    .arg(switch("no-prune", "Keep untagged parent images"))
                    .arg(args::platform_arg("Remove only this platform of the image"))
            },
            run: |s, m| Box::pin(rm(s, m)),
        },
        Leaf {
            path: &["image", "inspect"],
            also: &[],
            about: "Print the configuration and layers of images as JSON",
            args: |c| inspect::args(c).arg(one("platform", "string", "Show this platform of the image")),
            run: |s, m| Box::pin(inspect::print(s, m, &["image"])),
        },
        Leaf {
            path: &["image", "history"],
            also: &[&["history"]],
            about: "List the steps that built an image",
            args: |c| {
                name(Listing::unfiltered_args(c), "IMAGE")
                    .arg(
                        switch(
                            "human",
                            "Print ages and rounded sizes; =false prints times and bytes",
                        )
                        .short('H')
                        .default_value("true"),
                    )
                    .arg(one("platform", "string", "Show this platform of the image"))
            },
            run: |s, m| Box::pin(history(s, m)),
        },
        Leaf {
            path: &["image", "prune"],
            also: &[],
            about: "Delete untagged images that no container uses",
            args: |c| {
                prune::args(c)
                    .arg(switch("all", "Also delete tagged images that no container uses").short('a'))
            },
            run: |s, m| {
                Box::pin(async move {
                    let warning = match on(m, "all") {
                        true if is_docker() => {
                            "This will remove all images without at least one container associated to them."
                        }
                        true => "This will remove every image that no container uses, tagged or not.",
                        false => "This will remove all dangling images.",
                    };
                    if !prune::sure(m, warning)? {
                        return Ok(0);
                    }
                    let mut wanted = list(m, "filter");
                    wanted.push(format!("dangling={}", !on(m, "all")));
                    let report = prune::request(s, "images", &wanted).await?;
                    match is_docker() {
                        true => prune::show_deleted(&report, "ImagesDeleted", "Deleted Images:"),
                        false => report["ImagesDeleted"].items().for_each(show),
                    }
                    println!(
                        "Total reclaimed space: {}",
                        human_size(report["SpaceReclaimed"].number())
                    );
                    Ok(0)
                })
            },
        },
    ]
}

fn show(item: &Json) {
    for (key, word) in [("Untagged", "Untagged"), ("Deleted", "Deleted")] {
        if let Some(what) = item[key].as_str().filter(|w| !w.is_empty()) {
            println!("{word}: {what}");
        }
    }
}

async fn rm(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mut code = 0;

    let platforms = args::platforms(m, "platforms")?;
    for image in list(m, "names") {
        let removed = async {
            let path = query(
                &format!("/images/{}", segment(&image)?),
                &[("force", flag(m, "force")), ("noprune", flag(m, "no-prune"))],
            );
            let path = args::with_query(&path, &platforms);
            s.client
                .json::<Vec<Json>>(Method::DELETE, &path, Body::Empty)
                .await
        };
        match removed.await {
            Ok(items) => items.iter().for_each(show),
            Err(e) => {
                eprintln!("{e}");
                code |= u8::from(
                    !(is_docker() && on(m, "force") && (image.is_empty() || e.status() == Some(404))),
                );
            }
        }
    }
    Ok(code)
}

/// Reproducible builds set earlier times than this, 2000-01-01, which say nothing about the age.
const EARLIEST_BUILD: i64 = 946_684_800;

async fn history(s: &Session, m: &ArgMatches) -> Result<u8> {
    let path = format!("/images/{}/history", object(m, "name")?);
    let path = args::with_query(&path, &args::platforms(m, "platform")?);
    let layers: Vec<Json> = s.client.get(&path).await?;
    let whole = m.get_flag("no-trunc");
    let rows = layers
        .iter()
        .map(|l| {
            let id = l["Id"].text();
            let created = l["Created"].as_i64().unwrap_or(0);
            let exact = times::format_unix(created, 0, times::RFC3339);
            let step = l["CreatedBy"].text().replace('\t', " ");
            let mut row = json!({
                "ID": if whole || !id.starts_with("sha256:") { id.to_owned() } else { short_id(id) },
                "CreatedAt": if is_docker() { exact.clone() } else { created_at(created) },
                "CreatedSince": if created > EARLIEST_BUILD { ago(created) } else { "N/A".into() },
                "CreatedBy": if whole { step } else { ellipsis(&step, 45) },
                "Size": human_size_short(l["Size"].number()),
                "Comment": l["Comment"],
            });
            if !on(m, "human") {
                row["CreatedSince"] = exact.into();
                row["Size"] = l["Size"].to_string().into();
            }
            row
        })
        .collect();
    let columns = &[
        Column("IMAGE", "ID"),
        Column(
            if on(m, "human") || lists::PLAIN.format(m) != "table" {
                "CREATED"
            } else {
                "CREATED AT"
            },
            "CreatedSince",
        ),
        Column("CREATED BY", "CreatedBy"),
        Column("SIZE", "Size"),
        Column("COMMENT", "Comment"),
    ];
    lists::PLAIN.show(m, columns, rows)
}
