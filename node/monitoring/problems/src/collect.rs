//! Gathers the input of the rules.

use crate::{ProblemService, wall_time};
use futures_util::{StreamExt, stream};
use http::Method;
use serde::de::DeserializeOwned;
use shoal_api_backend::{Class, ClusterNode, Duplex, Engines, Error, Forwarding, Result, Route};
use shoal_api_types::labels::BACKUP;
use shoal_api_types::problems::{NodeReport, ProblemList};
use shoal_node_core_access::stack_of;
use shoal_node_core_problems::containers::Container;
use shoal_node_core_problems::{
    Backups, ClusterView, Input, Response, changed_mount, ended_backup, host, list,
};
use shoal_node_engine::Owner;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

const COMPOSE_ONE_OFF: &str = "com.docker.compose.oneoff";
/// For the reports of all nodes together.
const REPORTS_TIMEOUT: Duration = Duration::from_secs(3);
const REPORTS_TIMEOUT_PER_NODE: Duration = Duration::from_millis(5);
const REQUESTS_MAX: usize = 128;
/// Covers an ordinary election.
const ROUTE_TIMEOUT: Duration = Duration::from_secs(4);

impl ProblemService {
    pub(crate) async fn own_report(&self) -> Result<NodeReport> {
        let mut report = NodeReport {
            status: self.monitor.status().await?,
            proxy: self.ingress.findings(),
            data: self.backups.own_data().await.unwrap_or_default(),
            ..NodeReport::default()
        };
        report
            .problems
            .extend(self.conditions.check().await.iter().map(host::condition));
        for data in self.backups.ended(&report.data) {
            report
                .problems
                .push(ended_backup(&self.swarm.known_nodes().0.id, data));
        }
        let (changed, failed) = tokio::join!(
            self.backups.changed_mounts(&report.data),
            self.backups.failed_disks()
        );
        report.problems.extend(host::failed_disks(&failed));
        for (data, point) in changed {
            report
                .problems
                .push(changed_mount(&self.swarm.known_nodes().0.id, data, &point));
        }
        let findings = self.overlays.lasting_findings();
        report
            .problems
            .extend(shoal_node_core_problems::networks::of_node(&findings));
        let plugins = self.plugins.failing().into_iter();
        report
            .problems
            .extend(plugins.map(|(plugin, error)| host::plugin(&plugin.id, &plugin.name, error)));
        let wall = wall_time();
        for view in self.containers.snapshot() {
            let (record, config) = (&view.record, &view.record.config);
            let container = Container {
                id: &record.id,
                name: &record.name,
                stack: stack_of(|key| config.labels.get(key).map(String::as_str)).unwrap_or_default(),
                state: &view.state,
                health: view.health.as_ref().map(|run| run.health),
                policy: record.rules().policy,
                memory_limit: record.host.resources.memory,
                interactive: config.tty && config.open_stdin,
                is_compose_service: config
                    .labels
                    .get(COMPOSE_ONE_OFF)
                    .is_some_and(|value| value == "False"),
            };
            let limit = self.containers.reached_pids_limit(&view);
            report
                .problems
                .extend(limit.map(|limit| container.at_process_limit(limit)));
            if let Some(task) = record.task_id() {
                report
                    .out_of_memory
                    .extend(view.state.oom_killed.then(|| task.to_owned()));
                report
                    .unhealthy
                    .extend(container.is_unhealthy().then(|| task.to_owned()));
                report
                    .problems
                    .extend(view.is_lease_frozen().then(|| container.frozen()));
                report.problems.extend(container.paused());
            } else if record.owner() == Owner::User {
                report.problems.extend(container.problem(wall));
                let conflict = self.containers.conflict_with_task(&view);
                report
                    .problems
                    .extend(conflict.map(|reason| container.second_server(reason)));
                let target = config.labels.get(BACKUP);
                report.problems.extend(
                    target
                        .into_iter()
                        .flat_map(|target| container.backup_target(target)),
                );
            }
        }
        Ok(report)
    }

    /// `None` on the leader itself, and if no leader provides one.
    pub(crate) async fn leaders_list(&self) -> Option<ProblemList> {
        let Ok(Route::Remote(leader)) = timeout(ROUTE_TIMEOUT, self.swarm.route()).await else {
            return None;
        };
        let request = get(leader, "/shoal/problems/cluster");
        match self.has_leader() {
            true => request.await.ok(),
            // A manager accepts a worker's connection, and then waits for a leader itself.
            false => timeout(ROUTE_TIMEOUT, request).await.ok()?.ok(),
        }
    }

    pub(crate) fn has_leader(&self) -> bool {
        match self.swarm.member_status() {
            Some(member) => member.raft.map_or(member.connected, |raft| raft.has_quorum),
            None => self.swarm.is_single_host(),
        }
    }

    pub(crate) async fn collect(&self) -> ProblemList {
        let ((own, others), has_leader) = (self.swarm.known_nodes(), self.has_leader());
        let deadline = Instant::now() + REPORTS_TIMEOUT + REPORTS_TIMEOUT_PER_NODE * others.len() as u32;
        let requests: Vec<_> = others
            .into_iter()
            .map(|node| self.request_report(node, has_leader, deadline))
            .collect();
        let others = stream::iter(requests)
            .buffer_unordered(REQUESTS_MAX)
            .collect::<Vec<_>>();
        let (report, mut nodes) = tokio::join!(timeout_at(deadline, self.own_report()), others);
        nodes.sort_by(|a, b| a.1.cmp(&b.1));
        let report = report
            .ok()
            .and_then(Result::ok)
            .map_or(Response::Silent, Response::Report);
        nodes.insert(0, (own.id, own.name, report));

        let unfit_nodes = self.backups.unfit_nodes().await;
        let (replica, failure) = (self.swarm.replica(), self.swarm.only_managers_failure());
        let backups = self
            .swarm
            .known()
            .zip(self.swarm.known())
            .filter(|_| replica.is_some() || self.swarm.is_single_host())
            .map(|(targets, sources)| Backups {
                targets,
                sources,
                unfit_nodes,
            });
        list(&Input {
            cluster: match &replica {
                Some(replica) => ClusterView::Manager {
                    state: &replica.state,
                    voters: &replica.voters,
                },
                None if self.swarm.is_single_host() => ClusterView::SingleHost,
                None if self.swarm.is_removed() => ClusterView::Removed,
                None => failure
                    .as_ref()
                    .map_or(ClusterView::Member, |failure| ClusterView::Stopped {
                        error: &failure.error,
                        is_disk_full: failure.is_disk_full,
                    }),
            },
            has_leader,
            nodes: &nodes,
            webhooks: &self.swarm.known().unwrap_or_default(),
            backups: backups.as_ref(),
            now: replica
                .as_ref()
                .map_or_else(|| wall_time().into(), |replica| replica.now),
        })
    }

    async fn request_report(
        &self,
        node: ClusterNode,
        has_leader: bool,
        deadline: Instant,
    ) -> (String, String, Response) {
        if node.down || !has_leader || Instant::now() >= deadline {
            return (node.id, node.name, Response::NotRequested);
        }
        let request = async { get(self.swarm.connect(&node).await?, "/shoal/problems/node").await };
        let response = match timeout_at(deadline, request).await {
            Ok(Ok(report)) => Response::Report(report),
            Ok(Err(Error {
                class: Class::Forbidden | Class::NotFound | Class::NotImplemented,
                ..
            })) => Response::Refused,
            _ => Response::Silent,
        };
        (node.id, node.name, response)
    }
}

async fn get<T: DeserializeOwned>(connection: Box<dyn Duplex>, path: &str) -> Result<T> {
    let body = shoal_api_http::ask(connection, Method::GET, path, None::<&()>).await?;
    serde_json::from_slice(&body).map_err(Error::internal)
}
