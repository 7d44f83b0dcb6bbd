//! The conditions for an ordinary user's own daemon, and the settings of systemd that affect its containers.

use crate::Status::{Error, Note, Warning};
use crate::{Facts, Finding};

pub(crate) fn check(facts: &Facts) -> Vec<Finding> {
    let Some(user) = &facts.user else {
        return Vec::new();
    };
    let (status, prefix) = match (user.is_rootless, facts.running()) {
        (false, _) => (Note, "for `shoal rootless install`: "),
        (true, Some(_)) => (Warning, ""),
        (true, None) => (Error, ""),
    };
    let problems = user.problems.iter();
    let mut found: Vec<_> = problems
        .map(|problem| status.finding(format!("{prefix}{}", problem.cause), &problem.fix))
        .collect();
    let Some(manager) = user.manager.as_ref().filter(|_| user.is_rootless) else {
        return found;
    };
    if !manager.lingers {
        found.push(Warning.finding(
            "your containers stop at your last logout, and do not start at boot",
            format!("run `sudo loginctl enable-linger {}`", user.name),
        ));
    }
    let set = |setting: &str| {
        format!("add `{setting}` under [Service] with `sudo systemctl edit user@.service`, and reboot")
    };
    for (status, names) in [
        (Warning, &["cpu", "memory", "pids"][..]),
        (Note, &["cpuset", "io"]),
    ] {
        let lacks = |name: &&str| {
            manager
                .controllers
                .as_ref()
                .is_some_and(|all| !all.split_whitespace().any(|found| found == *name))
        };
        let missing: Vec<_> = names.iter().copied().filter(lacks).collect();
        if !missing.is_empty() {
            found.push(status.finding(
                format!(
                    "limits cannot use the controllers that systemd does not delegate to you: {}",
                    missing.join(", ")
                ),
                set("Delegate=cpu cpuset io memory pids"),
            ));
        }
    }
    // From a minute on, systemd prints larger units.
    if let Ok(seconds) = manager.stop_timeout.trim().trim_end_matches('s').parse::<u32>() {
        found.push(Warning.finding(
            format!(
                "at shutdown, systemd kills your containers after {seconds} s, whatever their stop timeouts"
            ),
            set("TimeoutStopSec=120"),
        ));
    }
    found
}
