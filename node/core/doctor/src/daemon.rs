//! The daemon's state, and the warnings that it reports itself.

use crate::Status::{Error, Note, Skipped, Warning};
use crate::firewall::{CLOSES, FORWARD_FIX};
use crate::{Daemon, Facts, Finding, Observed};

pub(crate) fn check(facts: &Facts) -> Vec<Finding> {
    let see_log = format!("see `{}`", log_command(facts));
    let has_failed = !matches!(facts.unit("shoald.service", "Result"), "" | "success");
    let mut found = match &facts.daemon {
        Daemon::Running(daemon) => daemon.warnings.iter().filter_map(|text| warning(facts, text)).collect(),
        Daemon::Stopped if has_failed => vec![Error.finding("shoald.service has failed", see_log)],
        Daemon::Stopped if facts.rootless().is_some() => vec![Note.finding("your shoald is not running", "run `shoal rootless install`, or `shoald` itself")],
        Daemon::Stopped => vec![Note.finding("shoald is not running", "run `systemctl enable --now shoald.socket shoald.service`; on a host with Docker, `shoal-switch to-shoal`")],
        Daemon::Foreign => vec![Note.finding("another engine serves the socket", "name shoald's socket with -H, or switch as docs/start/migrating.md describes")],
        Daemon::Denied => vec![Skipped.finding("could not query the daemon: permission denied", "run `sudo shoal doctor`")],
        Daemon::Failed(error) => vec![Error.finding(format!("could not query the daemon: {error}"), see_log)],
    };
    found.extend(match &facts.config {
        Observed::Failed(error) => {
            Some(Error.finding(error, "correct the file, and check it with `shoald --validate`"))
        }
        config => config.skipped("daemon.json"),
    });
    found
}

fn log_command(facts: &Facts) -> &'static str {
    facts
        .rootless()
        .map_or("journalctl -u shoald", |_| "journalctl --user -u shoald")
}

/// None if another check covers it.
fn warning(facts: &Facts, text: &str) -> Option<Finding> {
    let text = text.trim_start_matches("WARNING: ");
    if let Some((text, fix)) = text.split_once("; fix: ") {
        return (!text.starts_with(CLOSES)).then(|| Warning.finding(text, fix));
    }
    let fix = if text.starts_with("No ") && text.ends_with(" support") {
        return None;
    } else if let Some((chain, _)) = text.split_once(" of the host's firewall drops") {
        if crate::firewall::check(facts)
            .iter()
            .any(|found| found.message.contains(chain))
        {
            return None;
        }
        FORWARD_FIX
    } else if text.ends_with("forwarding is disabled") {
        "set net.ipv4.ip_forward = 1 in /etc/sysctl.d, and run `sysctl --system`"
    } else {
        &format!("see `shoal status` and `{}`", log_command(facts))
    };
    Some(Warning.finding(text, fix))
}
