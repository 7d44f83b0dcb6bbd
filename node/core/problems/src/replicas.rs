//! The problem of one replica: its status in words that quote no error, and what only its node knows.

use crate::codes::*;
use crate::containers::{HEALTH_FAILS, exited, gave_up, out_of_memory};
use shoal_api_types::problems::Problem;
use shoal_api_types::swarm::{ReplicaCode, ReplicaPhase};
use shoal_node_core_cluster::orchestrator::Slot;
use shoal_node_core_cluster::status::Replica;
use shoal_node_core_cluster::status::text::{self, Cause};
use shoal_node_core_cluster::{data, waits_for};
use shoal_raft_objects::{Now, Service, Task};
use shoal_raft_store::State;
use std::collections::BTreeSet;

pub(crate) struct Context<'a> {
    pub state: &'a State,
    pub now: Now,
    /// Ids of tasks, as their nodes report them.
    pub out_of_memory: BTreeSet<&'a str>,
    pub unhealthy: BTreeSet<&'a str>,
}

impl Context<'_> {
    pub fn replica(&self, service: &Service, slot: &Slot) -> Option<Problem> {
        let replica = Replica::judge(self.state, service, slot, self.now.clock)?;
        let (task, error) = (&replica.task, &replica.task.status.err);
        let is_in_service = self
            .state
            .node(&task.node_id)
            .is_some_and(|node| node.is_in_service());
        let found = match replica.code {
            ReplicaCode::Lost | ReplicaCode::Held if !is_in_service => LOST.because("its node is down"),
            _ if replica.phase == ReplicaPhase::Running && self.unhealthy.contains(task.id.as_str()) => {
                return Some(UNHEALTHY.because(HEALTH_FAILS));
            }
            ReplicaCode::DataMissing => self.missing_data(task)?,
            ReplicaCode::Pending => Problem {
                detail: match text::pending_summary(error) == error {
                    true => String::new(),
                    false => error.clone(),
                },
                ..PENDING.because(text::pending_summary(error))
            },
            ReplicaCode::PortUnreachable => PORT_UNREACHABLE.because(error),
            ReplicaCode::Running
                if matches!(
                    text::cause(error),
                    Cause::PortUnreachable | Cause::PortMisdirected
                ) =>
            {
                PORT_UNREACHABLE.because(error)
            }
            ReplicaCode::SlowStart => Problem {
                detail: error.clone(),
                ..SLOW_START.because(match error.is_empty() {
                    true => waits_for(self.state, task),
                    false => format!("still {}", task.status.state.name()),
                })
            },
            ReplicaCode::CrashLoop if replica.failure.is_none() => {
                return Some(CRASH_LOOP.because(format!("restarted {} times", task.restarts)));
            }
            _ => return self.failure(&replica),
        };
        Some(Problem {
            since: timestamp(task.meta.created_at.0),
            ..found
        })
    }

    fn missing_data(&self, task: &Task) -> Option<Problem> {
        let missing = data::missing(self.state, task, None)?;
        Some(Problem {
            detail: missing.message,
            hint: missing.command.unwrap_or_default(),
            ..DATA_MISSING.because(match missing.is_reverted {
                true => format!("its data on {} is older than the newest backup", missing.node),
                false => format!(
                    "its data is missing on {}: check first that the disk is mounted",
                    missing.node
                ),
            })
        })
    }

    fn failure(&self, replica: &Replica) -> Option<Problem> {
        let task = replica.failure.as_ref()?;
        let (error, container) = (&task.status.err, task.status.container.as_ref());
        let exit_code = container.map_or(0, |container| container.exit_code);
        let cause = match text::cause(error) {
            Cause::Unhealthy | Cause::NeverHealthy => HEALTH_FAILS.into(),
            // The managers end a task whose lease has expired, without an exit status.
            Cause::Exit if !(task.status.node_fault && error.is_empty()) => exited(exit_code),
            _ => "its node had a fault".to_owned(),
        };
        let found = match replica.code {
            _ if self.out_of_memory.contains(task.id.as_str()) => {
                let limits = task.spec.resources.as_ref().and_then(|all| all.limits.as_ref());
                out_of_memory(limits.map_or(0, |limits| limits.memory_bytes))
            }
            ReplicaCode::PluginFailed => PLUGIN_FAILED.because("it could not be installed or started"),
            ReplicaCode::StartFailed => START_FAILED.because(text::start_failure(error)),
            ReplicaCode::Restarting => RESTARTING.because(cause),
            ReplicaCode::CrashLoop => CRASH_LOOP.because(cause),
            ReplicaCode::Failed => FAILED.because(cause),
            _ => return None,
        };
        Some(Problem {
            reason: match replica.phase {
                ReplicaPhase::Failed => gave_up(&found.reason),
                _ => found.reason.clone(),
            },
            detail: match text::is_only_exit_status(error, exit_code) {
                true => String::new(),
                false => error.clone(),
            },
            since: timestamp(task.status.timestamp.0),
            ..found
        })
    }
}
