//! `images`.

use crate::commands::cluster_list;
use crate::format::{Column, Listing, ago, created_at, human_size, human_size_short, lists, short_id};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use clap::{Arg, ArgMatches};
use serde_json::{Value as Json, json};
use shoal_api_client::query;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["image", "ls"],
        also: &[&["images"], &["image", "list"]],
        about: "List images",
        args: |c| {
            Listing::args(c)
                .arg(switch("all", "Include the intermediate images of builds").short('a'))
                .arg(switch("digests", "Add a column with registry digests"))
                .arg(switch("tree", "Show the platforms of each image below it"))
                .arg(Arg::new("repository").value_name("REPOSITORY[:TAG]"))
        },
        run: |s, m| Box::pin(ls(s, m)),
    }
}

async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mut wanted = list(m, "filter");
    if let Some(repository) = text(m, "repository") {
        wanted.push(format!("reference={repository}"));
    }
    let all = flag(m, "all");
    let tree = on(m, "tree");
    let path = query(
        "/images/json",
        &[
            ("all", all),
            ("filters", &filters_of(&wanted)?),
            ("manifests", if tree { "1" } else { "" }),
        ],
    );
    let found: Vec<Json> = cluster_list::get(s, &path).await?;
    let whole = m.get_flag("no-trunc");
    if tree {
        for flag in ["quiet", "format", "digests"]
            .into_iter()
            .filter(|flag| given(m, flag))
        {
            warn_ignored(flag, "--tree has its own layout");
        }
        super::tree::print(&found, whole);
        return Ok(0);
    }
    let mut format = lists::IMAGES.format(m);
    let names_digest = format.contains("{{.Digest}}");
    if is_docker() && on(m, "digests") && !names_digest {
        match format.strip_prefix("table") {
            Some("") => {}
            Some(_) => format += "\t{{.Digest}}",
            None if text(m, "format") == Some("raw") => {
                format = format.replace("\nimage_id", "\ndigest: {{.Digest}}\nimage_id")
            }
            None => {}
        }
    }
    let digests = match is_docker() {
        _ if on(m, "digests") => Digests::All,
        true if names_digest => Digests::OfTags,
        true => Digests::None,
        false => Digests::First,
    };
    let mut rows = Vec::new();
    for image in &found {
        let id = image["Id"].text();
        let containers = image["Containers"]
            .as_u64()
            .map_or("N/A".into(), |count| count.to_string());
        for [repository, tag, digest] in references(image, digests) {
            let mut row = json!({
                "ID": if whole { id.to_owned() } else { short_id(id) },
                "Repository": repository, "Tag": tag,
                "Digest": digest,
                "CreatedSince": ago(image["Created"].as_i64().unwrap_or(0)),
                "CreatedAt": created_at(image["Created"].as_i64().unwrap_or(0)),
                "Containers": containers, "SharedSize": "N/A", "UniqueSize": "N/A",
                "VirtualSize": human_size(image["Size"].number()),
                "Size": human_size_short(image["Size"].number()),
            });
            if let Some(node) = image.get("Node") {
                row["Node"] = node.clone();
            }
            rows.push(row);
        }
    }
    let mut columns = vec![
        Column("REPOSITORY", "Repository"),
        Column("TAG", "Tag"),
        Column("IMAGE ID", "ID"),
        Column("CREATED", "CreatedSince"),
        Column("SIZE", "Size"),
    ];
    if on(m, "digests") {
        columns.insert(2, Column("DIGEST", "Digest"));
    }
    if found.iter().any(|image| image.get("Node").is_some()) {
        columns.push(Column("NODE", "Node"));
    }
    lists::IMAGES.show_as(&format, &columns, rows)
}

const NONE: &str = "<none>";

/// The digests of a repository that get a row.
#[derive(Clone, Copy)]
enum Digests {
    All,
    First,
    /// All, if the repository has a tag.
    OfTags,
    None,
}

/// Returns the repository, tag and digest of each row of an image.
fn references(image: &Json, wanted: Digests) -> Vec<[&str; 3]> {
    let digests = image["RepoDigests"]
        .texts()
        .filter_map(|name| name.split_once('@'));
    let tags = image["RepoTags"].texts().filter(|name| !name.contains('@'));
    let mut names: Vec<_> = tags
        .map(|name| name.rsplit_once(':').unwrap_or((name, NONE)))
        .collect();
    for (repository, _) in digests.clone() {
        if names.iter().all(|name| name.0 != repository) {
            names.push((repository, NONE));
        }
    }
    let mut rows = Vec::new();
    for (repository, tag) in names {
        let own = digests
            .clone()
            .filter(|digest| digest.0 == repository)
            .map(|digest| digest.1);
        let mut shown: Vec<&str> = match wanted {
            Digests::OfTags | Digests::None if tag == NONE => vec![""],
            Digests::All | Digests::OfTags => own.collect(),
            Digests::First => own
                .chain(digests.clone().map(|digest| digest.1))
                .take(1)
                .collect(),
            Digests::None => Vec::new(),
        };
        if shown.is_empty() {
            shown.push(NONE);
        }
        rows.extend(shown.into_iter().map(|digest| [repository, tag, digest]));
    }
    if rows.is_empty() {
        rows.push([NONE; 3]);
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_pulled_by_digest_keeps_its_repository() {
        let image = json!({"RepoTags": ["a:1"], "RepoDigests": ["r:5000/b@sha256:2", "a@sha256:1"]});
        assert_eq!(
            references(&image, Digests::First),
            [["a", "1", "sha256:1"], ["r:5000/b", NONE, "sha256:2"]]
        );
        assert_eq!(references(&json!({}), Digests::All), [[NONE; 3]]);
    }
}
