//! Reads the state of the named hosts and of their cluster.

use super::rejoin;
use crate::host::{Host, all};
use crate::ssh::{self, printable};
use anyhow::{Result, anyhow, ensure};
use futures_util::future::join_all;
use shoal_api_types::swarm::Node;
use shoal_node_core_provision::Destination;
use shoal_node_core_provision::up::{Report, Server, Survey, checks, control_host};

const NO_NODES_FIX: &str = "name one of its managers too, and make sure that most managers run; or omit this host.
If addresses or firewalls have changed, name all managers.
If half of the managers or more were reinstalled, first run `shoal swarm init --force-new-cluster` on one of the others.
If all were, see docs/operate/disaster-recovery.md";

pub(super) fn stop_at_errors(report: &Report) -> Result<()> {
    let errors = report.errors();
    ensure!(errors.is_empty(), printable(&errors.join("\n")));
    Ok(())
}

/// Appends the cluster's other members to `hosts` if their firewalls may need a change.
pub(super) async fn take(hosts: &mut Vec<Host>, report: &mut Report) -> Result<Survey> {
    let servers = all(hosts, async |_, host| examine(host).await).await?;
    checks::hosts(&servers, report);
    stop_at_errors(report)?;
    let mut survey = Survey {
        servers,
        nodes: Vec::new(),
    };
    if let Some(host) = control_host(&survey.servers).map(|index| &hosts[index]) {
        let mut nodes = host.get::<Vec<Node>>("/nodes").await;
        if rejoin::reconnect(hosts, host, &survey, nodes.as_deref().ok()).await? {
            nodes = host.get("/nodes").await;
            survey.servers = all(hosts, async |_, host| examine(host).await).await?;
        }
        survey.nodes = nodes.map_err(|error| {
            host.named(anyhow!(
                "it is in a cluster whose nodes it could not list: {error:#}\nfix: {NO_NODES_FIX}"
            ))
        })?;
    }
    checks::membership(&survey, report);
    stop_at_errors(report)?;
    if survey
        .servers
        .iter()
        .any(|server| server.is_new() || server.facts.firewall.is_some())
    {
        for member in other_members(&survey).await {
            match member {
                Ok((host, mut server)) => {
                    server.is_implied = true;
                    // Only named hosts get a new member of the group docker.
                    server.facts.user_without_access = None;
                    hosts.push(host);
                    survey.servers.push(server);
                }
                Err(error) => eprintln!("WARNING: could not check the firewall of {error}"),
            }
        }
    }
    Ok(survey)
}

async fn examine(host: &Host) -> Result<Server> {
    let mut facts = host.facts().await?;
    facts.dialed = ssh::resolve(&host.destination).await;
    Ok(Server {
        name: host.destination.to_string(),
        facts,
        ..Server::default()
    })
}

async fn other_members(survey: &Survey) -> Vec<Result<(Host, Server)>> {
    let ready = survey.unnamed().filter(|node| node.status.state == "ready");
    let (nodes, destinations): (Vec<_>, Vec<_>) = ready
        .filter_map(|node| Some((node, Destination::of(node)?)))
        .unzip();
    let hosts = Host::connect_each(&destinations, true).await;
    let examined = hosts.into_iter().zip(nodes).map(async |(host, node)| {
        let host = host?;
        let server = examine(&host).await.map_err(|error| host.named(error))?;
        // The label may be an alias from another computer.
        ensure!(
            server.swarm().is_some_and(|swarm| swarm.node_id == node.id),
            host.named(anyhow!("it is not the node {}", node.description.hostname))
        );
        Ok((host, server))
    });
    join_all(examined).await
}
