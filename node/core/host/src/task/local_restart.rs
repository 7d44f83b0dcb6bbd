//! Whether a node that reaches no manager starts the container of an ended task again.
//!
//! The managers may have replaced the task meanwhile, or its data. A restart after a crash adds no risk, since the container
//! would otherwise still be running. After a boot or a user's stop, someone may rely on it being down.

use super::addresses::has_fixed;
use super::restart_rules::RestartRules;
use super::volumes::writes_data;
use crate::taskstep::STARTED;
use shoal_api_types::labels::NODE_LOSS;
use shoal_raft_objects::{Config, Secret, Task, TaskState, TaskStatus};
use std::time::Duration;

/// Bounds the rate of a crash loop.
const DELAY_MIN: Duration = Duration::from_secs(1);

/// The restarts of one task by its node. Times are on any monotonic clock.
#[derive(Debug, Default)]
pub struct Attempts {
    /// Those within the policy's window, including the managers', and when the window began.
    counted: Option<(u64, Duration)>,
}

impl Attempts {
    /// The delay before the restart of a task that has ended with `status`. `None` if it stays as it is.
    pub fn delay(&self, task: &Task, status: &TaskStatus, now: Duration) -> Option<Duration> {
        let rules = RestartRules::of(&task.spec);
        let is_wanted = match status.state {
            state if !rules.restarts(state) => false,
            TaskState::Complete => true,
            // Only the managers can judge a version that has never been ready.
            TaskState::Failed => status.message == STARTED,
            _ => false,
        };
        if !is_wanted || task.job_iteration.is_some() || task.spec.container_spec.is_none() {
            return None;
        }
        if status.node_fault {
            return Some(DELAY_MIN);
        }
        rules
            .has_attempt(self.within_window(task, now).0)
            .then(|| rules.delay.max(DELAY_MIN))
    }

    /// Records the restart of a task that had ended with `status`. A fault of the node uses no attempt.
    pub fn record(&mut self, task: &Task, status: &TaskStatus, now: Duration) {
        if !status.node_fault {
            let (count, since) = self.within_window(task, now);
            self.counted = Some((count.saturating_add(1), since));
        }
    }

    fn within_window(&self, task: &Task, now: Duration) -> (u64, Duration) {
        let rules = RestartRules::of(&task.spec);
        match self.counted {
            Some((count, since)) if rules.counts(now.saturating_sub(since)) => (count, since),
            None if !rules.has_window() => (task.restarts, now),
            // The managers' window is on the swarm's clock, which a node does not have.
            _ => (0, now),
        }
    }
}

/// Why a restart that the policy asks for waits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Obstacle {
    Lease,
    /// `secret NAME` or `config NAME`, which this node does not have in memory.
    File(String),
    /// A second instance could do harm, so a user has to decide.
    Unconfirmed,
    /// It is prepared to replace a task on another node, which may not have stopped. A user has to decide.
    Predecessor,
}

impl Obstacle {
    /// `was_continuous`: the agent has seen the container run until it ended by itself.
    pub fn of(
        task: &Task,
        status: &TaskStatus,
        secrets: &[Secret],
        configs: &[Config],
        was_continuous: bool,
    ) -> Option<Self> {
        if task.lease.is_some() {
            return Some(Self::Lease);
        }
        let spec = task.spec.container_spec.as_ref()?;
        // A provider's value is requested for each start.
        let has_secret = |id: &str| {
            secrets
                .iter()
                .any(|s| s.id.as_str() == id && s.spec.driver.is_none())
        };
        if let Some(missing) = spec.secrets.iter().find(|used| !has_secret(&used.secret_id)) {
            return Some(Self::File(format!("secret {}", missing.secret_name)));
        }
        let has_config = |id: &str| configs.iter().any(|config| config.id.as_str() == id);
        if let Some(missing) = spec.configs.iter().find(|used| !has_config(&used.config_id)) {
            return Some(Self::File(format!("config {}", missing.config_name)));
        }
        (!was_continuous && has_state(task, status)).then_some(Self::Unconfirmed)
    }

    /// In the form of a daemon's warning.
    pub fn describe(&self, task: &Task) -> String {
        let why = match self {
            Self::Lease => "it needs a lease".into(),
            Self::File(name) => format!("it needs {name}, which only managers store"),
            Self::Unconfirmed => format!(
                "another node may have taken over its data or address; fix: if none has, run `shoal swarm start-replicas {}` on this node",
                task.service.name
            ),
            Self::Predecessor => format!(
                "the task that it replaces may still run on another node; fix: if that has stopped, run `shoal swarm start-replicas {}` on this node",
                task.service.name
            ),
        };
        format!("task {} waits for a manager: {why}", task.name())
    }
}

/// Shared storage counts too: a replacement may be writing to it.
fn has_state(task: &Task, status: &TaskStatus) -> bool {
    status
        .container
        .as_ref()
        .is_none_or(|container| writes_data(task, container))
        || task
            .service
            .labels
            .get(NODE_LOSS)
            .is_some_and(|policy| policy != "replace")
        || has_fixed(&task.spec)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::task::restart_rules::DELAY;
    use serde_json::{Value, from_value, json};
    use shoal_api_types::labels::VOLUME_AFFINITY;

    fn ended(state: &str, policy: Value, mounts: Value) -> Task {
        let spec = json!({"RestartPolicy": policy, "ContainerSpec": {"Mounts": mounts}});
        from_value(json!({"spec": spec, "status": {"state": state, "message": STARTED, "container": {}}}))
            .unwrap()
    }

    #[test]
    fn jobs_and_versions_that_never_ran_stay_ended() {
        let delay = |task: &Task| Attempts::default().delay(task, &task.status, Duration::ZERO);
        let task = |state| ended(state, json!({"Condition": "on-failure"}), json!([]));
        assert_eq!(
            ["failed", "complete", "shutdown"].map(|state| delay(&task(state))),
            [Some(DELAY), None, None]
        );
        let (mut job, mut unready) = (task("failed"), task("failed"));
        job.job_iteration = Some(0);
        unready.status.message = "starting".into();
        assert_eq!((delay(&job), delay(&unready)), (None, None));
    }

    #[test]
    fn attempts_count_within_their_window() {
        let task = ended(
            "failed",
            json!({"MaxAttempts": 1, "Window": 2_000_000_000}),
            json!([]),
        );
        let mut attempts = Attempts::default();
        attempts.record(&task, &task.status, Duration::ZERO);
        let delays = [1, 3].map(|at| attempts.delay(&task, &task.status, Duration::from_secs(at)));
        assert_eq!(delays, [None, Some(DELAY)]);
    }

    #[test]
    fn an_images_volume_needs_no_confirmation_with_the_affinity_none() {
        let named = json!([{"Type": "volume", "Source": "nfs", "Target": "/data"}]);
        for (affinity, mounts, waits) in [
            ("none", json!([]), false),
            ("none", named, true),
            ("strict", json!([]), true),
        ] {
            let mut task = ended("failed", json!({}), mounts);
            task.service
                .labels
                .insert(VOLUME_AFFINITY.into(), affinity.into());
            task.status.container.as_mut().unwrap().writes_volume = true;
            let obstacle = Obstacle::of(&task, &task.status, &[], &[], false);
            assert_eq!(obstacle.is_some(), waits, "{affinity}");
        }
    }

    #[test]
    fn only_writable_folders_with_data_need_confirmation() {
        for (source, read_only, waits) in [
            ("/mnt/nfs", false, true),
            ("/mnt/nfs", true, false),
            ("/run/a.sock", false, false),
        ] {
            let task = ended(
                "failed",
                json!({}),
                json!([{"Type": "bind", "Source": source, "ReadOnly": read_only}]),
            );
            assert_eq!(
                Obstacle::of(&task, &task.status, &[], &[], false).is_some(),
                waits
            );
            assert_eq!(Obstacle::of(&task, &task.status, &[], &[], true), None);
        }
    }
}
