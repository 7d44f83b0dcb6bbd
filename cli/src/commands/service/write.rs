//! `service create`, `update`, `scale` and `rollback`.

use super::converge::converge;
use super::options::{apply, common, generic_resource};
use super::{lists, references};
use crate::commands::container::options::env_files;
use crate::commands::ingress::routes;
use crate::commands::values::words;
use crate::json::JsonExt;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use crate::stand_in::is_docker;
use anyhow::{Result, anyhow, bail};
use clap::ArgMatches;
use http::{HeaderMap, Method};
use serde_json::{Value as Json, json};
use shoal_api_client::{Body, query};
use shoal_api_types::labels::COMPOSE;

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["service", "create"],
            also: &[],
            about: "Run replicas of a container across the cluster",
            args: |c| {
                image_and_command(
                    lists::args(common(c), false)
                        .arg(one("name", "string", "Name of the service, also its DNS name"))
                        .arg(
                            one(
                                "mode",
                                "string",
                                "Service mode: replicated, global (one task per node), replicated-job or global-job",
                            )
                            .default_value("replicated"),
                        )
                        .arg(many("env-file", "File with one NAME=VALUE per line")),
                )
            },
            run: |s, m| Box::pin(create(s, m)),
        },
        Leaf {
            path: &["service", "update"],
            also: &[],
            about: "Change a service and roll the change out",
            args: |c| {
                lists::args(common(name(c, "SERVICE")), true)
                    .arg(one("image", "string", "New image"))
                    .arg(one(
                        "args",
                        "command",
                        "New arguments for the container's command",
                    ))
                    .arg(switch(
                        "force",
                        "Replace all tasks even if nothing changed, and resolve the image's tag again",
                    ))
                    .arg(switch("rollback", "Return to the service's previous version"))
                    .arg(
                        many(
                            "generic-resource",
                            "Replace all reserved generic resources (KIND=COUNT)",
                        )
                        .id("generic-resources"),
                    )
            },
            run: |s, m| Box::pin(update(s, m)),
        },
        Leaf {
            path: &["service", "scale"],
            also: &[],
            about: "Set the number of replicas of services",
            args: |c| {
                names(c, "SERVICE=REPLICAS")
                    .arg(switch("detach", "Return without waiting for the tasks").short('d'))
            },
            run: |s, m| Box::pin(scale(s, m)),
        },
        Leaf {
            path: &["service", "rollback"],
            also: &[],
            about: "Return a service to its previous version",
            args: |c| {
                name(c, "SERVICE")
                    .arg(switch("detach", "Return without waiting for the tasks").short('d'))
                    .arg(switch("quiet", "Do not show progress").short('q'))
                    .arg(crate::commands::volume::records::leave_data_arg())
            },
            run: |s, m| Box::pin(roll_back(s, m, list(m, "leave-data"))),
        },
    ]
}

async fn create(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mode = match text(m, "mode").unwrap_or("replicated") {
        "replicated" => json!({"Replicated": {"Replicas": 1}}),
        "global" => json!({"Global": {}}),
        "replicated-job" if is_docker() && given(m, "replicas") => {
            json!({"ReplicatedJob": {"MaxConcurrent": number::<u64>(m, "replicas")?}})
        }
        "replicated-job" => {
            if number::<u64>(m, "replicas")? > Some(1) && !given(m, "max-concurrent") {
                eprintln!("The job's tasks run one at a time; --max-concurrent runs more at once.");
            }
            let count = number::<u64>(m, "max-concurrent")?.unwrap_or(1);
            json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": count}})
        }
        "global-job" => json!({"GlobalJob": {}}),
        other => bail!("Unknown mode: {other}, only replicated and global supported"),
    };
    let container = json!({"Args": container_command(m), "Env": env_files(m)?});
    let mut spec = json!({
        "Name": text(m, "name").unwrap_or_default(), "Labels": {}, "Mode": mode,
        "TaskTemplate": {"ContainerSpec": container, "ForceUpdate": 0},
    });
    references::set_image(s, m, &mut spec["TaskTemplate"], required(m, "image")?).await;
    if is_docker() {
        spec["EndpointSpec"]["Mode"] = "vip".into();
    }
    edit(s, m, &mut spec).await?;
    routes::require_support(s, new_labels(&spec, &Json::Null)).await?;
    let headers = references::registry_auth(m, &spec);
    let made: Json = s
        .client
        .json_with(Method::POST, "/services/create", Body::json(&spec)?, headers)
        .await?;
    print_warnings(&made, "");
    let id = made["ID"].text();
    println!("{id}");
    await_convergence(s, m, id, false).await
}

/// Applies the flags that `create` and `update` share.
async fn edit(s: &Session, m: &ArgMatches, spec: &mut Json) -> Result<()> {
    lists::apply(m, spec)?;
    apply(m, spec)?;
    references::apply(s, m, spec).await?;
    prune_nulls(spec);
    Ok(())
}

/// Indexing makes members that nothing was put into; those are taken out again.
fn prune_nulls(value: &mut Json) {
    if let Json::Object(map) = value {
        map.retain(|_, v| !v.is_null());
        map.values_mut().for_each(prune_nulls);
    }
}

async fn update(s: &Session, m: &ArgMatches) -> Result<u8> {
    if on(m, "rollback") {
        let is_used = |id: &str| ["name", "rollback", "detach", "quiet"].contains(&id);
        if m.ids().any(|id| given(m, id.as_str()) && !is_used(id.as_str())) {
            anyhow::ensure!(!is_docker(), "other flags cannot be combined with --rollback");
            eprintln!("WARNING: flags that change the service have no effect with --rollback");
        }
        return roll_back(s, m, Vec::new()).await;
    }
    let name = required(m, "name")?;
    let service: Json = s.client.get(&format!("/services/{}", segment(name)?)).await?;
    let mut spec = service["Spec"].clone();
    let template = &mut spec["TaskTemplate"];
    if let Some(image) = text(m, "image") {
        references::set_image(s, m, template, image).await;
    }
    if let Some(args) = text(m, "args") {
        template["ContainerSpec"]["Args"] = json!(words(args)?);
    }
    if on(m, "force") {
        template["ForceUpdate"] = json!(template["ForceUpdate"].as_u64().unwrap_or(0) + 1);
    }
    if m.contains_id("generic-resources") {
        template["Resources"]["Reservations"]["GenericResources"] =
            parsed(m, "generic-resources", generic_resource)?.into();
    }
    edit(s, m, &mut spec).await?;
    // Without this the daemon keeps a stack's backup, standby and access labels.
    let ends = [(
        "endProtection",
        if lists::removed(m, "label").is_empty() {
            ""
        } else {
            "1"
        },
    )];
    send(s, &service, &spec, &ends, references::registry_auth(m, &spec)).await?;
    println!("{name}");
    await_convergence(s, m, service["ID"].text(), false).await
}

async fn roll_back(s: &Session, m: &ArgMatches, leave_data: Vec<String>) -> Result<u8> {
    let name = required(m, "name")?;
    let service: Json = s.client.get(&format!("/services/{}", segment(name)?)).await?;
    let mut spec = service["Spec"].clone();
    if !leave_data.is_empty() {
        spec["Labels"][shoal_api_types::labels::VOLUME_LEAVE] = json!(leave_data.join(","));
    }
    send(s, &service, &spec, &[("rollback", "previous")], HeaderMap::new()).await?;
    println!("{name}");
    await_convergence(s, m, service["ID"].text(), true).await
}

async fn scale(s: &Session, m: &ArgMatches) -> Result<u8> {
    let words = list(m, "names");
    let mut pairs = Vec::new();
    for word in &words {
        pairs.push(
            word.split_once('=')
                .ok_or_else(|| anyhow!("invalid scale specifier '{word}'"))?,
        );
    }
    let (mut ids, mut code) = (Vec::new(), 0);
    for (name, count) in pairs {
        match set_replicas(s, name, count).await {
            Ok(id) => ids.push(id),
            Err(error) if is_docker() => {
                eprintln!("{}", crate::exit::error_message(&error));
                code = 1;
            }
            Err(error) => return Err(error),
        }
    }
    for id in ids.iter().filter(|_| !on(m, "detach")) {
        converge(s, id, false, false).await?;
    }
    Ok(code)
}

/// Returns the service's ID.
async fn set_replicas(s: &Session, name: &str, count: &str) -> Result<String> {
    let count: u64 = count
        .parse()
        .map_err(|_| anyhow!("invalid replicas value {count}"))?;
    let service: Json = s.client.get(&format!("/services/{}", segment(name)?)).await?;
    let mut spec = service["Spec"].clone();
    let mode = &mut spec["Mode"];
    if !mode["Replicated"].is_null() {
        mode["Replicated"]["Replicas"] = json!(count);
    } else if !mode["ReplicatedJob"].is_null() {
        mode["ReplicatedJob"]["TotalCompletions"] = json!(count);
    } else {
        bail!("{name}: scale can only be used with replicated or replicated-job mode");
    }
    send(s, &service, &spec, &[], HeaderMap::new()).await?;
    println!("{name} scaled to {count}");
    if !is_docker() && spec["Labels"][COMPOSE] == "true" {
        eprintln!(
            "note: the next deploy returns {name} to the number in its file: to keep {count}, set deploy.replicas"
        );
    }
    Ok(service["ID"].text().to_owned())
}

fn new_labels<'a>(spec: &'a Json, old: &Json) -> Vec<(&'a str, &'a str)> {
    let labels = spec["Labels"].as_object().into_iter().flatten();
    let new = labels.filter(|(key, value)| old["Labels"][key] != **value);
    new.map(|(key, value)| (key.as_str(), value.text())).collect()
}

async fn send(
    s: &Session,
    service: &Json,
    spec: &Json,
    options: &[(&str, &str)],
    headers: HeaderMap,
) -> Result<()> {
    routes::require_support(s, new_labels(spec, &service["Spec"])).await?;
    let path = format!("/services/{}/update", service["ID"].text());
    let version = service["Version"]["Index"].to_string();
    let path = query(&path, &[&[("version", version.as_str())], options].concat());
    let answer: Json = s
        .client
        .json_with(Method::POST, &path, Body::json(spec)?, headers)
        .await?;
    print_warnings(&answer, "");
    Ok(())
}

async fn await_convergence(s: &Session, m: &ArgMatches, id: &str, rollback: bool) -> Result<u8> {
    if !on(m, "detach") {
        converge(s, id, on(m, "quiet"), rollback).await?;
    }
    Ok(0)
}
