//! `shoal plugin …`.

mod cluster;
mod install;
mod privileges;
mod publish;

use crate::commands::container::inspect;
use crate::format::{Column, Listing, ellipsis, lists, short_id};
use crate::leaf::Leaf;
use crate::parse::*;
use crate::stand_in::is_docker;
use clap::Arg;
use serde_json::{Value as Json, json};
use shoal_api_client::query;

pub fn leaves() -> Vec<Leaf> {
    let mut all = vec![
        Leaf {
            path: &["plugin", "ls"],
            also: &[&["plugin", "list"]],
            about: "List plugins",
            args: |c| {
                Listing::args(c).arg(cluster::arg(
                    "List the plugins of the swarm, with their state on each node",
                ))
            },
            run: |s, m| {
                Box::pin(async move {
                    if on(m, "cluster") {
                        return cluster::ls(s, m).await;
                    }
                    let path = query("/plugins", &[("filters", &filters(m)?)]);
                    let found: Vec<Json> = s.client.get(&path).await?;
                    let whole = m.get_flag("no-trunc");
                    let row = |p: &Json| {
                        let id = p["Id"].as_str().unwrap_or_default();
                        let about = p["Config"]["Description"]
                            .as_str()
                            .unwrap_or_default()
                            .replace(['\n', '\r'], "");
                        let about = if whole || !is_docker() {
                            about
                        } else {
                            ellipsis(&about, 45)
                        };
                        json!({
                            "ID": if whole { id.to_owned() } else { short_id(id) },
                            "Name": p["Name"], "Description": about,
                            "Enabled": p["Enabled"], "PluginReference": p["PluginReference"],
                        })
                    };
                    let columns = &[
                        Column("ID", "ID"),
                        Column("NAME", "Name"),
                        Column("DESCRIPTION", "Description"),
                        Column("ENABLED", "Enabled"),
                    ];
                    lists::PLUGINS.show(m, columns, found.iter().map(row).collect())
                })
            },
        },
        Leaf {
            path: &["plugin", "inspect"],
            also: &[],
            about: "Print the settings of plugins as JSON",
            args: inspect::args,
            run: |s, m| Box::pin(inspect::print(s, m, &["plugin"])),
        },
        Leaf {
            path: &["plugin", "rm"],
            also: &[&["plugin", "remove"]],
            about: "Delete plugins",
            args: |c| {
                names(c, "PLUGIN")
                    .arg(switch("force", "Delete a plugin even if it is enabled").short('f'))
                    .arg(cluster::arg(
                        "Delete plugins that were installed with --cluster, on every node",
                    ))
            },
            run: |s, m| {
                Box::pin(async move {
                    if on(m, "cluster") {
                        return cluster::rm(s, m).await;
                    }
                    let force = if on(m, "force") { "1" } else { "" };
                    each(&list(m, "names"), |name| async move {
                        let path = query(&format!("/plugins/{}", segment(name)?), &[("force", force)]);
                        s.client.delete(&path).await
                    })
                    .await
                })
            },
        },
        Leaf {
            path: &["plugin", "enable"],
            also: &[],
            about: "Enable a plugin",
            args: |c| {
                names(c, "PLUGIN")
                    .arg(one("timeout", "int", "Seconds to wait for the plugin's socket").default_value("30"))
            },
            run: |s, m| {
                Box::pin(async move {
                    each(&list(m, "names"), |name| async move {
                        let path = query(
                            &format!("/plugins/{}/enable", segment(name)?),
                            &[("timeout", text(m, "timeout").unwrap_or_default())],
                        );
                        s.client.post(&path).await
                    })
                    .await
                })
            },
        },
        Leaf {
            path: &["plugin", "disable"],
            also: &[],
            about: "Disable a plugin",
            args: |c| {
                names(c, "PLUGIN").arg(switch("force", "Disable a plugin even if it is in use").short('f'))
            },
            run: |s, m| {
                Box::pin(async move {
                    let force = if on(m, "force") { "1" } else { "" };
                    each(&list(m, "names"), |name| async move {
                        let path = query(
                            &format!("/plugins/{}/disable", segment(name)?),
                            &[("force", force)],
                        );
                        s.client.post(&path).await
                    })
                    .await
                })
            },
        },
        Leaf {
            path: &["plugin", "set"],
            also: &[],
            about: "Change the settings of a disabled plugin",
            args: |c| {
                name(c, "PLUGIN").arg(
                    Arg::new("settings")
                        .value_name("KEY=VALUE")
                        .num_args(1..)
                        .required(true),
                )
            },
            run: |s, m| {
                Box::pin(async move {
                    let path = format!("/plugins/{}/set", required(m, "name")?);
                    s.client.post_json(&path, &list(m, "settings")).await?;
                    Ok(0)
                })
            },
        },
    ];
    all.extend(install::leaves());
    all.extend(publish::leaves());
    all
}
