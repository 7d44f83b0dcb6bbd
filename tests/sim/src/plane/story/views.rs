//! The commands that print.

use crate::plane::world::World;
use shoal_node_core_cluster::is_desired;
use shoal_node_core_cluster::secret_versions::is_earlier;
use shoal_raft_objects::{Task, TaskState};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

/// The service's tasks, slot by slot, the newest first.
pub(super) fn ps(world: &World, name: &str, out: &mut String) {
    let tasks = world
        .state
        .tasks()
        .iter()
        .filter(|task| task.service.name == name);
    let mut tasks: Vec<_> = tasks.collect();
    tasks.sort_by_key(|t| {
        (
            t.slot,
            replica(t),
            std::cmp::Reverse((t.meta.created_at, t.id.clone())),
        )
    });
    for task in tasks {
        let mut line = format!(
            "{}.{} on {}: {}, {}",
            name,
            replica(task),
            if task.node_id.is_empty() {
                "-"
            } else {
                task.node_id.as_str()
            },
            task.desired.name(),
            task.status.state.name()
        );
        if task.stranded && is_desired(task) {
            line.push_str(", stranded");
        }
        if !task.status.err.is_empty() {
            let _ = write!(line, " ({})", task.status.err);
        }
        let _ = writeln!(out, "{line}");
    }
}

fn replica(task: &Task) -> String {
    match task.slot {
        0 => task.node_id.to_string(),
        slot => slot.to_string(),
    }
}

/// How many tasks run on which node.
pub(super) fn spread(world: &World, name: &str, out: &mut String) {
    let mut on: BTreeMap<&str, usize> = world.state.nodes().iter().map(|n| (n.id.as_str(), 0)).collect();
    for task in world.state.tasks().iter().filter(|t| t.service.name == name) {
        if task.status.state == TaskState::Running {
            *on.entry(task.node_id.as_str()).or_default() += 1;
        }
    }
    let counts: Vec<_> = on.iter().map(|(node, n)| format!("{node}={n}")).collect();
    let _ = writeln!(out, "{}", counts.join(" "));
}

pub(super) fn status(world: &World, name: &str, out: &mut String) {
    let Some(service) = world.service(name) else {
        let _ = writeln!(out, "no service {name}");
        return;
    };
    match &service.update_status {
        None => out.push_str("no update\n"),
        Some(status) => {
            // Without the task's id, which any change to a story would change.
            let (before, after) = status
                .message
                .split_once(" task ")
                .unwrap_or((&status.message, ""));
            let message = format!("{before}{}", after.trim_start_matches(char::is_alphanumeric));
            let _ = writeln!(
                out,
                "{:?}: {message} ({} of {} failed)",
                status.state, status.failures, status.slots
            );
        }
    }
}

/// How long until as many tasks run as are wanted, rounded up to the grain of a tenth of a second.
pub(super) fn settled(world: &mut World, name: &str, max: Duration, out: &mut String) {
    let took = world.run_until(max, |world| {
        let wanted: Vec<_> = world
            .state
            .tasks()
            .iter()
            .filter(|t| t.service.name == name && t.desired <= TaskState::Running && !t.stranded)
            .collect();
        !wanted.is_empty() && wanted.iter().all(|t| t.status.state == TaskState::Running)
    });
    let _ = match took {
        None => writeln!(out, "not within {max:?}"),
        Some(took) => writeln!(
            out,
            "after at most {:.1} s",
            (took.as_secs_f64() * 10.0).ceil() / 10.0
        ),
    };
}

pub(super) fn nodes(world: &World, out: &mut String) {
    for node in world.state.nodes().iter() {
        let _ = writeln!(
            out,
            "{} {:?} {:?} {}",
            node.id, node.status.state, node.spec.availability, node.status.message
        );
    }
}

/// Error and message of each pending task.
pub(super) fn why(world: &World, name: &str, out: &mut String) {
    let tasks = world
        .state
        .tasks()
        .iter()
        .filter(|task| task.service.name == name);
    for task in tasks.filter(|task| task.status.state == TaskState::Pending) {
        let _ = writeln!(out, "{}\n{}", task.status.err, task.status.message);
    }
}

/// Without the nodes that have no objection.
pub(super) fn explain(world: &World, name: &str, out: &mut String) {
    let found = shoal_node_core_cluster::explain(&world.state, &world.service(name).expect("a service"));
    let _ = writeln!(out, "{} running", found.running);
    for one in found.dependencies.iter().filter(|_| !found.held.is_empty()) {
        let _ = writeln!(out, "needs {}: {:?} [{}]", one.service, one.state, one.reason);
    }
    if let Some(rebalance) = found.rebalance {
        let _ = writeln!(out, "{} moved, {}", rebalance.moved, rebalance.message);
    }
    for replica in found.waiting {
        let _ = writeln!(
            out,
            "{} {}: {} [{}]",
            replica.name, replica.state, replica.reason, replica.last_error
        );
    }
    for replica in found.failed {
        let _ = writeln!(
            out,
            "{} has failed: {} [{}]",
            replica.name, replica.reason, replica.last_error
        );
    }
    for node in found.nodes.iter().filter(|node| !node.reasons.is_empty()) {
        let _ = writeln!(out, "{}: {}", node.name, node.reasons.join("; "));
    }
    for note in found.notes {
        let _ = writeln!(out, "{note}");
    }
}

pub(super) fn runs(world: &World, name: &str, out: &mut String) {
    let found = shoal_node_core_cluster::explain(&world.state, &world.service(name).expect("a service"));
    for run in found.runs {
        let time = run
            .scheduled_for
            .map_or("on request".into(), |time| time.to_string());
        let _ = writeln!(
            out,
            "{} {time}: {}, {} logs",
            run.iteration,
            run.state.name(),
            run.task_ids.len()
        );
    }
    if let Some(schedule) = found.schedule {
        let _ = writeln!(
            out,
            "next {} [{}]",
            schedule.next_run.unwrap_or_default(),
            schedule.skip_reason
        );
    }
}

/// Every stored version by its content, with the replicas that run with it.
pub(super) fn secrets(world: &World, out: &mut String) {
    let lines = world.state.secrets().iter().map(|secret| {
        let running = world
            .state
            .tasks()
            .iter()
            .filter(|task| task.status.state == TaskState::Running);
        let users = running.filter(|task| task.spec.secret_ids().any(|id| id == secret.id.as_str()));
        let mut users: Vec<_> = users
            .map(|task| format!(" {}.{}", task.service.name, replica(task)))
            .collect();
        users.sort();
        let age = if is_earlier(&secret.spec.annotations.name) {
            "earlier"
        } else {
            "current"
        };
        format!(
            "{age} {}:{}\n",
            String::from_utf8_lossy(&secret.spec.data),
            users.concat()
        )
    });
    let mut lines: Vec<_> = lines.collect();
    lines.sort();
    out.extend(lines);
}
