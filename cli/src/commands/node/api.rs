//! The requests that commands on nodes share.

use crate::json::JsonExt;
use crate::leaf::Session;
use anyhow::Result;
use serde_json::Value as Json;
use shoal_api_client::query;

/// Replaces `self` with the daemon's node ID, since the leader would take it for itself.
pub async fn resolve_self(s: &Session, node: &str) -> Result<String> {
    Ok(match node {
        "self" => s.client.get::<Json>("/info").await?["Swarm"]["NodeID"]
            .text()
            .to_owned(),
        _ => node.to_owned(),
    })
}

pub async fn change(s: &Session, id: &str, edit: impl Fn(&mut Json)) -> Result<()> {
    let mut node: Json = s
        .client
        .get(&format!("/nodes/{}", crate::parse::segment(id)?))
        .await?;
    let version = node["Version"]["Index"].to_string();
    edit(&mut node["Spec"]);
    let path = format!("/nodes/{}/update", node["ID"].as_str().unwrap_or(id));
    Ok(s.client
        .post_json(&query(&path, &[("version", &version)]), &node["Spec"])
        .await?)
}
