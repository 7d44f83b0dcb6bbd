//! Finds the hosts and their cluster, and the nodes that need the package.

use super::cluster::{Cluster, Endpoint};
use super::folder;
use super::member::Member;
use super::options::Options;
use crate::host::{Host, gather};
use anyhow::{Context, Error, Result, anyhow, bail};
use futures_util::future::join_all;
use shoal_api_types::swarm::Node;
use shoal_node_core_provision::upgrade::{downgrade, order, version};
use shoal_node_core_provision::{Destination, SSH_LABEL};

pub struct Survey<'a> {
    pub members: Vec<Member<'a>>,
    pub cluster: Cluster<'a>,
    /// Whether a manager, or the context, is among the cluster's endpoints.
    pub reaches_manager: bool,
}

pub async fn destinations(options: &Options<'_>) -> Result<Vec<Destination>> {
    if !options.hosts.is_empty() {
        return Ok(options.hosts.clone());
    }
    let target = options.context.target();
    let mut nodes: Vec<Node> = match Endpoint::Context(options.context).get("/nodes").await {
        Ok(nodes) => nodes,
        Err(error) => {
            let Ok(saved) = std::fs::read_to_string(folder::hosts_file(options)) else {
                bail!(
                    "could not list the nodes through {target}: {error}\nfix: select the cluster with --context, or name its hosts: shoal swarm upgrade [USER@]HOST..."
                );
            };
            println!("Could not list the nodes through {target}. Using the hosts of its unfinished upgrade.");
            return saved
                .lines()
                .map(|line| line.parse().map_err(Error::msg))
                .collect();
        }
    };
    // The former node of a reinstalled host may still be listed.
    let live: Vec<_> = nodes
        .iter()
        .filter(|node| order::is_up(node))
        .filter_map(Destination::of)
        .collect();
    let is_taken_over = |own: Destination| live.iter().any(|other| other.is_same_host(&own));
    nodes.retain(|node| order::is_up(node) || !Destination::of(node).is_some_and(is_taken_over));
    nodes.sort_by(|a, b| a.description.hostname.cmp(&b.description.hostname));
    gather(nodes.iter().map(|node| {
        let name = node.description.hostname.escape_debug();
        let label = node.spec.annotations.labels.get(SSH_LABEL).with_context(|| format!(
            "{name}: its ssh address is not known\n    fix: name all hosts in the command, or run `shoal node update --label-add {SSH_LABEL}=USER@HOST {name}`"
        ))?;
        label.parse().map_err(|why| Error::msg(format!("{name}: label {SSH_LABEL}: {why}")))
    }).collect())
}

impl<'a> Survey<'a> {
    pub async fn take(hosts: &'a [Host], options: &Options<'a>) -> Result<Survey<'a>> {
        let examined = hosts.iter().map(async |host| {
            Member::examine(host, options)
                .await
                .map_err(|error| host.named(error))
        });
        let members = gather(join_all(examined).await)?;
        for (index, member) in members.iter().enumerate() {
            if let Some(twin) = members[..index]
                .iter()
                .find(|other| other.node_id == member.node_id)
            {
                bail!(
                    "{} and {} are the same node\nfix: name each host once",
                    twin.host.destination,
                    member.host.destination
                );
            }
        }
        let responding = members
            .iter()
            .filter_map(|member| Some((member, &member.facts.info.as_ref()?.swarm)));
        let mut responding: Vec<_> = responding
            .filter(|(_, swarm)| !swarm.node_id.is_empty())
            .collect();
        responding.sort_by_key(|(member, swarm)| (member.is_unfinished, !swarm.control_available));
        // Workers may be set not to forward requests.
        let managers = responding
            .iter()
            .filter(|(_, swarm)| swarm.control_available)
            .count();
        let mut endpoints: Vec<_> = responding
            .iter()
            .take(managers.max(3))
            .map(|(member, _)| Endpoint::Host(member.host))
            .collect();
        // If the only named manager fails, the grace period must be restored through another.
        if managers < 2 && !options.hosts.is_empty() {
            let context = Endpoint::Context(options.context);
            let nodes: Vec<Node> = context.get("/nodes").await.unwrap_or_default();
            endpoints.extend(
                members
                    .iter()
                    .all(|member| node_of(&nodes, member).is_ok())
                    .then_some(context),
            );
        }
        Ok(Survey {
            members,
            reaches_manager: managers > 0 || matches!(endpoints.last(), Some(Endpoint::Context(_))),
            cluster: Cluster::new(endpoints),
        })
    }

    /// The members that need the package, in the planned order.
    pub fn plan(&self, nodes: &[Node], options: &Options<'_>) -> Result<Vec<&Member<'a>>> {
        let needed = self.members.iter().map(|member| {
            Ok(needs_package(nodes, member, options)
                .map_err(|error| member.host.named(error))?
                .then_some(member))
        });
        let mut needed: Vec<_> = gather(needed.collect())?.into_iter().flatten().collect();
        let order = order::plan(nodes, &needed.iter().copied().map(pending).collect::<Vec<_>>())
            .map_err(Error::msg)?;
        needed.sort_by_cached_key(|member| order.iter().position(|one| one.id == member.node_id));
        Ok(needed)
    }
}

pub fn pending<'m>(member: &'m Member<'_>) -> order::Pending<'m> {
    order::Pending {
        id: &member.node_id,
        is_unfinished: member.is_unfinished,
    }
}

pub fn node_of<'n>(nodes: &'n [Node], member: &Member<'_>) -> Result<&'n Node> {
    let node = nodes.iter().find(|node| node.id == member.node_id);
    node.context(
        "it is not a node of the same cluster as the other hosts\nfix: name the hosts of one cluster",
    )
}

pub fn goes_back(nodes: &[Node], member: &Member<'_>) -> bool {
    node_of(nodes, member).is_ok_and(|node| {
        version::is_downgrade(
            nodes,
            node,
            &member.facts,
            member.is_unfinished,
            &member.package.version,
        )
    })
}

fn needs_package(nodes: &[Node], member: &Member<'_>, options: &Options<'_>) -> Result<bool> {
    let (node, wanted) = (node_of(nodes, member)?, &member.package.version);
    let running = version::build_of(node)
        .context("it runs a release before 0.3.0\nfix: upgrade this cluster by hand")?;
    if goes_back(nodes, member) {
        downgrade::check_host(&member.facts, wanted, options.is_release_named)
            .map_err(|why| anyhow!("it runs {running}, which is newer than {wanted}, and {why}"))?;
    }
    Ok(member.is_unfinished || !version::is_current(node, &member.facts, wanted))
}
