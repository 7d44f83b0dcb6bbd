//! Executes a plan. Each step leaves a state from which a new plan continues.

use super::plan::Plan;
use super::retry::retry;
use super::{firewall, replace};
use crate::host::{Host, all};
use crate::ssh::{printable, stop_sharing};
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use shoal_api_types::labels::ENCRYPT;
use shoal_api_types::network::Examined;
use shoal_api_types::swarm::{Cluster, InitRequest, JoinRequest, Node};
use shoal_api_types::system::Info;
use shoal_node_core_provision::SSH_LABEL;
use shoal_node_core_provision::up::CONTROL_PORT;
use shoal_node_core_provision::up::replacement::{self, PAUSED, predecessors};
use shoal_node_core_provision::up::roles::Step;
use std::time::Duration;

const SETTLE_TIMEOUT: Duration = Duration::from_secs(180);
/// Outlasts the search for the MTU of a path that drops large packets.
const OVERLAY_TIMEOUT: Duration = Duration::from_secs(45);

const START: &str = r#"
systemctl reset-failed shoald.socket shoald.service 2>/dev/null || true
systemctl --quiet is-enabled shoald.service || systemctl --quiet enable shoald.socket shoald.service
systemctl start shoald.socket shoald.service || die "$(journalctl --quiet -u shoald -n 10 -o cat)""#;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Examination {
    nodes: Vec<Examined>,
}

impl Plan {
    /// Installs the packages and forms the cluster. Returns the hosts' node ids.
    pub async fn apply(&self) -> Result<Vec<String>> {
        all(&self.hosts, async |index, host| self.prepare(index, host).await).await?;
        // Raft changes its members one at a time.
        for (index, former) in self.former_nodes() {
            let retired = retry(SETTLE_TIMEOUT, async || {
                replace::retire(self.control(), former).await
            })
            .await;
            let failed = format!("could not demote its former node {}", former.id);
            retired.map_err(|error| self.hosts[index].named(error.context(failed)))?;
        }
        for step in [
            Step::Create,
            Step::StayManager,
            Step::Promote,
            Step::JoinAsManager,
        ] {
            for (index, host) in self
                .hosts
                .iter()
                .enumerate()
                .filter(|(index, _)| self.steps[*index] == step)
            {
                self.enter(index, host).await.map_err(|error| host.named(error))?;
            }
        }
        all(&self.hosts, async |index, host| {
            if !self.steps[index].is_manager() {
                self.enter(index, host).await?;
            }
            node_id(host).await
        })
        .await
    }

    /// Removes the former nodes of reinstalled hosts, and warns of their data. `ids` are the hosts' node ids.
    pub async fn remove_former_nodes(&self, ids: &[String]) -> Result<()> {
        for (index, former) in self.former_nodes() {
            let (host, id) = (&self.hosts[index], &former.id);
            let loss = replace::loss(self.control(), former, &ids[index])
                .await
                .map_err(|error| host.named(error))?;
            for warning in &loss.warnings {
                eprintln!("WARNING: {}: {}", host.destination, printable(warning));
            }
            if !loss.keeps_node {
                let removed = replace::remove(self.control(), former).await;
                removed.map_err(|error| {
                    host.named(error.context(format!("could not remove its former node {id}")))
                })?;
                host.report(format_args!("removed its former node {id}"));
            }
        }
        Ok(())
    }

    /// Fails for findings on the named hosts, and warns of those on others.
    pub async fn probe_overlay(&self, ids: &[String]) -> Result<()> {
        self.control().report("probing the overlay network");
        let others = retry(OVERLAY_TIMEOUT, async || {
            let found: Examination = self.control().get("/shoal/networks/doctor?all=true").await?;
            let (mut errors, mut others) = (Vec::new(), Vec::new());
            let is_former = |id: &str| self.former_nodes().any(|(_, former)| former.id == id);
            for node in found.nodes.iter().filter(|node| !is_former(&node.id)) {
                for text in node
                    .differences
                    .iter()
                    .chain([&node.error])
                    .filter(|text| !text.is_empty())
                {
                    match self
                        .survey
                        .servers
                        .iter()
                        .zip(ids)
                        .find(|(server, id)| **id == node.id && !server.is_implied)
                    {
                        Some((server, _)) => errors.push(format!("\n{}: {}", server.name, printable(text))),
                        None => others.push(printable(&format!("{}: {text}", node.name))),
                    }
                }
            }
            ensure!(
                errors.is_empty(),
                "the cluster is formed, but its overlay network does not work:{}",
                errors.concat()
            );
            Ok(others)
        });
        for text in others.await? {
            eprintln!("WARNING: {text}");
        }
        Ok(())
    }

    pub async fn nodes(&self) -> Result<Vec<Node>> {
        retry(SETTLE_TIMEOUT, async || self.control().get("/nodes").await).await
    }

    /// Each with the index of its host.
    fn former_nodes(&self) -> impl Iterator<Item = (usize, &Node)> {
        let servers = self.survey.servers.iter().enumerate();
        servers.flat_map(|(index, server)| {
            predecessors(&self.survey, server)
                .into_iter()
                .map(move |node| (index, node))
        })
    }

    async fn prepare(&self, index: usize, host: &Host) -> Result<()> {
        let server = &self.survey.servers[index];
        let facts = &server.facts;
        if let Some(change) = &self.firewalls[index] {
            firewall::update(host, &self.survey, server, change).await?;
        }
        if let Some((release, package)) = self.release.as_ref().zip(self.packages[index].as_ref()) {
            host.install(release, package).await?;
        }
        if !facts.is_running {
            // The plan may have waited long for its confirmation.
            let other = host.facts().await?.other_engine;
            ensure!(
                other.is_none(),
                "did not start shoald: {}",
                other.unwrap_or_default()
            );
            host.report("starting shoald");
            host.run(START, &[]).await.context("could not start shoald")?;
        }
        if let Some(user) = &facts.user_without_access {
            let added = host.run(r#"gpasswd --add "$1" docker"#, &[user]).await;
            added.with_context(|| format!("could not add {user} to the group docker"))?;
            // Only a new login has the group.
            stop_sharing(&host.destination).await;
        }
        Ok(())
    }

    /// Gives the host its role, and waits until the cluster sees it so.
    async fn enter(&self, index: usize, host: &Host) -> Result<()> {
        let step = self.steps[index];
        let role = if step.is_manager() { "manager" } else { "worker" };
        let (listen_addr, advertise_addr) = (
            format!("0.0.0.0:{CONTROL_PORT}"),
            self.addresses[index].to_string(),
        );
        let former = replacement::predecessor(&self.survey, &self.survey.servers[index]);
        match step {
            Step::Create => {
                host.report("creating the cluster");
                let mut request = InitRequest {
                    listen_addr,
                    advertise_addr,
                    ..InitRequest::default()
                };
                if self.is_encrypted() {
                    request.spec.annotations.labels.insert(ENCRYPT, "true".into());
                }
                host.post("/swarm/init", &request)
                    .await
                    .context("could not create the cluster")?;
            }
            Step::JoinAsManager | Step::JoinAsWorker => {
                host.report(format_args!("joining as a {role}"));
                let managers = self
                    .nodes()
                    .await?
                    .into_iter()
                    .filter_map(|node| node.manager_status);
                let tokens = self
                    .control()
                    .get::<Cluster>("/swarm")
                    .await
                    .context("could not read the join token")?
                    .join_tokens;
                let request = JoinRequest {
                    listen_addr,
                    advertise_addr,
                    remote_addrs: managers
                        .filter(|status| status.reachability == "reachable")
                        .map(|status| status.addr)
                        .collect(),
                    join_token: if step.is_manager() {
                        tokens.manager
                    } else {
                        tokens.worker
                    },
                    availability: former.map_or("", |_| PAUSED).into(),
                    ..JoinRequest::default()
                };
                host.post("/swarm/join", &request)
                    .await
                    .context("could not join the cluster")?;
            }
            Step::Promote => host.report("promoting to manager"),
            Step::StayManager | Step::StayWorker => {}
        }
        let id = node_id(host).await?;
        let settled = retry(SETTLE_TIMEOUT, async || {
            let inherited = match former {
                Some(former) => Some((&former.spec, replace::loss(self.control(), former, &id).await?)),
                None => None,
            };
            let node = replace::update_node(self.control(), &id, |spec| {
                if let Some((former, loss)) = &inherited {
                    replacement::inherit(spec, former, loss);
                }
                spec.annotations
                    .labels
                    .insert(SSH_LABEL, host.destination.to_string());
                if step == Step::Promote {
                    spec.role = role.into();
                }
            })
            .await?;
            ensure!(node.status.state == "ready", "its state is {}", node.status.state);
            let is_reachable = node
                .manager_status
                .is_some_and(|status| status.reachability == "reachable");
            ensure!(is_reachable || !step.is_manager(), "the leader does not reach it");
            Ok(node.spec.availability)
        });
        let availability = settled
            .await
            .context("the node did not become ready (see `journalctl -u shoald` there)")?;
        host.report(format_args!("ready as a {role}"));
        if former.is_none() && availability == PAUSED {
            eprintln!(
                "WARNING: {}: it is paused, and takes no new tasks\n    fix: run `shoal node update --availability active {id}`",
                host.destination
            );
        }
        Ok(())
    }
}

async fn node_id(host: &Host) -> Result<String> {
    Ok(host.get::<Info>("/info").await?.swarm.node_id)
}
