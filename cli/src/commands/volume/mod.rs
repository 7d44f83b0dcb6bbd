//! `shoal volume …`.

mod backup;
mod moving;
pub(super) mod records;
mod writers;

use crate::commands::cluster_list;
use crate::commands::container::{inspect, prune};
use crate::format::{Column, Listing, lists};
use crate::json::JsonExt;
use crate::leaf::Leaf;
use crate::parse::*;
use crate::stand_in::is_docker;
use crate::terminal::is_interactive;
use clap::Arg;
use serde_json::{Value as Json, json};
use shoal_api_types::event::STACK;

pub fn leaves() -> Vec<Leaf> {
    vec![
        backup::backup(),
        backup::restore(),
        moving::leaf(),
        records::locate(),
        records::choose(),
        records::release(),
        Leaf {
            path: &["volume", "create"],
            also: &[],
            about: "Create a volume",
            args: |c| {
                c.arg(Arg::new("name").value_name("VOLUME"))
                    .arg(
                        one("name", "string", "")
                            .id("name-flag")
                            .conflicts_with("name")
                            .hide(true),
                    )
                    .arg(
                        one("driver", "string", "Volume driver: local or a plugin")
                            .short('d')
                            .default_value("local"),
                    )
                    .arg(many("label", "Label (KEY=VALUE)"))
                    .arg(many("opt", "Setting of the driver (KEY=VALUE)").short('o'))
            },
            run: |s, m| {
                Box::pin(async move {
                    let body = json!({
                        "Name": text(m, "name").or(text(m, "name-flag")).unwrap_or_default(), "Driver": text(m, "driver"),
                        "Labels": pairs(&list(m, "label")), "DriverOpts": pairs(&list(m, "opt")),
                    });
                    let made: Json = s.client.submit("/volumes/create", &body).await?;
                    println!("{}", made["Name"].text());
                    Ok(0)
                })
            },
        },
        Leaf {
            path: &["volume", "ls"],
            also: &[&["volume", "list"]],
            about: "List volumes",
            args: |c| Listing::untruncated(Listing::args(c)),
            run: |s, m| {
                Box::pin(async move {
                    let found: Json =
                        cluster_list::get(s, &filtered("/volumes", &list(m, "filter"))?).await?;
                    let rows = found["Volumes"]
                        .items()
                        .map(|v| {
                            json!({
                                "Name": v["Name"], "Driver": v["Driver"], "Scope": v["Scope"], "Mountpoint": v["Mountpoint"],
                                "Labels": v["Labels"], "Availability": "N/A", "Group": "N/A", "Links": "N/A", "Size": "N/A", "Status": "N/A",
                            })
                        })
                        .collect();
                    let columns = &[Column("DRIVER", "Driver"), Column("VOLUME NAME", "Name")];
                    lists::VOLUMES.show(m, columns, rows)
                })
            },
        },
        Leaf {
            path: &["volume", "inspect"],
            also: &[],
            about: "Print the settings of volumes as JSON",
            args: inspect::args,
            run: |s, m| Box::pin(inspect::print(s, m, &["volume"])),
        },
        Leaf {
            path: &["volume", "rm"],
            also: &[&["volume", "remove"]],
            about: "Delete volumes and their data",
            args: |c| {
                names(c, "VOLUME").arg(switch("force", "Do not fail if a volume does not exist").short('f'))
            },
            run: |s, m| Box::pin(records::remove(s, m)),
        },
        Leaf {
            path: &["volume", "prune"],
            also: &[],
            about: "Delete anonymous volumes that no container uses",
            args: |c| {
                prune::args(c).arg(
                    switch(
                        "all",
                        "Also delete named volumes that no container or service uses",
                    )
                    .short('a'),
                )
            },
            run: |s, m| {
                Box::pin(async move {
                    let warning = match on(m, "all") {
                        true if is_docker() => {
                            "This will remove all local volumes not used by at least one container."
                        }
                        true => {
                            "This will remove every local volume that no container or service uses, named or not."
                        }
                        false => {
                            "This will remove anonymous local volumes not used by at least one container."
                        }
                    };
                    let mut warning = warning.to_owned();
                    if on(m, "all") && !on(m, "force") && !is_docker() && is_interactive() {
                        let unused: Json = s
                            .client
                            .get(&filtered("/volumes", &["dangling=true".into()])?)
                            .await?;
                        warning += &data_of_stacks(&unused);
                    }
                    if !prune::sure(m, &warning)? {
                        return Ok(0);
                    }
                    let mut wanted = list(m, "filter");
                    if on(m, "all") {
                        wanted.push("all=true".into());
                    }
                    let report = prune::request(s, "volumes", &wanted).await?;
                    for name in report["VolumesKept"].texts() {
                        eprintln!("Kept {name}: a service may need it or its data");
                    }
                    prune::show(&report, "VolumesDeleted", "Deleted Volumes:");
                    Ok(0)
                })
            },
        },
    ]
}

/// The lines of the question of `prune --all` that name the volumes of stacks, which `stack rm` has kept.
fn data_of_stacks(unused: &Json) -> String {
    let line = |volume: &Json| {
        let stack = volume["Labels"][STACK].as_str()?;
        Some(format!("\n  {} (stack {stack})", volume["Name"].text()))
    };
    let mut lines: Vec<String> = unused["Volumes"].items().filter_map(line).collect();
    lines.sort();
    match lines.is_empty() {
        true => String::new(),
        false => format!(
            "\nThat includes this data of stacks, unless a service needs it or a filter excludes it:{}",
            lines.concat()
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prune_names_the_data_of_stacks() {
        let plain = json!({"Name": "scratch", "Labels": null});
        let kept = json!({"Name": "shop_data", "Labels": {STACK: "shop"}});
        assert_eq!(data_of_stacks(&json!({"Volumes": [plain]})), "");
        let lines = data_of_stacks(&json!({"Volumes": [plain, kept]}));
        assert!(lines.ends_with(":\n  shop_data (stack shop)"), "{lines}");
    }
}
