//! Lists that depend on other nodes, as with `--filter node=…`, and may therefore be incomplete.

use crate::leaf::Session;
use anyhow::Result;
use futures_util::TryStreamExt;
use serde::de::DeserializeOwned;
use shoal_api_types::network::MISSING_SCOPE_HEADER;

/// Gets the list, and warns of the nodes that the daemon has left out.
pub async fn get<T: DeserializeOwned>(s: &Session, path: &str) -> Result<T> {
    let (list, missing) = get_with_missing(s, path).await?;
    warn_of(missing.as_deref());
    Ok(list)
}

pub async fn get_with_missing<T: DeserializeOwned>(s: &Session, path: &str) -> Result<(T, Option<String>)> {
    let (headers, body) = s.client.download(path).await?;
    let body: Vec<u8> = body.map_ok(Vec::from).try_concat().await?;
    if headers.contains_key(MISSING_SCOPE_HEADER) {
        eprintln!(
            "WARNING: no leader has responded, so only this node's networks are listed: see `shoal status`"
        );
    }
    let missing = headers.get("x-shoal-missing-nodes");
    let missing = missing.map(|names| String::from_utf8_lossy(names.as_bytes()).into_owned());
    Ok((serde_json::from_slice(&body)?, missing))
}

pub fn warn_of(missing: Option<&str>) {
    if let Some(nodes) = missing {
        eprintln!(
            "WARNING: these nodes are not listed because they are down, deny cluster access or run an older version: {nodes}"
        );
    }
}
