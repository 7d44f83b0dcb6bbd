//! `shoal trust`: the policy that decides which images may run.

use crate::commands::values::read_text;
use crate::format::align_to;
use crate::leaf::{Leaf, Session};
use crate::parse::{given, list, many, name, one, required, text, warn_ignored};
use crate::{credentials, settings};
use anyhow::{Context, Result, bail};
use clap::ArgMatches;
use http::Method;
use serde_json::Value as Json;
use shoal_api_client::{Body, query};
use shoal_api_types::swarm::{Service, ServiceExplanation};
use shoal_api_types::trust::{Policies, Verdict, VerifyRequest};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const POLICY: &str = "/shoal/trust/policy";
/// How long `set` and `rm` wait for the change to reach the node that they talk to.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const KEY_HELP: &str = "PEM file for a key that the policy refers to by name (NAME=FILE)";
const POLICY_HELP: &str = "Check against the policy in this file instead of the active policy";

pub fn leaves() -> Vec<Leaf> {
    vec![
        Leaf {
            path: &["trust", "policy", "set"],
            also: &[],
            about: "Set the cluster's trust policy from a JSON file (- for standard input)",
            args: |c| name(c, "FILE").arg(many("key", KEY_HELP)),
            run: |s, m| Box::pin(async move { change(s, Some(read(required(m, "name")?, m)?)).await }),
        },
        Leaf {
            path: &["trust", "policy", "show"],
            also: &[],
            about: "Print the trust policies that this node enforces",
            args: |c| c,
            run: |s, _| Box::pin(show(s)),
        },
        Leaf {
            path: &["trust", "policy", "rm"],
            also: &[],
            about: "Remove the cluster's trust policy",
            args: |c| c,
            run: |s, _| Box::pin(change(s, None)),
        },
        Leaf {
            path: &["trust", "verify"],
            also: &[],
            about: "Check an image against the trust policy, without pulling it",
            args: |c| {
                name(c, "IMAGE")
                    .arg(one("policy", "file", POLICY_HELP))
                    .arg(many("key", KEY_HELP).requires("policy"))
            },
            run: |s, m| Box::pin(verify(s, m)),
        },
        Leaf {
            path: &["trust", "audit"],
            also: &[],
            about: "List the services and running containers that the trust policy would refuse",
            args: |c| {
                c.arg(one("policy", "file", POLICY_HELP))
                    .arg(many("key", KEY_HELP).requires("policy"))
            },
            run: |s, m| Box::pin(audit(s, m)),
        },
    ]
}

/// Refuses a command for which the docker CLI would consult a Notary server: ignoring the variable would run unsigned images.
pub fn refuse_content_trust(path: &[&str], m: &ArgMatches) -> Result<()> {
    let is_affected = match path {
        ["container", "run" | "create"] | ["image", "pull" | "push"] | [.., "build"] => true,
        ["service", "create"] | ["plugin", "install" | "upgrade" | "push"] => true,
        ["service", "update"] => m.try_contains_id("image").unwrap_or(false),
        _ => false,
    };
    // Like the docker CLI, any value that is not a "false" turns it on.
    let is_off = |value: String| ["0", "f", "F", "false", "False", "FALSE"].contains(&value.as_str());
    let flag = "disable-content-trust";
    let is_waived = m.try_get_one::<bool>(flag).ok().flatten() == Some(&true)
        && m.value_source(flag) == Some(clap::parser::ValueSource::CommandLine);
    if m.try_get_one::<bool>(flag).ok().flatten() == Some(&false) && given(m, flag) {
        let why = "shoal does not check Notary v1 signatures; use a trust policy (shoal trust policy set)";
        // Earlier releases accepted the flag for containers.
        anyhow::ensure!(path[0] == "container", "--{flag}=false is not supported: {why}");
        warn_ignored(flag, why);
    }
    if is_affected && !is_waived && !settings::env("DOCKER_CONTENT_TRUST").is_none_or(is_off) {
        bail!(
            "DOCKER_CONTENT_TRUST is set, but shoal does not check Notary v1 signatures: use the docker CLI, or unset the \
             variable and let the daemon check signatures with a trust policy (shoal trust policy set)"
        );
    }
    Ok(())
}

fn read(path: &str, m: &ArgMatches) -> Result<Json> {
    let text = match path {
        "-" => read_text(std::io::stdin()),
        path => std::fs::File::open(path).and_then(read_text),
    };
    let text = text.with_context(|| format!("could not read {path}"))?;
    let mut policy: Json = serde_json::from_str(&text).with_context(|| format!("invalid JSON in {path}"))?;
    if !policy.is_object() || !(policy["keys"].is_object() || policy["keys"].is_null()) {
        bail!("invalid trust policy in {path}: the policy and its \"keys\" must be JSON objects");
    }
    for key in list(m, "key") {
        let (name, file) = key
            .split_once('=')
            .with_context(|| format!("invalid --key {key:?}: expected NAME=FILE"))?;
        let pem = std::fs::File::open(file)
            .and_then(read_text)
            .with_context(|| format!("could not read {file}"))?;
        if pem.contains("PRIVATE KEY") {
            bail!("{file} contains a private key; give the public key");
        }
        policy["keys"][name] = pem.into();
    }
    Ok(policy)
}

async fn change(s: &Session, policy: Option<Json>) -> Result<u8> {
    let info: Json = s.client.get("/info").await?;
    if info["Swarm"]["LocalNodeState"] == "inactive" {
        bail!(
            "this node is not part of a swarm: on a single host, the policy is \"trust-policy\" in daemon.json"
        );
    }
    match &policy {
        Some(policy) => s.client.plain(Method::PUT, POLICY, Body::json(policy)?).await?,
        None => s.client.delete(POLICY).await?,
    }
    if policy.as_ref().is_some_and(accepts_other_names) {
        eprintln!(
            "WARNING: the rule \"*\" accepts an image that another rule refuses if it is named by its registry's IP address, \
             short name or mirror. To prevent that, remove \"*\" and list the registries to accept"
        );
    }
    let deadline = Instant::now() + APPLY_TIMEOUT;
    while s.client.get::<Policies>(POLICY).await?.cluster != policy {
        if Instant::now() > deadline {
            eprintln!("WARNING: the cluster has stored the change, but this node has not received it yet");
            break;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(0)
}

fn accepts_other_names(policy: &Json) -> bool {
    let rules = || policy["rules"].as_array().into_iter().flatten();
    rules().any(|rule| rule["scope"] == "*" && rule["action"] == "accept")
        && rules().any(|rule| rule["action"] != "accept")
}

async fn show(s: &Session) -> Result<u8> {
    let Policies { cluster, host } = s.client.get(POLICY).await?;
    if cluster.is_none() && host.is_none() {
        bail!("no trust policy is set");
    }
    for (source, policy) in [("the cluster", cluster), ("daemon.json", host)] {
        if let Some(policy) = policy {
            // On standard error, so that the output can be edited and set again.
            eprintln!("Policy of {source}:");
            println!("{policy:#}");
        }
    }
    Ok(0)
}

async fn check(s: &Session, image: &str, id: &str, policy: &Option<Json>) -> Result<Verdict> {
    let request = VerifyRequest {
        image: image.to_owned(),
        image_id: id.to_owned(),
        policy: policy.clone(),
    };
    let auth = credentials::header(&credentials::registry_of(image));
    let verdict = s
        .client
        .json_with(Method::POST, "/shoal/trust/verify", Body::json(&request)?, auth);
    Ok(verdict.await?)
}

async fn verify(s: &Session, m: &ArgMatches) -> Result<u8> {
    let policy = text(m, "policy").map(|path| read(path, m)).transpose()?;
    let image = required(m, "name")?;
    let verdict = check(s, image, "", &policy).await?;
    if !verdict.trusted || verdict.image_id.is_empty() {
        bail!("{image} is not trusted: {}", verdict.reason);
    }
    println!("{image} is trusted: {}", verdict.reason);
    Ok(0)
}

/// The containers and services that use an image, by its name and ID. The ID is empty if the name decides.
type ImageUsers = BTreeMap<(String, String), Vec<String>>;

/// Adds the images of each service's next tasks. A job between its runs has no container.
async fn add_services(s: &Session, users: &mut ImageUsers) -> Result<()> {
    for service in s.client.get::<Vec<Service>>("/services").await? {
        let path = format!("/services/{}/explain", service.id);
        let ServiceExplanation {
            image,
            resolved_image,
            ..
        } = match s.client.get(&path).await {
            // It was removed meanwhile.
            Err(error) if error.status() == Some(404) => continue,
            explanation => explanation?,
        };
        for resolved in resolved_image {
            let key = match resolved.origin.as_str() {
                "node" | "cache" => (image.clone(), resolved.image),
                "registry" if !image.contains('@') => (format!("{image}@{}", resolved.image), String::new()),
                _ => (image.clone(), String::new()),
            };
            users
                .entry(key)
                .or_default()
                .push(format!("service:{}", service.spec.name));
        }
    }
    Ok(())
}

/// Exits with 1 if it lists a container or a service.
async fn audit(s: &Session, m: &ArgMatches) -> Result<u8> {
    let policy = text(m, "policy").map(|path| read(path, m)).transpose()?;
    if policy.is_none() && s.client.get::<Policies>(POLICY).await? == Policies::default() {
        bail!("no trust policy is set; name one with --policy");
    }
    let info: Json = s.client.get("/info").await?;
    let is_in_swarm = info["Swarm"]["LocalNodeState"] == "active";
    let filters = if is_in_swarm { r#"{"node":["all"]}"# } else { "{}" };
    let path = query("/containers/json", &[("filters", filters)]);
    let containers: Vec<Json> = super::cluster_list::get(s, &path).await?;
    let mut users = ImageUsers::new();
    for container in &containers {
        let [image, id, name] = [&container["Image"], &container["ImageID"], &container["Names"][0]]
            .map(|field| field.as_str().unwrap_or_default());
        users
            .entry((image.to_owned(), id.to_owned()))
            .or_default()
            .push(name.trim_start_matches('/').to_owned());
    }
    if is_in_swarm {
        add_services(s, &mut users).await?;
    }
    let mut rows = vec!["CONTAINER\tIMAGE\tREASON".to_owned()];
    for ((image, id), names) in &users {
        let verdict = check(s, image, id, &policy).await?;
        if !verdict.trusted {
            let image = image.split('@').next().unwrap_or(image);
            rows.extend(
                names
                    .iter()
                    .map(|name| format!("{name}\t{image}\t{}", verdict.reason)),
            );
        }
    }
    print!("{}", align_to(0, &rows));
    Ok(u8::from(rows.len() > 1))
}
