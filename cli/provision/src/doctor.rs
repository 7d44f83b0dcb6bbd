//! Runs `shoal doctor` on nodes, with one login each. Prints nothing.

use crate::host::Host;
use anyhow::{Context, Result, ensure};
use futures_util::future::join_all;
use shoal_api_types::system::Info;
use shoal_node_core_doctor::{Finding, Status};
use shoal_node_core_provision::Destination;

const EXAMINE: &str = r#"
has shoal || die "Shoal is not installed
fix: if the host was reinstalled, run 'shoal swarm up' with another node and this host"
shoal -H unix:///var/run/docker.sock doctor --format json"#;
/// Bounds the open connections.
const BATCH: usize = 32;

pub struct Examined {
    pub findings: Vec<Finding>,
    /// Absent unless its daemon runs.
    pub info: Option<Info>,
}

/// One result for each host, which is given with the id of its node.
pub async fn examine(nodes: &[(Destination, &str)]) -> Vec<Result<Examined>> {
    let mut all = Vec::new();
    for batch in nodes.chunks(BATCH) {
        let destinations: Vec<_> = batch.iter().map(|(destination, _)| destination.clone()).collect();
        let hosts = Host::connect_each(&destinations, false).await;
        let examined = hosts.into_iter().zip(batch).map(async |(host, (_, id))| {
            let host = host?;
            examine_host(&host, id).await.map_err(|error| host.named(error))
        });
        all.extend(join_all(examined).await);
    }
    all
}

async fn examine_host(host: &Host, node_id: &str) -> Result<Examined> {
    let output = host.output(EXAMINE, &[], &[]).await?;
    let findings: Result<Vec<Finding>, _> = output.text().lines().map(serde_json::from_str).collect();
    let findings = findings.context("invalid output of `shoal doctor`")?;
    ensure!(
        !findings.is_empty(),
        "could not run `shoal doctor`: {}",
        output.stderr
    );
    // A request would start a stopped daemon through its socket.
    let runs = |finding: &Finding| {
        finding.check == "daemon" && matches!(finding.status, Status::Ok | Status::Warning)
    };
    let info: Option<Info> = match findings.iter().any(runs) {
        true => Some(host.get("/info").await?),
        false => None,
    };
    let found = info.as_ref().map_or("", |info| &info.swarm.node_id);
    ensure!(
        found.is_empty() || found == node_id,
        "it is another node, {found}"
    );
    Ok(Examined { findings, info })
}
