//! Upgrades one node after the other, while this command has the cluster's claim.

use super::cluster::{Cluster, Endpoint, POLL_INTERVAL, retry};
use super::downgrade;
use super::member::Member;
use super::options::Options;
use super::survey::{node_of, pending};
use crate::install::Unpacked;
use anyhow::{Context, Error, Result, anyhow, bail, ensure};
use shoal_api_types::durations;
use shoal_api_types::monitor::StatusResponse;
use shoal_api_types::swarm::{Node, UnlockKeyResponse, UnlockRequest};
use shoal_api_types::system::Info;
use shoal_node_core_provision::Build;
use shoal_node_core_provision::upgrade::{claim, health, order};
use std::time::Instant;
use tokio::time::sleep;

/// How long a daemon must run after it has rejoined, by its host's clock.
const STABLE_S: u64 = 10;
/// The upgraded nodes that are checked again before each further one. The first ones include the managers, and have run longest.
const WATCHED_MAX: usize = 8;

pub struct Rollout<'a> {
    pub cluster: &'a Cluster<'a>,
    pub options: &'a Options<'a>,
    pub holder: &'a str,
    /// Each with its tried package.
    pub waiting: Vec<(&'a Member<'a>, Unpacked)>,
    /// The node that is being upgraded, or has failed.
    pub current: Option<&'a Member<'a>>,
    /// Each with its daemon's process.
    pub done: Vec<(&'a Member<'a>, u32)>,
    /// Empty without autolock.
    pub unlock_key: String,
}

impl<'a> Rollout<'a> {
    pub async fn run(&mut self) -> Result<()> {
        let result = self.upgrade_all().await;
        // A daemon that has crashed since is also the likely cause of any other failure.
        if self.current.is_none() {
            self.check_upgraded(usize::MAX).await?;
        }
        result
    }

    async fn upgrade_all(&mut self) -> Result<()> {
        while !self.waiting.is_empty() {
            let index = self.choose().await?;
            let (member, package) = self.waiting[index].clone();
            // A lost connection takes the copy with it, and the checks must be fresh when the installer starts.
            member
                .host
                .upload(&self.options.release, &member.package)
                .await
                .map_err(|error| member.host.named(error))?;
            // One of the first two is a manager, which keeps newer features off from then on.
            if self.done.len() < 2 {
                downgrade::ensure_compatible(self.cluster, &self.waiting).await?;
            }
            self.upgrade(member, &package.build).await?;
            self.waiting.remove(index);
        }
        Ok(())
    }

    /// After an interruption: a short grace period would evict the tasks of a node that is still restarting.
    pub async fn settle(&self) -> Result<()> {
        let Some(member) = self.current else { return Ok(()) };
        member
            .host
            .report("interrupted; waiting for this node to return (Ctrl-C again exits at once)");
        let installed = retry(self.options.timeout, async || {
            member.host.wait_for_installer().await
        });
        tokio::time::timeout(self.options.timeout, installed)
            .await
            .context("the installer still runs")??;
        self.wait_until_healthy(member, None, 0).await.map(drop)
    }

    /// Waits until a node may restart, and returns its index.
    async fn choose(&mut self) -> Result<usize> {
        let (start, mut shown) = (Instant::now(), String::new());
        loop {
            let reason = match self.next().await {
                Err(error) if start.elapsed() < self.options.timeout => error.to_string(),
                result => return result,
            };
            self.check_upgraded(WATCHED_MAX).await?;
            if reason != shown {
                println!("Waiting: {}", reason.lines().next().unwrap_or_default());
                shown = reason;
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn next(&self) -> Result<usize> {
        let candidates: Vec<_> = self.waiting.iter().map(|(member, _)| pending(member)).collect();
        // A move may be waiting for the node that needs the repair.
        if !candidates.iter().any(|one| one.is_unfinished) {
            self.cluster.ensure_no_move().await?;
        }
        let nodes: Vec<Node> = self.cluster.get_once("/nodes").await?;
        order::next(&nodes, &candidates, self.done.is_empty()).map_err(Error::msg)
    }

    async fn upgrade(&mut self, member: &'a Member<'a>, build: &Build) -> Result<()> {
        let named = |error| member.host.named(error);
        self.cluster.avoid(member.host);
        let before = match member.is_unfinished {
            true => None,
            false => Some((
                self.cluster.workload(&member.node_id).await?,
                member.containers().await.map_err(named)?,
            )),
        };
        self.unlock_key = self
            .cluster
            .get::<UnlockKeyResponse>("/swarm/unlockkey")
            .await?
            .unlock_key;
        self.cluster
            .update(|spec| claim::renew(spec, self.holder))
            .await?;
        self.check_upgraded(WATCHED_MAX).await?;
        order::next(&self.cluster.nodes().await?, &[pending(member)], false).map_err(Error::msg)?;

        self.current = Some(member);
        let restart = async {
            if let Err(error) = member.install(self.options).await {
                // dpkg restarts the old daemon when it gives up. That one must be unlocked, and rejoin within the long grace period.
                if member.unit().await.is_ok_and(|unit| unit.state == "running") {
                    let _ = self.wait_until_healthy(member, None, 0).await;
                }
                return Err(error);
            }
            self.wait_until_healthy(member, Some(build), STABLE_S).await
        };
        let pid = match restart.await {
            Ok(pid) => pid,
            Err(error) => return Err(member.explain(error).await),
        };
        member.unmark().await.map_err(named)?;
        self.current = None;
        self.done.push((member, pid));

        if let Some((workload, containers)) = before {
            let mut lost = workload.lost_in(&self.cluster.workload(&member.node_id).await?);
            let kept = member.containers().await.map_err(named)?;
            lost.extend(
                containers
                    .into_iter()
                    .filter(|one| !kept.contains(one))
                    .map(|(name, _)| format!("container {name}")),
            );
            ensure!(
                lost.is_empty(),
                named(anyhow!(
                    "these stopped during its upgrade: {}\nfix: find the cause with `shoal service ps --no-trunc` or `shoal logs` before you continue",
                    lost.join(", ")
                ))
            );
        }
        member.host.report(format_args!("healthy, runs {build}"));
        Ok(())
    }

    /// Fails if one of the first `count` upgraded daemons has exited since.
    async fn check_upgraded(&mut self, count: usize) -> Result<()> {
        for &(member, pid) in self.done.iter().take(count) {
            let named = |error| member.host.named(error);
            if member.unit().await.map_err(named)?.pid != pid {
                self.current = Some(member);
                member.mark().await.map_err(named)?;
                return Err(member
                    .explain(anyhow!("shoald exited after its health check"))
                    .await);
            }
        }
        Ok(())
    }

    /// Returns the daemon's process.
    async fn wait_until_healthy(
        &self,
        member: &Member<'_>,
        build: Option<&Build>,
        stable_s: u64,
    ) -> Result<u32> {
        member.host.report("waiting for it to rejoin");
        let (start, mut first_pid, mut rejoined_at) = (Instant::now(), None, None);
        loop {
            let unit = retry(self.options.timeout, async || member.unit().await).await?;
            ensure!(
                unit.pid != 0 && *first_pid.get_or_insert(unit.pid) == unit.pid,
                "shoald did not start, or exited soon after"
            );
            if rejoined_at.is_none_or(|at| unit.host_uptime_s.saturating_sub(at) >= stable_s) {
                match self.check_rejoined(member, build).await {
                    Ok(()) if rejoined_at.is_some() || stable_s == 0 => return Ok(unit.pid),
                    Ok(()) => {
                        member
                            .host
                            .report(format_args!("rejoined; watching it for {stable_s}s"));
                        rejoined_at = Some(member.unit().await?.host_uptime_s);
                    }
                    Err(error) if start.elapsed() > self.options.timeout => {
                        bail!(
                            "not healthy after {}: {error:#}",
                            durations::format(self.options.timeout)
                        )
                    }
                    Err(_) => {}
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Unlocks a locked manager first.
    async fn check_rejoined(&self, member: &Member<'_>, build: Option<&Build>) -> Result<()> {
        let own = Endpoint::Host(member.host);
        if !self.unlock_key.is_empty() && own.get::<Info>("/info").await?.swarm.local_node_state == "locked" {
            member.host.report("unlocking");
            member
                .host
                .post(
                    "/swarm/unlock",
                    &UnlockRequest {
                        unlock_key: self.unlock_key.clone(),
                    },
                )
                .await?;
        }
        let status: StatusResponse = own.get("/shoal/status").await?;
        let nodes: Vec<Node> = self.cluster.get_once("/nodes").await?;
        health::rejoined(
            node_of(&nodes, member)?,
            status.nodes.first().context("it reports no status")?,
            build,
        )
        .map_err(Error::msg)
    }
}
