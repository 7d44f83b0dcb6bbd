//! What keeps a host out of the cluster, apart from the network.

use super::replacement::{self, RENAME};
use super::report::Report;
use super::survey::{Server, Survey};
use crate::facts::{Build, Facts};
use crate::package::Format;
use shoal_node_core_doctor::{self as doctor, Finding, Status};

/// Certificates are valid from an hour before they are issued.
const CLOCK_SKEW_S_MAX: u64 = 3000;
const CLOCK_SKEW_S_WARNING: u64 = 120;

/// The checks that need only the hosts' facts.
pub fn hosts(servers: &[Server], report: &mut Report) {
    for (index, server) in servers.iter().enumerate() {
        platform(server, report);
        engines(server, report);
        clones(server, &servers[..index], report);
        let first = &servers[0];
        let skew = server.facts.clock_offset_s.abs_diff(first.facts.clock_offset_s);
        if skew > CLOCK_SKEW_S_WARNING {
            let message = format!(
                "its clock differs from that of {} by {} minutes, and certificates depend on it",
                first.name,
                skew / 60
            );
            report.add(
                skew > CLOCK_SKEW_S_MAX,
                server,
                &message,
                "run `timedatectl set-ntp true` on both",
            );
        }
        if server.facts.architecture != first.facts.architecture {
            report.warn(
                server,
                format!(
                    "its architecture is {}, and that of {} is {}",
                    server.facts.architecture, first.name, first.facts.architecture
                ),
                "use images that have both platforms, or constrain services by node.platform.arch",
            );
        }
    }
}

fn platform(server: &Server, report: &mut Report) {
    let Facts {
        system,
        architecture,
        kernel,
        ..
    } = &server.facts;
    if system != "Linux" || !["amd64", "arm64"].contains(&architecture.as_str()) {
        let message = format!("{system} on the architecture {architecture} is not supported");
        return report.error(server, message, "use a host with 64-bit Linux on amd64 or arm64");
    }
    // On a host this old, `shoal doctor` itself may not start.
    let mut facts = doctor::Facts::default();
    facts.kernel.release = kernel.clone();
    for finding in doctor::examine(&facts) {
        if finding.check == "kernel" && finding.status == Status::Error {
            report.error(server, finding.message, finding.fix);
        }
    }
}

fn engines(server: &Server, report: &mut Report) {
    let facts = &server.facts;
    let (message, fix) = if let Some(reason) = &facts.other_engine {
        (
            format!("{reason}, and this command never stops another engine"),
            "move the host to Shoal as docs/start/migrating.md describes; if you do not need Docker's containers, run `systemctl disable --now docker.socket docker.service`",
        )
    } else if let Some(error) = &facts.daemon_error {
        (
            format!("shoald runs, but does not serve /var/run/docker.sock: {error}"),
            "see `journalctl -u shoald`",
        )
    } else if let Some(swarm) = server.swarm() {
        match swarm.local_node_state.as_str() {
            "active" | "pending" => return,
            "locked" => ("it is a locked manager".into(), "run `shoal swarm unlock` there"),
            _ => (
                format!("it cannot take part in its cluster: {}", swarm.error),
                "see docs/operate/recovery.md, or run `shoal swarm leave --force` there",
            ),
        }
    } else if facts.is_running {
        return;
    } else if facts.has_docker_swarm_state {
        (
            "its stopped Docker is a node of a swarm".into(),
            "start Docker, run `docker swarm leave`, and stop it again; or see docs/start/migrating.md",
        )
    } else if facts.has_swarm_state {
        (
            format!(
                "shoald is not running, and {}/swarm holds the state of a cluster",
                facts.data_root
            ),
            "run `systemctl start shoald` there, after installing Shoal if it was removed, so that its cluster can be identified",
        )
    } else if !facts.has_systemd {
        (
            "it has no systemd to start the daemon".into(),
            "install Shoal, start shoald with the host's own init system, and repeat this command",
        )
    } else {
        return;
    };
    report.error(server, message, fix);
}

fn clones(server: &Server, earlier: &[Server], report: &mut Report) {
    let facts = &server.facts;
    if let Some(other) = earlier
        .iter()
        .find(|other| other.facts.identity == facts.identity && other.facts.addresses == facts.addresses)
    {
        return report.error(
            server,
            format!("it is the same host as {}", other.name),
            "name each host once",
        );
    }
    let has_same_name =
        |other: &&Server| other.facts.hostname == facts.hostname && (server.is_new() || other.is_new());
    if let Some(other) = earlier.iter().find(has_same_name) {
        report.error(
            server,
            format!("it has the same host name as {}: {}", other.name, facts.hostname),
            RENAME,
        );
    }
    if let Some(other) = earlier
        .iter()
        .find(|other| facts.engine_id.is_some() && other.facts.engine_id == facts.engine_id)
    {
        let leave = if server.is_new() {
            ""
        } else {
            ", and move the directory swarm beside it away"
        };
        report.error(
            server,
            format!(
                "it has the same engine id as {}, so one is a clone of the other",
                other.name
            ),
            format!(
                "on the clone, stop its containers and shoald, delete {}/engine-id{leave}, then reboot",
                facts.data_root
            ),
        );
    }
}

/// The checks against the existing cluster.
pub fn membership(survey: &Survey, report: &mut Report) {
    let members: Vec<&Server> = survey
        .servers
        .iter()
        .filter(|server| survey.node(server).is_some())
        .collect();
    let leave = "omit it, or run `shoal swarm leave` there first";
    // One host that was named by mistake must not pull the others into its cluster.
    let is_intended = survey.servers.first().is_some_and(|first| {
        !first.is_new()
            || survey
                .unnamed()
                .any(|node| replacement::is_same_host(first, node))
    }) || members.len() * 2 > survey.servers.len();
    for server in &survey.servers {
        match survey.node(server) {
            Some(_) if !is_intended => report.error(
                server,
                "it is already in another cluster",
                format!("{leave}; to add the other hosts to its cluster, name it first"),
            ),
            None if !server.is_new() => {
                let of = members
                    .first()
                    .map(|member| format!(" than {}", member.name))
                    .unwrap_or_default();
                report.error(
                    server,
                    format!("it is in another cluster{of}, or was removed from this one"),
                    leave,
                );
            }
            Some(_) => {}
            None => replacement::check(survey, server, report),
        }
    }
}

/// New nodes need the build of the cluster. `packaged` has the build of each host's package, if it gets one.
pub fn builds(servers: &[Server], packaged: &[Option<Build>], report: &mut Report) {
    let members = servers.iter().filter(|server| !server.is_new());
    let mut accepted: Vec<&Build> = members
        .filter_map(|server| server.facts.installed.as_ref())
        .collect();
    if accepted.is_empty() {
        let installed = servers.iter().map(|server| &server.facts.installed);
        accepted.extend(packaged.iter().chain(installed).flatten().next());
    }
    let Some(wanted) = accepted.first() else { return };
    for (server, packaged) in servers.iter().zip(packaged) {
        if let Some(build) = server
            .facts
            .installed
            .as_ref()
            .filter(|build| !accepted.contains(build))
        {
            report.error(
                server,
                format!("it has Shoal {build}, but the cluster's version is {wanted}, and this command upgrades nothing"),
                match server.facts.installed_format {
                    Some(Format::Deb) => "run `apt-get remove shoal` there, which keeps its data, and repeat this command",
                    Some(Format::Rpm) => "run `rpm --erase shoal` there, which keeps its data, and repeat this command",
                    _ => "install the cluster's version there as docs/start/install.md describes, and repeat this command",
                },
            );
        } else if let Some(build) = packaged.as_ref().filter(|build| !accepted.contains(build)) {
            report.error(
                server,
                format!("its package has Shoal {build}, but the cluster's version is {wanted}"),
                "name the cluster's release with --from, or first run `shoal swarm upgrade HOST...` with the nodes that are up",
            );
        }
    }
}

/// Judges the findings of `shoal doctor`. A member's never stop the command.
pub fn findings(server: &Server, findings: &[Finding], report: &mut Report) {
    for finding in findings {
        let is_fatal = match finding.status {
            // The plan opens the ports.
            _ if server
                .facts
                .firewall
                .as_ref()
                .is_some_and(|name| finding.message.starts_with(name)) =>
            {
                continue;
            }
            Status::Note if finding.check == "restic" => false,
            // The plan starts the daemon again.
            Status::Error => !finding.message.starts_with("shoald.service"),
            // A single host works without these, but a cluster does not.
            Status::Warning => {
                finding.check == "ports" || (finding.check == "modules" && finding.message.contains("vxlan"))
            }
            _ => continue,
        };
        report.add(
            is_fatal && server.is_new(),
            server,
            &finding.message,
            &finding.fix,
        );
    }
}
