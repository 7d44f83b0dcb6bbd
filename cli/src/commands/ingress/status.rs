//! `ingress status`.

use super::routes;
use crate::format::{align_to, render};
use crate::leaf::Session;
use crate::parse::text;
use anyhow::Result;
use clap::ArgMatches;
use serde_json::json;
use shoal_api_types::ingress::{IngressSettings, IngressStatus, KeyType, ProxyState, ProxyStatus};
use shoal_api_types::labels::HTTP_HOST;

pub async fn run(s: &Session, m: &ArgMatches) -> Result<u8> {
    let status = routes::fetch(s).await?;
    match text(m, "format").filter(|format| *format != "table") {
        Some(format) => println!("{}", render(format, &json!(status))?),
        None => print!("{}", describe(&status)),
    }
    Ok(0)
}

pub fn describe(status: &IngressStatus) -> String {
    if !status.enabled {
        let urls = status
            .routes
            .iter()
            .map(|route| format!("Not served: {} ({})\n", route.url, route.service));
        return format!(
            "The ingress is off. `shoal ingress enable` starts it.\n{}",
            urls.collect::<String>()
        );
    }
    let mut sections = vec![settings(&status.settings)];
    if status.paused {
        sections.push(
            "Certificate orders are paused after a restore. `shoal ingress resume` continues them.\n".into(),
        );
    }
    sections.push(table(
        "NODE\tADDRESS\tPROXY",
        status.nodes.iter().map(node_row).collect(),
        "No node satisfies --node and --constraint, so no proxy runs.",
    ));
    sections.push(table(
        routes::HEADER,
        status.routes.iter().map(routes::row).collect(),
        &format!("No service has a host name yet. Give one the label {HTTP_HOST}=NAME."),
    ));
    let notes = routes::notes(&status.routes);
    sections.extend((!notes.is_empty()).then(|| notes.join("\n") + "\n"));
    sections.join("\n")
}

fn table(header: &str, mut rows: Vec<String>, if_empty: &str) -> String {
    if rows.is_empty() {
        return format!("{if_empty}\n");
    }
    rows.insert(0, header.into());
    align_to(0, &rows)
}

fn settings(settings: &IngressSettings) -> String {
    let all = [
        ("CA", settings.acme_directory.clone()),
        ("ACME profile", settings.acme_profile.clone()),
        (
            "Key type",
            match settings.key_type {
                KeyType::P256 => String::new(),
                KeyType::P384 => "p384".into(),
            },
        ),
        ("Email", settings.email.clone()),
        ("EAB key ID", settings.eab_key_id.clone()),
        ("Nodes", settings.nodes.join(", ")),
        ("Constraints", settings.constraints.join(", ")),
        (
            "Public HTTPS port",
            match settings.public_https_port {
                0 => String::new(),
                port => port.to_string(),
            },
        ),
        ("Trusted proxies", settings.trusted_proxies.join(", ")),
        (
            "Access log",
            json!(settings.access_log).as_str().unwrap_or_default().into(),
        ),
    ];
    let set = all.iter().filter(|(_, value)| !value.is_empty());
    let rows: Vec<_> = set.map(|(name, value)| format!("{name}:\t{value}")).collect();
    let (http, https) = (settings.http_port, settings.https_port);
    format!(
        "The ingress is on, at ports {http} (HTTP) and {https} (HTTPS).\n{}",
        align_to(0, &rows)
    )
}

fn node_row(node: &ProxyStatus) -> String {
    let state = match node.state {
        ProxyState::Starting => "starting".into(),
        ProxyState::Serving if !node.error.is_empty() => format!("serving, but: {}", node.error),
        ProxyState::Serving => "serving".into(),
        ProxyState::Failed => format!("failed: {}", node.error),
        ProxyState::Unknown => "unknown: the node is down".into(),
    };
    format!("{}\t{}\t{state}", node.node, node.address)
}
