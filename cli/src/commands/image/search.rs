//! `search`.

use crate::format::{Column, Listing, ellipsis};
use crate::json::JsonExt;
use crate::leaf::Leaf;
use crate::parse::*;
use crate::stand_in::is_docker;
use http::Method;
use serde_json::{Value as Json, json};
use shoal_api_client::{Body, query};

pub fn leaf() -> Leaf {
    Leaf {
        path: &["search"],
        also: &[],
        about: "Find images in a registry that supports search",
        args: |c| {
            Listing::args(c)
                .arg(one("limit", "int", "Show at most this many results"))
                .arg(positional("term", "TERM"))
        },
        run: |s, m| {
            Box::pin(async move {
                let term = required(m, "term")?;
                let path = query(
                    "/images/search",
                    &[
                        ("term", term),
                        ("limit", text(m, "limit").unwrap_or_default()),
                        ("filters", &filters(m)?),
                    ],
                );
                let headers = super::args::auth(term);
                let found: Vec<Json> = s
                    .client
                    .json_with(Method::GET, &path, Body::Empty, headers)
                    .await?;
                let whole = m.get_flag("no-trunc");
                let is_json = is_docker() && matches!(text(m, "format"), Some("json" | "{{json .}}"));
                let [yes, no] = if is_json { ["true", "false"] } else { ["[OK]", ""] };
                let rows = found.iter().map(|hit| {
                    let description = hit["description"].text().replace(['\n', '\r'], " ");

                    json!({
                        "Name": hit["name"],
                        "Description": if whole { description } else { ellipsis(&description, 45) },
                        "StarCount": hit["star_count"].to_string(),
                        "IsOfficial": if hit["is_official"] == true { yes } else { no },
                    })
                });
                let columns = &[
                    Column("NAME", "Name"),
                    Column("DESCRIPTION", "Description"),
                    Column("STARS", "StarCount"),
                    Column("OFFICIAL", "IsOfficial"),
                ];
                Listing::show(m, columns, "Name", rows.collect())
            })
        },
    }
}
