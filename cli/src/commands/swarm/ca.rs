//! `shoal swarm ca`.

use super::spec;
use crate::commands::values::read_text;
use crate::format::duration_of;
use crate::leaf::{Leaf, Session};
use crate::parse::*;
use anyhow::{Context, Result, bail, ensure};
use clap::{ArgMatches, Command};
use serde_json::{Value as Json, json};
use shoal_api_types::swarm::{ClusterInfo, Node};
use std::time::Duration;

const POLL_EVERY: Duration = Duration::from_millis(200);
/// Nodes that a line of progress names.
const NAMED_MAX: usize = 5;

pub fn leaf() -> Leaf {
    Leaf {
        path: &["swarm", "ca"],
        also: &[],
        about: "Print or replace the cluster's root certificate",
        args: |c| {
            settings(c)
                .arg(switch(
                    "rotate",
                    "Replace the root CA on all nodes; a new one is generated unless --ca-cert is given",
                ))
                .arg(one("ca-cert", "pem-file", "Certificate file of the new root CA"))
                .arg(one(
                    "ca-key",
                    "pem-file",
                    "Private key file of the new root CA; not needed with an external CA",
                ))
                .arg(switch("detach", "Do not wait until every node has the new root CA").short('d'))
                .arg(switch("quiet", "Do not show progress").short('q'))
        },
        run: |s, m| Box::pin(ca(s, m)),
    }
}

/// The flags that `swarm update` has too.
pub fn settings(command: Command) -> Command {
    command
        .arg(one(
            "cert-expiry",
            "duration",
            "Lifetime of node certificates, such as 2160h",
        ))
        .arg(many(
            "external-ca",
            "Server that signs certificates (protocol=cfssl,url=https://...[,profile=NAME])",
        ))
}

/// External CAs sign for `root` unless they name another.
pub fn apply_settings(m: &ArgMatches, config: &mut Json, root: &Json) -> Result<()> {
    if let Some(expiry) = text(m, "cert-expiry") {
        config["NodeCertExpiry"] = json!(duration_of(expiry)?);
    }
    let servers = list(m, "external-ca");
    if !servers.is_empty() {
        config["ExternalCAs"] = servers
            .iter()
            .map(|server| external_ca(server, root))
            .collect::<Result<_>>()?;
    }
    Ok(())
}

fn external_ca(fields: &str, root: &Json) -> Result<Json> {
    let mut options = pairs(&fields.split(',').map(str::to_owned).collect::<Vec<_>>());
    let (Some(protocol), Some(url)) = (options.remove("protocol"), options.remove("url")) else {
        bail!("--external-ca needs protocol= and url=");
    };
    let root = match options.remove("cacert") {
        Some(Json::String(path)) => read(&path)?,
        _ => root.clone(),
    };
    Ok(json!({"Protocol": protocol, "URL": url, "CACert": root, "Options": options}))
}

fn read(path: &str) -> Result<Json> {
    let pem = std::fs::File::open(path)
        .and_then(read_text)
        .with_context(|| format!("could not read {path}"))?;
    ensure!(pem.contains("-----BEGIN"), "{path} is not in PEM format");
    Ok(pem.into())
}

async fn ca(s: &Session, m: &ArgMatches) -> Result<u8> {
    if on(m, "rotate") {
        rotate(s, m).await?;
        if on(m, "detach") {
            return Ok(0);
        }
        wait(s, on(m, "quiet")).await?;
    } else {
        for flag in ["ca-cert", "ca-key", "cert-expiry", "external-ca"] {
            ensure!(!m.contains_id(flag), "--{flag} needs --rotate");
        }
    }
    let swarm: ClusterInfo = s.client.get("/swarm").await?;
    println!("{}", swarm.tls_info.trust_root.trim());
    Ok(0)
}

async fn rotate(s: &Session, m: &ArgMatches) -> Result<()> {
    let mut swarm: Json = s.client.get("/swarm").await?;
    let config = &mut swarm["Spec"]["CAConfig"];
    let file = |flag| text(m, flag).map_or(Ok(json!("")), read);
    let root = file("ca-cert")?;
    if root == "" {
        ensure!(
            !m.contains_id("external-ca"),
            "--external-ca needs the --ca-cert that it signs for"
        );
        config["ForceRotate"] = json!(config["ForceRotate"].as_u64().unwrap_or(0).wrapping_add(1));
    }
    apply_settings(m, config, &root)?;
    config["SigningCACert"] = root;
    config["SigningCAKey"] = file("ca-key")?;
    spec::send(s, &swarm, None).await
}

/// Progress goes to standard error, so that standard output is the certificate alone.
async fn wait(s: &Session, quiet: bool) -> Result<()> {
    let mut shown = String::new();
    loop {
        let swarm: ClusterInfo = s.client.get("/swarm").await?;
        let mut nodes: Vec<Node> = s.client.get("/nodes").await?;
        let total = nodes.len();
        nodes.retain(|node| node.description.tls_info != swarm.tls_info);
        if nodes.is_empty() && !swarm.root_rotation_in_progress {
            return Ok(());
        }
        let step = if swarm.root_rotation_in_progress {
            "TLS"
        } else {
            "CA"
        };
        let mut line = format!(
            "rotated {step} certificates: {}/{total} nodes",
            total - nodes.len()
        );
        for node in nodes
            .iter()
            .filter(|node| node.status.state != "ready")
            .take(NAMED_MAX)
        {
            line += &format!("; {} is {}", node.description.hostname, node.status.state);
        }
        if !quiet && line != shown {
            eprintln!("{line}");
            shown = line;
        }
        tokio::time::sleep(POLL_EVERY).await;
    }
}
