//! Executes a plan. Each step leaves a state from which a new plan continues.

use super::plan::Plan;
use crate::host::{Host, all};
use crate::ssh::{printable, stop_sharing};
use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use shoal_api_types::network::Examined;
use shoal_api_types::swarm::{Cluster, InitRequest, JoinRequest, Node, NodeSpec};
use shoal_api_types::system::Info;
use shoal_node_core_provision::SSH_LABEL;
use shoal_node_core_provision::up::roles::Step;
use shoal_node_core_provision::up::{CONTROL_PORT, control_host};
use std::time::{Duration, Instant};

const SETTLE_TIMEOUT: Duration = Duration::from_secs(180);
const OVERLAY_TIMEOUT: Duration = Duration::from_secs(20);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// On a slow host, one attempt may outlast a timeout.
const ATTEMPTS_MIN: usize = 4;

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

    /// Fails for findings on the nodes with these ids, and warns of those on others.
    pub async fn probe_overlay(&self, ids: &[String]) -> Result<()> {
        self.control().report("probing the overlay network");
        let others = retry(OVERLAY_TIMEOUT, async || {
            let found: Examination = self.control().get("/shoal/networks/doctor?all=true").await?;
            let (mut errors, mut others) = (Vec::new(), Vec::new());
            for node in &found.nodes {
                for text in node
                    .differences
                    .iter()
                    .chain([&node.error])
                    .filter(|text| !text.is_empty())
                {
                    match self.hosts.iter().zip(ids).find(|(_, id)| **id == node.id) {
                        Some((host, _)) => {
                            errors.push(format!("\n{}: {}", host.destination, printable(text)))
                        }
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

    fn control(&self) -> &Host {
        &self.hosts[control_host(&self.survey.servers).unwrap_or(0)]
    }

    async fn prepare(&self, index: usize, host: &Host) -> Result<()> {
        let facts = &self.survey.servers[index].facts;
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
        match step {
            Step::Create => {
                host.report("creating the cluster");
                let request = InitRequest {
                    listen_addr,
                    advertise_addr,
                    ..InitRequest::default()
                };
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
                    ..JoinRequest::default()
                };
                host.post("/swarm/join", &request)
                    .await
                    .context("could not join the cluster")?;
            }
            Step::Promote => host.report("promoting to manager"),
            Step::StayManager | Step::StayWorker => {}
        }
        let path = format!("/nodes/{}", node_id(host).await?);
        let settled = retry(SETTLE_TIMEOUT, async || {
            let node: Node = self.control().get(&path).await?;
            let mut spec: NodeSpec = node.spec.clone();
            spec.annotations
                .labels
                .insert(SSH_LABEL, host.destination.to_string());
            if step == Step::Promote {
                spec.role = role.into();
            }
            if spec != node.spec {
                self.control()
                    .post(
                        &format!("{path}/update?version={}", node.meta.version.index),
                        &spec,
                    )
                    .await?;
            }
            ensure!(node.status.state == "ready", "its state is {}", node.status.state);
            let is_reachable = node
                .manager_status
                .is_some_and(|status| status.reachability == "reachable");
            ensure!(is_reachable || !step.is_manager(), "the leader does not reach it");
            Ok(())
        });
        settled
            .await
            .context("the node did not become ready (see `journalctl -u shoald` there)")?;
        host.report(format_args!("ready as a {role}"));
        Ok(())
    }
}

async fn node_id(host: &Host) -> Result<String> {
    Ok(host.get::<Info>("/info").await?.swarm.node_id)
}

async fn retry<T>(timeout: Duration, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let (start, mut attempts) = (Instant::now(), 1);
    loop {
        let result = attempt().await;
        if result.is_ok() || (start.elapsed() > timeout && attempts >= ATTEMPTS_MIN) {
            return result;
        }
        attempts += 1;
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
