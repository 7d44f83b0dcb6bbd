//! `top`.

use crate::format::align_to;
use crate::json::JsonExt;
use crate::leaf::Leaf;
use crate::parse::*;
use clap::Arg;
use serde_json::Value as Json;
use shoal_api_client::query;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["container", "top"],
        also: &[&["top"]],
        about: "List a container's processes",
        args: |c| {
            container_and_words(
                c,
                Arg::new("options")
                    .value_name("ps OPTIONS")
                    .num_args(0..)
                    .allow_hyphen_values(true),
            )
        },
        run: |s, m| {
            Box::pin(async move {
                let path = format!("/containers/{}/top", object(m, "name")?);
                let top: Json = s
                    .client
                    .get(&query(&path, &[("ps_args", &words_after_container(m).join(" "))]))
                    .await?;
                let row = |r: &Json| -> String {
                    let cells = r.items();
                    cells.map(|c| c.text()).collect::<Vec<_>>().join("\t")
                };
                let mut rows = vec![row(&top["Titles"])];
                rows.extend(top["Processes"].items().map(row));
                print!("{}", align_to(20, &rows));
                Ok(0)
            })
        },
    }
}
