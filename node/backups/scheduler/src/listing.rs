//! Gathers the list of data. A node or target that does not respond costs a warning and a bounded wait.

use crate::Scheduler;
use crate::turns::Work;
use futures_util::future::{join_all, try_join3};
use futures_util::{StreamExt, stream};
use shoal_api_backend::{Backups, ClusterNode, Result, Standbys};
use shoal_api_types::backup::{DataList, KeptCopy, Source, StoredSnapshot};
use shoal_api_types::problems::NodeReport;
use shoal_api_types::volume::VolumeListResponse;
use shoal_node_core_backup::listing::{Facts, entries};
use shoal_node_core_backup::records::share_repository;
use shoal_node_core_backup::sets::Set;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

const NODES_TIMEOUT: Duration = Duration::from_secs(5);
const REPORTS_TIMEOUT: Duration = Duration::from_secs(2);
const REPOSITORY_TIMEOUT: Duration = Duration::from_secs(14);
const REQUESTS_MAX: usize = 64;
/// The filter is `{"dangling":["true"]}`.
const UNUSED: &str = "/volumes?filters=%7B%22dangling%22:%5B%22true%22%5D%7D";

/// The repositories of one target, each by one of its sources.
#[derive(Default)]
struct Read {
    repositories: Vec<(Source, Vec<StoredSnapshot>)>,
    warnings: Vec<String>,
}

impl Scheduler {
    pub(crate) async fn list_data(&self, name: &str, reads_targets: bool) -> Result<DataList> {
        let (mut facts, silent) = self.data_facts().await?;
        facts.displaced = self.displaced(&facts.containers).await;
        let entries = entries(&facts, name);
        let mut sources = Vec::new();
        if reads_targets {
            sources.extend(entries.iter().flat_map(|entry| entry.sources.clone()));
        }
        sources.retain(|source: &Source| !source.awaits_approval());
        sources.sort_by(|a, b| (&a.target, &a.repository).cmp(&(&b.target, &b.repository)));
        sources.dedup_by(|a, b| share_repository(a, b));
        for source in &mut sources {
            if silent.iter().any(|node| node.id == source.subject.node_id) {
                // A manager reads the repository instead.
                source.subject.node_id.clear();
            }
        }
        let mut reads = Vec::new();
        for same in sources.chunk_by(|a, b| a.target == b.target) {
            reads.push(self.read_repositories(same));
        }
        let reads = join_all(reads).await;

        let mut list = DataList::default();
        if !silent.is_empty() {
            let names: Vec<&str> = silent.iter().map(|node| node.name.as_str()).collect();
            list.warnings.push(format!(
                "could not query {}, so kept versions and the data of plain containers there are not listed",
                names.join(", ")
            ));
        }
        list.warnings
            .extend(reads.iter().flat_map(|read| read.warnings.clone()));
        for entry in entries {
            list.sets.push(entry.finish(|source| {
                let mut all = reads.iter().flat_map(|read| &read.repositories);
                Some(
                    all.find(|(other, _)| share_repository(other, source))?
                        .1
                        .as_slice(),
                )
            }));
        }
        Ok(list)
    }

    /// Also returns the nodes that did not respond.
    pub(crate) async fn data_facts(&self) -> Result<(Facts, Vec<ClusterNode>)> {
        let mut facts = Facts {
            sources: self.sources().await?,
            ..Facts::default()
        };
        if let Some(state) = self.state()? {
            facts.state = state;
            facts.standbys = self.swarm.manager_control()?.list_standbys().await?;
        }
        let (deadline, mut silent) = (Instant::now() + NODES_TIMEOUT, Vec::new());
        let services = &self.service_sets()?;
        let requests = stream::iter(self.nodes())
            .map(|node| async move { (self.data_on(&node, services, deadline).await, node) });
        for (response, node) in requests.buffered(REQUESTS_MAX).collect::<Vec<_>>().await {
            facts.down.extend(node.down.then(|| node.id.clone()));
            match response {
                Some((containers, kept, unused)) => {
                    facts.unused.extend(
                        unused
                            .volumes
                            .into_iter()
                            .map(|volume| (node.name.clone(), volume)),
                    );
                    facts.containers.extend(containers);
                    facts.kept.extend(kept);
                }
                None => silent.push(node),
            }
        }
        Ok((facts, silent))
    }

    /// For [`Facts::displaced`]. Only a node knows its mounts, and has the changed ones among its problems.
    async fn displaced(&self, containers: &[Set]) -> BTreeSet<(String, String)> {
        let (mut nodes, deadline) = (self.nodes(), Instant::now() + REPORTS_TIMEOUT);
        nodes.retain(|node| {
            containers
                .iter()
                .any(|set| set.node_id == node.id && !set.folders.is_empty())
        });
        let requests = stream::iter(nodes).map(|node| async move {
            let report = timeout_at(deadline, self.get::<NodeReport>(&node, "/shoal/problems/node")).await;
            let problems = report.ok().and_then(Result::ok).unwrap_or_default().problems;
            let missing = problems
                .into_iter()
                .filter(|problem| problem.code == "data-missing");
            Vec::from_iter(missing.map(|problem| (node.id.clone(), problem.name)))
        });
        BTreeSet::from_iter(requests.buffered(REQUESTS_MAX).concat().await)
    }

    async fn data_on(
        &self,
        node: &ClusterNode,
        services: &[Set],
        deadline: Instant,
    ) -> Option<(Vec<Set>, Vec<KeptCopy>, VolumeListResponse)> {
        if node.down {
            return None;
        }
        let all = try_join3(
            self.container_sets(node, services),
            self.kept_on(node),
            self.get(node, UNUSED),
        );
        timeout_at(deadline, all).await.ok()?.ok()
    }

    /// Gives the target up after its first timeout.
    async fn read_repositories(&self, sources: &[Source]) -> Read {
        let mut read = Read::default();
        for source in sources {
            let (target, name) = (&source.target, &source.name);
            let listing = async {
                let _turn = self.turns.take(source, Work::List).await;
                let stored = self.target(target).await.map_err(|error| error.message)?;
                self.list(&stored, source).await.map_err(|error| error.message)
            };
            match timeout(REPOSITORY_TIMEOUT, listing).await {
                Ok(Ok((snapshots, _))) => read.repositories.push((source.clone(), snapshots)),
                Ok(Err(why)) => read.warnings.push(format!(
                    "could not read target {target}, so only the last recorded snapshot of {name} is listed: {why}"
                )),
                Err(_) => {
                    read.warnings.push(format!(
                        "could not read target {target} within {REPOSITORY_TIMEOUT:?}, so earlier snapshots are not listed: \
                         `shoal backup ls {name}` waits longer"
                    ));
                    break;
                }
            }
        }
        read
    }
}
