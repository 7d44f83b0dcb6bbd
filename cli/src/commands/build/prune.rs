//! `builder prune`.

use crate::commands::container::prune;
use crate::format::bytes_of;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::Result;
use clap::ArgMatches;
use shoal_api_client::query;

const LIMITS: [(&str, &str); 3] = [
    ("reserved-space", "Keep this much of the cache, such as 10g"),
    ("max-used-space", "Delete until the cache is no larger than this"),
    ("min-free-space", "Delete until the disk has this much free space"),
];

pub fn leaf() -> Leaf {
    Leaf {
        path: &["builder", "prune"],
        also: &[],
        about: "Delete unused build cache",
        args: |c| {
            prune::args(c)
                .mut_arg("filter", |arg| {
                    arg.help("Delete only what matches this filter, such as until=24h")
                })
                .arg(switch("all", "Delete all of the cache that no running build uses").short('a'))
                .args(LIMITS.map(|(flag, help)| one(flag, "bytes", help)))
                .mut_arg("reserved-space", |arg| arg.visible_alias("keep-storage"))
        },
        run: |s, m| Box::pin(run(s, m)),
    }
}

async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mut path = query("/build/prune", &[("all", flag(m, "all"))]);
    for (limit, _) in LIMITS {
        if let Some(size) = text(m, limit) {
            path = query(&path, &[(limit, &bytes_of(size)?.to_string())]);
        }
    }
    let which = if on(m, "all") { "all" } else { "all dangling" };
    if prune::confirm(m, &format!("This will remove {which} build cache. "))? {
        let report = prune::post(s, &path, &list(m, "filter")).await?;
        prune::show(&report, "CachesDeleted", "Deleted build cache objects:");
    }
    Ok(0)
}
