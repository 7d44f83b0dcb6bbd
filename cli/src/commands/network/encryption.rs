//! The cluster's `--encrypt` flag, and the check that follows when encryption is turned on.

use crate::json::JsonExt;
use crate::leaf::Session;
use crate::parse::{given, on, switch};
use anyhow::{Context, Result, anyhow};
use clap::{Arg, ArgMatches};
use serde_json::{Value as Json, json};
use shoal_api_types::labels::ENCRYPT;
use shoal_api_types::network::ENCRYPTED_PATH_BLOCKED;
use std::time::Duration;

/// Each takes two seconds if it fails. Together they outlast WireGuard's retry of a lost handshake, after five.
const CHECKS_MAX: usize = 5;
const CHECK_DELAY: Duration = Duration::from_secs(1);

pub fn cluster_arg() -> Arg {
    switch(
        "encrypt",
        "Encrypt all overlay networks between nodes, including ingress; needs 4790/udp (=false turns it off)",
    )
}

/// Writes the flag into a swarm's spec. Returns whether that turns encryption on.
pub fn apply(m: &ArgMatches, spec: &mut Json) -> bool {
    if !given(m, "encrypt") {
        return false;
    }
    let before = std::mem::replace(&mut spec["Labels"][ENCRYPT], json!(on(m, "encrypt").to_string()));
    on(m, "encrypt") && before != "true"
}

/// Runs `undo` if the nodes do not reach each other on the encrypted path, since services would stay disconnected.
pub async fn verify(s: &Session, undo: impl Future<Output = Result<()>>) -> Result<()> {
    let mut blocked = String::new();
    for check in 0..CHECKS_MAX {
        tokio::time::sleep(CHECK_DELAY).await;
        let report: Json = s
            .client
            .get("/shoal/networks/doctor?all=true")
            .await
            .context("encryption is on, but could not be checked: run `shoal network doctor`")?;
        let nodes = report["Nodes"].as_array().into_iter().flatten();
        let mut findings = nodes.flat_map(|node| node["Differences"].texts());
        match findings.find(|text| text.contains(ENCRYPTED_PATH_BLOCKED)) {
            Some(finding) => blocked = finding.to_owned(),
            // The first check may have run before the nodes applied the change.
            None if check == 0 => {}
            None => return Ok(()),
        }
    }
    undo.await
        .with_context(|| format!("{blocked}; could not turn encryption off again"))?;
    Err(anyhow!(
        "could not turn encryption on, so traffic is still NOT encrypted: {blocked}"
    ))
}
