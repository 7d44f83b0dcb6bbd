//! `system prune`: containers, networks, volumes where asked for, images, build cache.

use crate::commands::container::prune::{post, request, show_deleted, sure};
use crate::format::human_size;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Result, bail};
use clap::ArgMatches;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["system", "prune"],
        also: &[],
        about: "Delete stopped containers, unused networks, untagged images and build cache",
        args: |c| {
            c.arg(switch("all", "Also delete tagged images that no container uses").short('a'))
                .arg(many(
                    "filter",
                    "Delete only objects that match this filter (KEY=VALUE, such as label=team=web)",
                ))
                .arg(switch("force", "Do not ask before deleting").short('f'))
                .arg(switch("volumes", "Also delete unused anonymous volumes"))
        },
        run: |s, m| Box::pin(prune(s, m)),
    }
}

async fn prune(s: &Session, m: &ArgMatches) -> Result<u8> {
    let given = list(m, "filter");
    let volumes = on(m, "volumes");
    let mut all_filters = crate::settings::prune_filters(&given)?;
    all_filters.sort();
    if volumes && all_filters.iter().any(|f| f.starts_with("until=")) {
        bail!("ERROR: The \"until\" filter is not supported with \"--volumes\"");
    }
    if !sure(m, &warning(on(m, "all"), volumes, &all_filters))? {
        return Ok(0);
    }
    let mut kinds = vec![
        ("containers", "ContainersDeleted", "Deleted Containers:"),
        ("networks", "NetworksDeleted", "Deleted Networks:"),
    ];
    if volumes {
        kinds.push(("volumes", "VolumesDeleted", "Deleted Volumes:"));
    }
    kinds.push(("images", "ImagesDeleted", "Deleted Images:"));
    kinds.push(("build", "CachesDeleted", "Deleted build cache objects:"));
    let mut space = 0.0;
    for (kind, key, title) in kinds {
        let mut wanted = given.clone();
        if kind == "images" {
            wanted.push(format!("dangling={}", !on(m, "all")));
        }
        let report = match kind {
            "build" => post(s, &format!("/build/prune?all={}", on(m, "all")), &wanted).await?,
            _ => request(s, kind, &wanted).await?,
        };
        show_deleted(&report, key, title);
        space += report["SpaceReclaimed"].number();
    }
    println!("Total reclaimed space: {}", human_size(space));
    Ok(0)
}

fn warning(all: bool, volumes: bool, filters: &[String]) -> String {
    let mut lines = vec![
        "This will remove:",
        "  - all stopped containers",
        "  - all networks not used by at least one container",
    ];
    if volumes {
        lines.push("  - all anonymous volumes not used by at least one container");
    }
    lines.push(match all {
        true => "  - all images without at least one container associated to them",
        false => "  - all dangling images",
    });
    lines.push(match all {
        true => "  - all build cache",
        false => "  - unused build cache",
    });
    let mut text = lines.join("\n") + "\n";
    if !filters.is_empty() {
        text += "\n  Items to be pruned will be filtered with:\n";
        for filter in filters {
            text += &format!("  - {filter}\n");
        }
    }
    text
}
