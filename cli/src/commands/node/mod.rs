//! `shoal node …`.

pub mod api;
mod drain;
mod summary;

use crate::commands::container::inspect;
use crate::commands::pretty;
use crate::commands::service::tasks;
use crate::commands::shared_args;
use crate::format::{Column, Listing, lists, lower_title, unix_now};
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::Result;
use api::change;
use clap::{Arg, ArgMatches};
use http::Method;
use serde_json::{Value as Json, json};
use shoal_api_client::query;

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["node", "ls"],
            also: &[&["node", "list"]],
            about: "List the cluster's nodes",
            args: |c| Listing::untruncated(Listing::args(c)),
            run: |s, m| Box::pin(ls(s, m)),
        },
        Leaf {
            path: &["node", "inspect"],
            also: &[],
            about: "Print the settings and state of nodes as JSON",
            args: |c| inspect::args(c).arg(switch("pretty", "Print a summary instead of JSON")),
            run: |s, m| Box::pin(pretty::print(s, m, "node", summary::ROWS)),
        },
        Leaf {
            path: &["node", "ps"],
            also: &[],
            about: "List the tasks of nodes (default: this node)",
            args: |c| {
                Listing::args(c)
                    .arg(Arg::new("names").value_name("NODE").num_args(0..))
                    .arg(switch("no-resolve", "Print IDs instead of names"))
            },
            run: |s, m| {
                Box::pin(async move {
                    let mut nodes = list(m, "names");
                    if nodes.is_empty() {
                        nodes.push("self".into());
                    }
                    let mut wanted = list(m, "filter");
                    let (filters, mut code) = (wanted.len(), 0);
                    for node in nodes {
                        let id: Result<String> = async {
                            if node == "self" {
                                return api::resolve_self(s, &node).await;
                            }
                            let found: Json = s.client.get(&format!("/nodes/{}", segment(&node)?)).await?;
                            Ok(found["ID"].text().to_owned())
                        }
                        .await;
                        match id {
                            Ok(id) => wanted.push(format!("node={id}")),
                            Err(error) => {
                                eprintln!("{error}");
                                code = 1;
                            }
                        }
                    }
                    if wanted.len() > filters {
                        code |= tasks::print(s, m, &wanted).await?;
                    }
                    Ok(code)
                })
            },
        },
        Leaf {
            path: &["node", "update"],
            also: &[],
            about: "Change a node's role, availability or labels",
            args: |c| {
                name(c, "NODE")
                    .arg(shared_args::availability())
                    .arg(one("role", "string", "New role: worker or manager"))
                    .arg(many("label-add", "Set a label (KEY=VALUE)"))
                    .arg(many("label-rm", "Remove the label with this key"))
            },
            run: |s, m| {
                Box::pin(async move {
                    let id = required(m, "name")?;
                    if is_docker() && given(m, "label-rm") {
                        let node: Json = s.client.get(&format!("/nodes/{}", segment(id)?)).await?;
                        let added = pairs(&list(m, "label-add"));
                        for key in list(m, "label-rm") {
                            anyhow::ensure!(
                                node["Spec"]["Labels"][&key].is_string() || added.contains_key(&key),
                                "the node {id} has no label {key:?}"
                            );
                        }
                    }
                    if text(m, "availability") == Some("drain") {
                        drain::confirm_leaving_data(s, id, "Drain").await?;
                    }
                    change(s, id, |spec| {
                        if let Some(availability) = text(m, "availability") {
                            spec["Availability"] = json!(availability);
                        }
                        if let Some(role) = text(m, "role") {
                            spec["Role"] = json!(role);
                        }
                        edit_labels(m, spec);
                    })
                    .await?;
                    println!("{id}");
                    Ok(0)
                })
            },
        },
        drain::leaf(),
        role(&["node", "promote"], "Turn workers into managers", |s, m| {
            Box::pin(set_role(s, m, "manager", "promoted to a manager"))
        }),
        role(&["node", "demote"], "Turn managers into workers", |s, m| {
            Box::pin(set_role(s, m, "worker", "demoted in the swarm"))
        }),
        Leaf {
            path: &["node", "rm"],
            also: &[&["node", "remove"]],
            about: "Delete nodes from the cluster",
            args: |c| {
                names(c, "NODE").arg(switch("force", "Delete a node even if it is not down").short('f'))
            },
            run: |s, m| {
                Box::pin(async move {
                    for node in list(m, "names") {
                        drain::confirm_leaving_data(s, &node, "Remove").await?;
                    }
                    let path = |id: &str| query(&format!("/nodes/{id}"), &[("force", flag(m, "force"))]);
                    each_path(s, m, Method::DELETE, path).await
                })
            },
        },
    ]
}

fn role(
    path: &'static [&'static str],
    about: &'static str,
    run: for<'a> fn(&'a Session, &'a ArgMatches) -> crate::leaf::Run<'a>,
) -> Leaf {
    Leaf {
        path,
        also: &[],
        about,
        args: |c| names(c, "NODE"),
        run,
    }
}

async fn set_role(s: &Session, m: &ArgMatches, role: &str, done: &str) -> Result<u8> {
    for id in list(m, "names") {
        let node: Json = s.client.get(&format!("/nodes/{}", segment(&id)?)).await?;
        if node["Spec"]["Role"] == role {
            let id = if is_docker() { node["ID"].text() } else { &id };
            println!("Node {id} is already a {role}.");
            continue;
        }
        change(s, &id, |spec| spec["Role"] = json!(role)).await?;
        match role {
            "manager" if is_docker() => println!("Node {id} {done} in the swarm."),
            _ if is_docker() => println!("Manager {id} {done}."),
            _ => println!("Node {id} {done}."),
        }
    }
    Ok(0)
}

async fn ls(s: &Session, m: &ArgMatches) -> Result<u8> {
    let nodes: Vec<Json> = s.client.get(&filtered("/nodes", &list(m, "filter"))?).await?;
    let info: Json = s.client.get("/info").await?;
    let mine = info["Swarm"]["NodeID"].text();
    let mut rows: Vec<Json> = nodes
        .iter()
        .map(|n| {
            let id = n["ID"].text();
            let leader = n["ManagerStatus"]["Leader"] == true;
            let reachability = n["ManagerStatus"]["Reachability"].text();
            let title = |v: &Json| lower_title(v.text());
            json!({
                "ID": id, "Self": id == mine,
                "Hostname": n["Description"]["Hostname"].text(), "Status": title(&n["Status"]["State"]),
                "Availability": title(&n["Spec"]["Availability"]),
                "ManagerStatus": if leader { "Leader".to_owned() } else { lower_title(reachability) },
                "EngineVersion": n["Description"]["Engine"]["EngineVersion"].text(),
                "TLSStatus": tls_status(&n["Description"]["TLSInfo"], &info["Swarm"]["Cluster"]["TLSInfo"]),
                "Conditions": summary::conditions(n, unix_now()),
            })
        })
        .collect();
    let format = lists::NODES.format(m);
    if !is_docker() || format.trim() == "table" {
        for row in &mut rows {
            let mark = if row["Self"] == true { '*' } else { ' ' };
            row["Star"] = format!("{} {mark}", row["ID"].text()).into();
        }
    }
    let mut columns = vec![
        Column("ID", "Star"),
        Column("HOSTNAME", "Hostname"),
        Column("STATUS", "Status"),
        Column("AVAILABILITY", "Availability"),
        Column("MANAGER STATUS", "ManagerStatus"),
        Column("ENGINE VERSION", "EngineVersion"),
    ];
    if rows.iter().any(|row| row["Conditions"] != "") {
        columns.push(Column("CONDITIONS", "Conditions"));
    }
    lists::NODES.show_as(&format, &columns, rows)
}

fn tls_status(node: &Json, cluster: &Json) -> &'static str {
    match node == cluster {
        _ if node["TrustRoot"].is_null() || cluster["TrustRoot"].is_null() => "Unknown",
        true => "Ready",
        false => "Needs Rotation",
    }
}
