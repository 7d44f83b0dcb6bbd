//! `service create`, `update`, `scale` and `rollback`.

use super::converge::converge;
use super::options::{apply, common, publish};
use super::references;
use crate::app::{Leaf, Session};
use crate::commands::parse::*;
use crate::commands::shared_args;
use crate::json::JsonExt;
use anyhow::{Result, anyhow, bail};
use clap::ArgMatches;
use http::{HeaderMap, Method};
use serde_json::{Value as Json, json};
use shoal_api_client::{Body, query};

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["service", "create"],
            also: &[],
            about: "Run replicas of a container across the cluster",
            args: |c| {
                image_and_command(
                    common(c)
                        .arg(one("name", "string", "Name of the service, also its DNS name"))
                        .arg(
                            one(
                                "mode",
                                "string",
                                "Service mode: replicated, global (one task per node), replicated-job or global-job",
                            )
                            .default_value("replicated"),
                        )
                        .arg(shared_args::env())
                        .arg(many("label", "Label of the service (KEY=VALUE)").short('l'))
                        .arg(many("container-label", "Label of each container (KEY=VALUE)"))
                        .arg(many(
                            "constraint",
                            "Run only on matching nodes (node.labels.disk==ssd)",
                        ))
                        .arg(many(
                            "placement-pref",
                            "Spread tasks evenly over a label's values (spread=node.labels.zone)",
                        ))
                        .arg(many("publish", "Publish a port on every node (PUBLISHED:TARGET)").short('p'))
                        .arg(many(
                            "mount",
                            "Mount (type=volume|bind|tmpfs,src=SOURCE,dst=PATH[,ro])",
                        ))
                        .arg(many("secret", "Add a secret (NAME[,target=,uid=,gid=,mode=])"))
                        .arg(many("config", "Add a config (NAME[,target=,uid=,gid=,mode=])").id("configs"))
                        .arg(many("network", "Network that the tasks join"))
                        .arg(many("cap-add", "Grant a capability, such as NET_ADMIN, or ALL"))
                        .arg(many("cap-drop", "Drop a capability, such as NET_RAW, or ALL"))
                        .arg(many("group", "Supplementary group, by name or GID"))
                        .arg(many(
                            "dns",
                            "Address of a DNS server to use instead of the host's",
                        ))
                        .arg(many("host", "Add a line to /etc/hosts (NAME:ADDRESS)").id("hosts")),
                )
            },
            run: |s, m| Box::pin(create(s, m)),
        },
        Leaf {
            path: &["service", "update"],
            also: &[],
            about: "Change a service and roll the change out",
            args: |c| {
                common(name(c, "SERVICE"))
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
                    .arg(many("env-add", "Set an environment variable (NAME=VALUE)"))
                    .arg(many(
                        "secret-add",
                        "Add a secret (NAME[,target=,uid=,gid=,mode=])",
                    ))
                    .arg(many("secret-rm", "Remove a secret"))
                    .arg(many(
                        "config-add",
                        "Add a config (NAME[,target=,uid=,gid=,mode=])",
                    ))
                    .arg(many("config-rm", "Remove a config"))
                    .arg(many("env-rm", "Unset the environment variable with this name"))
                    .arg(many("label-add", "Set a label (KEY=VALUE)"))
                    .arg(many("label-rm", "Remove the label with this key"))
                    .arg(many("constraint-add", "Add a constraint (node.labels.disk==ssd)"))
                    .arg(many("constraint-rm", "Remove a constraint"))
                    .arg(many("publish-add", "Publish a port (PUBLISHED:TARGET)"))
                    .arg(many(
                        "mount-add",
                        "Add a mount, replacing any mount with the same target path",
                    ))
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
            },
            run: |s, m| Box::pin(roll_back(s, m)),
        },
    ]
}

async fn create(s: &Session, m: &ArgMatches) -> Result<u8> {
    let image_name = references::pinned(s, m, required(m, "image")?).await;
    let mode = match text(m, "mode").unwrap_or("replicated") {
        "replicated" => json!({"Replicated": {"Replicas": 1}}),
        "global" => json!({"Global": {}}),
        "replicated-job" => json!({"ReplicatedJob": {"MaxConcurrent": 1, "TotalCompletions": 1}}),
        "global-job" => json!({"GlobalJob": {}}),
        other => bail!("Unknown mode: {other}, only replicated and global supported"),
    };
    let mut container = json!({"Image": image_name, "Labels": pairs(&list(m, "container-label"))});
    let mut put = |key: &str, value: Json| {
        if value.as_array().is_none_or(|a| !a.is_empty()) {
            container[key] = value;
        }
    };
    put("Args", json!(list(m, "command")));
    put("Env", json!(environment(&list(m, "env"))));
    put("Mounts", parsed(m, "mount", mount)?.into());
    put("CapabilityAdd", json!(list(m, "cap-add")));
    put("CapabilityDrop", json!(list(m, "cap-drop")));
    put("Groups", json!(list(m, "group")));
    let dns = list(m, "dns");
    if !dns.is_empty() {
        put("DNSConfig", json!({"Nameservers": dns}));
    }
    put(
        "Hosts",
        json!(
            list(m, "hosts")
                .iter()
                .filter_map(|h| h.split_once(':').map(|(name, ip)| format!("{ip} {name}")))
                .collect::<Vec<_>>()
        ),
    );
    references::edit(s, &mut container, "Secret", &list(m, "secret"), &[]).await?;
    references::edit(s, &mut container, "Config", &list(m, "configs"), &[]).await?;
    let preferences: Vec<Json> = list(m, "placement-pref")
        .iter()
        .map(|p| match p.split_once('=') {
            Some(("spread", by)) => Ok(json!({"Spread": {"SpreadDescriptor": by}})),
            _ => Err(anyhow!(
                "unsupported placement preference {p} (only spread is supported)"
            )),
        })
        .collect::<Result<_>>()?;
    let mut spec = json!({
        "Name": text(m, "name").unwrap_or_default(), "Labels": pairs(&list(m, "label")), "Mode": mode,
        "TaskTemplate": {"ContainerSpec": container, "ForceUpdate": 0},
    });
    let constraints = list(m, "constraint");
    if !constraints.is_empty() || !preferences.is_empty() {
        spec["TaskTemplate"]["Placement"] = json!({"Constraints": constraints, "Preferences": preferences});
    }
    let networks = list(m, "network");
    if !networks.is_empty() {
        spec["TaskTemplate"]["Networks"] = networks.iter().map(|n| json!({"Target": n})).collect();
    }
    let ports = parsed(m, "publish", publish)?;
    if !ports.is_empty() {
        spec["EndpointSpec"] = json!({"Ports": ports});
    }
    apply(m, &mut spec)?;
    prune_nulls(&mut spec);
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

/// Indexing makes members that nothing was put into; those are taken out again.
fn prune_nulls(value: &mut Json) {
    if let Json::Object(map) = value {
        map.retain(|_, v| !v.is_null());
        map.values_mut().for_each(prune_nulls);
    }
}

async fn update(s: &Session, m: &ArgMatches) -> Result<u8> {
    if on(m, "rollback") {
        return roll_back(s, m).await;
    }
    let name = required(m, "name")?;
    let service: Json = s.client.get(&format!("/services/{name}")).await?;
    let mut spec = service["Spec"].clone();
    apply(m, &mut spec)?;
    let template = &mut spec["TaskTemplate"];
    if let Some(image) = text(m, "image") {
        template["ContainerSpec"]["Image"] = json!(references::pinned(s, m, image).await);
    }
    for (kind, add, remove) in [
        ("Secret", "secret-add", "secret-rm"),
        ("Config", "config-add", "config-rm"),
    ] {
        let container = &mut template["ContainerSpec"];
        references::edit(s, container, kind, &list(m, add), &list(m, remove)).await?;
    }
    if let Some(args) = text(m, "args") {
        template["ContainerSpec"]["Args"] = json!(args.split_whitespace().collect::<Vec<_>>());
    }
    if on(m, "force") {
        template["ForceUpdate"] = json!(template["ForceUpdate"].as_u64().unwrap_or(0) + 1);
    }
    let key_of = |item: &str| item.split('=').next().unwrap_or_default().to_owned();
    let (added, removed) = (environment(&list(m, "env-add")), list(m, "env-rm"));
    if !added.is_empty() || !removed.is_empty() {
        let mut env: Vec<String> = template["ContainerSpec"]["Env"]
            .texts()
            .map(str::to_owned)
            .collect();
        env.retain(|e| !removed.contains(&key_of(e)) && !added.iter().any(|a| key_of(a) == key_of(e)));
        env.extend(added);
        template["ContainerSpec"]["Env"] = json!(env);
    }
    edit_list(
        &mut template["Placement"]["Constraints"],
        list(m, "constraint-add"),
        &list(m, "constraint-rm"),
    );
    let mounts = parsed(m, "mount-add", mount)?;
    if !mounts.is_empty() {
        let mut all = template["ContainerSpec"]["Mounts"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        all.retain(|old| !mounts.iter().any(|new| new["Target"] == old["Target"]));
        all.extend(mounts);
        template["ContainerSpec"]["Mounts"] = Json::Array(all);
    }
    edit_labels(m, &mut spec);
    let ports = parsed(m, "publish-add", publish)?;
    if !ports.is_empty() {
        let mut all = spec["EndpointSpec"]["Ports"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        all.extend(ports);
        spec["EndpointSpec"]["Ports"] = Json::Array(all);
    }
    prune_nulls(&mut spec);
    send(s, &service, &spec, "", references::registry_auth(m, &spec)).await?;
    println!("{name}");
    await_convergence(s, m, service["ID"].text(), false).await
}

async fn roll_back(s: &Session, m: &ArgMatches) -> Result<u8> {
    let name = required(m, "name")?;
    let service: Json = s.client.get(&format!("/services/{name}")).await?;
    send(s, &service, &service["Spec"], "previous", HeaderMap::new()).await?;
    println!("{name}");
    await_convergence(s, m, service["ID"].text(), true).await
}

fn edit_list(value: &mut Json, add: Vec<String>, remove: &[String]) {
    if add.is_empty() && remove.is_empty() {
        return;
    }
    let mut all: Vec<String> = value.texts().map(str::to_owned).collect();
    all.retain(|item| !remove.contains(item) && !add.contains(item));
    all.extend(add);
    *value = json!(all);
}

async fn scale(s: &Session, m: &ArgMatches) -> Result<u8> {
    let mut ids = Vec::new();
    for pair in list(m, "names") {
        let (name, count) = pair
            .split_once('=')
            .ok_or_else(|| anyhow!("invalid scale specifier '{pair}'"))?;
        let count: u64 = count
            .parse()
            .map_err(|_| anyhow!("invalid replicas value {count}"))?;
        let service: Json = s.client.get(&format!("/services/{name}")).await?;
        let mut spec = service["Spec"].clone();
        let mode = &mut spec["Mode"];
        if !mode["Replicated"].is_null() {
            mode["Replicated"]["Replicas"] = json!(count);
        } else if !mode["ReplicatedJob"].is_null() {
            mode["ReplicatedJob"]["TotalCompletions"] = json!(count);
        } else {
            bail!("{name}: scale can only be used with replicated or replicated-job mode");
        }
        send(s, &service, &spec, "", HeaderMap::new()).await?;
        println!("{name} scaled to {count}");
        ids.push(service["ID"].text().to_owned());
    }
    if !on(m, "detach") {
        for id in ids {
            converge(s, &id, false, false).await?;
        }
    }
    Ok(0)
}

async fn send(s: &Session, service: &Json, spec: &Json, rollback: &str, headers: HeaderMap) -> Result<()> {
    let path = format!("/services/{}/update", service["ID"].text());
    let version = service["Version"]["Index"].to_string();
    let path = query(&path, &[("version", &version), ("rollback", rollback)]);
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
