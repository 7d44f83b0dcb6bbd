//! The problems that a node knows of itself: conditions, disk, certificate, warnings and plugins.
//!
//! Until [`crate::list()`] adds the node, the id of such a problem is only its topic.

use crate::codes::*;
use shoal_api_types::durations::human;
use shoal_api_types::monitor::{NOT_CONNECTED, NodeStatus};
use shoal_api_types::problems::Severity::{Error, Warning};
use shoal_api_types::problems::{Problem, ProblemKind};
use shoal_api_types::sizes::binary_size;
use shoal_raft_objects::{Condition, ConditionKind, Time};

const LAG_ENTRIES_MAX: u64 = 1000;
const EXPIRY_NOTICE_SECONDS: i64 = 7 * 86_400;
const NANOS: i64 = 1_000_000_000;

pub fn condition(condition: &Condition) -> Problem {
    let (title, severity) = match condition.kind {
        ConditionKind::DiskFull => ("Disk full", Error),
        ConditionKind::DiskHung => ("Disk hung", Error),
        ConditionKind::MemoryPressure => ("Memory pressure", Warning),
        ConditionKind::DataPathBroken => ("Data path broken", Error),
        ConditionKind::LogReverted => ("Log reverted", Warning),
        ConditionKind::Unknown => ("Condition", Warning),
    };
    let name = condition.kind.name();
    about(name, Code(name, title, severity).because(&condition.message))
}

/// `points` are the mount points of the dead disks that have host folders.
pub fn failed_disks(points: &[String]) -> Option<Problem> {
    let reason = "a disk with containers' host folders has turned read-only or returns I/O errors";
    (!points.is_empty()).then(|| Problem {
        detail: format!("it is mounted at {}", points.join(", ")),
        hint: "see the kernel's log; repair the disk, or replace it and run shoal data restore NAME".into(),
        ..about(DISK_FAILED.0, DISK_FAILED.because(reason))
    })
}

/// For a plugin that is enabled, but fails to start or keeps exiting.
pub fn plugin(id: &str, name: &str, error: String) -> Problem {
    Problem {
        id: format!("plugin/{id}"),
        kind: ProblemKind::Plugin,
        name: name.into(),
        object_id: id.into(),
        detail: error,
        hint: "read the daemon's log on that node".into(),
        ..PLUGIN_FAILED.because("it is enabled, but does not start or keeps exiting")
    }
}

/// `lifetime` is that of the cluster's certificates in nanoseconds, or 0 if it is unknown.
pub(crate) fn of_status(status: &NodeStatus, lifetime: i64, wall: Time) -> Vec<Problem> {
    let mut found = Vec::new();
    let (free, total) = (status.disk_free_bytes, status.disk_total_bytes);
    if free < total / 10 {
        let reason = format!(
            "{} of {} free",
            binary_size(free as f64),
            binary_size(total as f64)
        );
        // One topic, so that a disk that fills up further does not count as resolved.
        found.push(Problem {
            hint: "remove unused images and volumes; shoal system df on that node lists them".into(),
            ..about(ConditionKind::DiskFull.name(), DISK_LOW.because(reason))
        });
    }
    if let Some(expiry) = status.certificate_expiry {
        let left = expiry.seconds.saturating_sub(wall.0 / NANOS);
        if left <= EXPIRY_NOTICE_SECONDS.min(lifetime / NANOS / 10) {
            let reason = match left {
                1.. => format!(
                    "it was not renewed, and expires in {}",
                    human(left).to_lowercase()
                ),
                _ => "it has expired; the node renews it once it reaches a manager".into(),
            };
            found.push(about(
                CERTIFICATE.0,
                CERTIFICATE.error_if(left <= 0).because(reason),
            ));
        }
    }
    if let Some(raft) = status.manager.filter(|raft| raft.lag_entries > LAG_ENTRIES_MAX) {
        let reason = format!("{} entries behind the leader", raft.lag_entries);
        found.push(about(RAFT_LAG.0, RAFT_LAG.because(reason)));
    }
    for warning in &status.warnings {
        // The kernel's features and the API's listeners are the admin's choice. A lost session has a problem of its own.
        let is_choice = (warning.starts_with("No ") && warning.ends_with(" support"))
            || warning.starts_with("API is accessible");
        if warning != NOT_CONNECTED && !is_choice {
            // Figures in the text may change while the warning lasts.
            let letters = warning.bytes().filter(u8::is_ascii_alphabetic);
            let hash = letters.fold(0u32, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
            let code = match warning.starts_with("no reply on the data path") {
                true => DATA_PATH_WARNING,
                false if warning.starts_with("the host's firewall closes") => FIREWALL_WARNING,
                false => DAEMON_WARNING,
            };
            let (reason, hint) = warning.split_once("; fix: ").unwrap_or((warning, ""));
            found.push(Problem {
                hint: hint.into(),
                ..about(&format!("warning-{hash:08x}"), code.because(reason))
            });
        }
    }
    found
}

pub(crate) fn about(topic: &str, problem: Problem) -> Problem {
    Problem {
        id: topic.into(),
        kind: ProblemKind::Node,
        ..problem
    }
}

pub(crate) fn on_node(mut problem: Problem, id: &str, name: &str) -> Problem {
    problem.node = name.into();
    if problem.kind == ProblemKind::Node {
        problem.id = format!("node/{id}/{}", problem.id);
        (problem.name, problem.object_id) = (name.into(), id.into());
    }
    problem
}
