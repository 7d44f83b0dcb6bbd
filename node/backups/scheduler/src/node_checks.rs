//! Finds the nodes that cannot run backups, for `backup target ls` and the list of problems.

use crate::Scheduler;
use futures_util::{StreamExt, stream};
use shoal_api_backend::ClusterNode;
use shoal_api_types::backup::{FailureKind, Job, JobError, Operation, Repository};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const VERSION_TIMEOUT: Duration = Duration::from_secs(10);
const REQUESTS_MAX: usize = 64;
/// For nodes that are new, have returned or have failed.
const INTERVAL: Duration = Duration::from_secs(10);
const INTERVAL_PER_NODE: Duration = Duration::from_millis(100);
/// Each check starts restic, so a node that has passed is checked less often.
const PASSED_INTERVALS: u32 = 6;

/// Each node's last check, by its id.
pub(crate) type Checks = BTreeMap<String, Check>;

pub(crate) struct Check {
    at: Instant,
    error: Option<JobError>,
    previous_failed: bool,
}

impl Check {
    fn after(previous: Option<&Self>, error: Option<JobError>) -> Self {
        Self {
            at: Instant::now(),
            error,
            previous_failed: previous.is_some_and(|check| check.error.is_some()),
        }
    }

    /// A node that is unreachable once may only be changing its manager.
    fn lasting_error(&self) -> Option<JobError> {
        self.error
            .clone()
            .filter(|error| self.previous_failed || error.kind != FailureKind::Node)
    }
}

impl Scheduler {
    /// The errors of the last checks, by node id. Only a leader or a single host has any.
    pub async fn unfit_nodes(&self) -> BTreeMap<String, JobError> {
        let (is_current, checks) = (self.has_work(), self.checks.lock().await);
        let errors = checks
            .iter()
            .filter_map(|(id, check)| Some((id.clone(), check.lasting_error()?)));
        errors.filter(|_| is_current).collect()
    }

    pub(crate) async fn keep_checking_nodes(&self) {
        loop {
            let mut nodes = self.nodes();
            let interval = INTERVAL.max(INTERVAL_PER_NODE * nodes.len() as u32);
            let up: BTreeSet<_> = nodes
                .iter()
                .filter(|node| !node.down)
                .map(|node| node.id.clone())
                .collect();
            let mut checks = self.checks.lock().await;
            checks.retain(|id, _| up.contains(id));
            nodes.retain(|node| !matches!(checks.get(&node.id), Some(Check { at, error: None, .. }) if at.elapsed() < interval * PASSED_INTERVALS));
            drop(checks);
            self.check_nodes(nodes).await;
            sleep(interval).await;
        }
    }

    /// Returns a warning for each node that is up and fails.
    pub(crate) async fn check_nodes(&self, nodes: Vec<ClusterNode>) -> Vec<String> {
        let requests = stream::iter(nodes).map(|node| self.check_node(node));
        let warnings: Vec<_> = requests.buffered(REQUESTS_MAX).collect().await;
        warnings.into_iter().flatten().collect()
    }

    async fn check_node(&self, node: ClusterNode) -> Option<String> {
        let job = (!node.down).then(|| Job {
            repository: Repository::default(),
            operation: Operation::Version,
        })?;
        let error = timeout(VERSION_TIMEOUT, self.jobs.run_on(&node.id, job))
            .await
            .ok()?
            .err();
        let mut checks = self.checks.lock().await;
        let check = Check::after(checks.get(&node.id), error.clone());
        checks.insert(node.id, check);
        Some(format!("{} cannot run backups: {}", node.name, error?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unreachable_node_needs_two_failed_checks() {
        let mut last = None;
        for (kind, is_reported) in [
            (Some(FailureKind::Node), false),
            (None, false),
            (Some(FailureKind::Node), false),
            (Some(FailureKind::Node), true),
            (None, false),
            (Some(FailureKind::Restic), true),
        ] {
            let check = Check::after(last.as_ref(), kind.map(|kind| JobError::new(kind, "")));
            assert_eq!(check.lasting_error().is_some(), is_reported, "{kind:?}");
            last = Some(check);
        }
    }
}
