//! Examines the hosts, the cheapest checks first, and prints the plan.

use super::survey::{self, stop_at_errors};
use super::{ports, replace};
use crate::host::{Host, all};
use crate::release::Release;
use crate::ssh::printable;
use anyhow::{Error, Result};
use shoal_api_types::network::Network;
use shoal_api_types::swarm::Node;
use shoal_node_core_doctor::Finding;
use shoal_node_core_provision::up::firewall::{self, Change};
use shoal_node_core_provision::up::replacement::predecessors;
use shoal_node_core_provision::up::roles::{self, Step};
use shoal_node_core_provision::up::{Report, Server, Survey, addresses, checks, control_host, is_down};
use shoal_node_core_provision::{Build, Destination, Package};
use std::net::Ipv4Addr;

/// Old releases lack these commands.
const EXAMINE: &str = r#"
if "$1" swarm probe --help >/dev/null 2>&1; then echo probe; fi
case $("$1" swarm init --help) in *--encrypt*) echo encrypt ;; esac
"$1" -H unix:///var/run/docker.sock doctor --format json || true"#;

pub struct Options<'a> {
    pub from: Option<&'a str>,
    pub managers: Option<usize>,
    /// An interface or a subnet.
    pub advertise: Option<&'a str>,
}

/// Its lists have one entry for each host.
pub struct Plan {
    pub(super) hosts: Vec<Host>,
    pub(super) survey: Survey,
    pub(super) release: Option<Release>,
    pub(super) packages: Vec<Option<Package>>,
    pub(super) addresses: Vec<Ipv4Addr>,
    pub(super) steps: Vec<Step>,
    pub(super) firewalls: Vec<Option<Change>>,
    warnings: Vec<String>,
}

impl Plan {
    /// Writes only temporary files and firewall rules, which each host deletes when its connection ends.
    pub async fn new(destinations: &[Destination], options: &Options<'_>) -> Result<Plan> {
        let mut release = match options.from {
            Some(from) => Some(Release::open(Some(from)).await?),
            None => None,
        };
        let mut hosts = Host::connect(destinations).await?;
        let mut report = Report::default();
        let mut survey = survey::take(&mut hosts, &mut report).await?;
        let candidates = addresses::candidates(&survey, options.advertise, &mut report);
        if let Some(host) = control_host(&survey.servers).map(|index| &hosts[index]) {
            let path = shoal_api_client::query("/networks", &[("filters", r#"{"scope":["swarm"]}"#)]);
            let networks: Vec<Network> = host.get(&path).await.map_err(|error| host.named(error))?;
            addresses::check_ingress(&survey, &candidates, &networks, &mut report);
        }
        stop_at_errors(&report)?;
        let steps = roles::steps(&survey, options.managers).map_err(Error::msg)?;

        if release.is_none() && survey.servers.iter().any(Server::needs_package) {
            release = Some(Release::open(None).await?);
        }
        let packages = packages(&hosts, &survey, release.as_ref(), &mut report).await?;
        let programs = examine(&hosts, &mut survey, release.as_ref(), &packages, &mut report).await?;
        stop_at_errors(&report)?;

        let probes = ports::check(&hosts, &survey, &programs, &candidates).await?;
        let addresses = addresses::choose(&survey, &candidates, &probes, &mut report);
        addresses::check_bridges(&survey, &candidates, &mut report);
        stop_at_errors(&report)?;
        let firewalls = firewall::changes(&survey, &addresses, &mut report);
        let mut plan = Plan {
            hosts,
            survey,
            release,
            packages,
            addresses,
            steps,
            firewalls,
            warnings: report.warnings(),
        };
        for (host, server) in plan.hosts.iter().zip(&plan.survey.servers) {
            for former in predecessors(&plan.survey, server) {
                let loss = replace::loss(plan.control(), former, "").await;
                // The fixes follow at the end, when the new node has an id.
                for warning in loss.map_err(|error| host.named(error))?.warnings {
                    plan.warnings.push(format!(
                        "{}: {}",
                        server.name,
                        warning.lines().next().unwrap_or_default()
                    ));
                }
            }
        }
        Ok(plan)
    }

    pub(super) fn control(&self) -> &Host {
        &self.hosts[control_host(&self.survey.servers).unwrap_or(0)]
    }

    pub fn creates_cluster(&self) -> bool {
        self.steps.contains(&Step::Create)
    }

    pub(super) fn is_encrypted(&self) -> bool {
        addresses::is_encrypted(&self.survey, &self.addresses)
    }

    pub fn changes_hosts(&self) -> bool {
        (0..self.hosts.len()).any(|index| !self.changes(index).is_empty())
    }

    /// The best host for a context.
    pub fn gateway(&self) -> &Host {
        let rank = |index: &usize| (self.hosts[*index].is_noisy, !self.steps[*index].is_manager());
        &self.hosts[(0..self.hosts.len()).min_by_key(rank).unwrap_or(0)]
    }

    /// The `ssh://` URLs of the named hosts, and those that earlier commands recorded and that are not stale.
    pub fn urls(&self) -> Vec<String> {
        let named = self.hosts.iter().map(|host| host.destination.url());
        let up = self.survey.nodes.iter().filter(|node| !self.has_stale_url(node));
        named.chain(up.filter_map(recorded_url)).collect()
    }

    /// The recorded URLs that may not work.
    pub fn stale_urls(&self) -> Vec<String> {
        let stale = self.survey.nodes.iter().filter(|node| self.has_stale_url(node));
        stale.filter_map(recorded_url).collect()
    }

    /// Whether the node is down, or this command reaches it by another login, address or port.
    fn has_stale_url(&self, node: &Node) -> bool {
        is_down(node)
            || self.survey.servers.iter().zip(&self.hosts).any(|(server, host)| {
                self.survey.node(server).is_some_and(|own| own.id == node.id)
                    && recorded_url(node) != Some(host.destination.url())
            })
    }

    pub fn host_at(&self, url: &str) -> Option<&Host> {
        self.hosts.iter().find(|host| host.destination.url() == url)
    }

    pub fn print(&self) {
        let mut rows = vec![["HOST", "NAME", "ADDRESS", "ROLE", "PLAN"].map(String::from)];
        for (index, server) in self.survey.servers.iter().enumerate() {
            let changes = self.changes(index);
            rows.push([
                server.name.clone(),
                server.facts.hostname.clone(),
                self.addresses[index].to_string(),
                if self.steps[index].is_manager() {
                    "manager"
                } else {
                    "worker"
                }
                .into(),
                if changes.is_empty() {
                    "no change".into()
                } else {
                    changes.join(", ")
                },
            ]);
        }
        let width = |column: usize| rows.iter().map(|row| row[column].len()).max().unwrap_or(0) + 3;
        println!();
        for row in &rows {
            let line: String = row
                .iter()
                .enumerate()
                .map(|(column, cell)| format!("{cell:0$}", width(column)))
                .collect();
            println!("{}", line.trim_end());
        }
        println!();
        if self.creates_cluster() && self.is_encrypted() {
            println!("Traffic between the nodes is encrypted.");
        }
        for warning in &self.warnings {
            eprintln!("WARNING: {}", printable(warning));
        }
        if let Some(release) = self
            .release
            .as_ref()
            .filter(|_| self.packages.iter().any(Option::is_some))
        {
            println!("Packages: {release}");
        }
    }

    fn changes(&self, index: usize) -> Vec<String> {
        let facts = &self.survey.servers[index].facts;
        let daemon = match &self.packages[index] {
            Some(package) => Some(format!("install {}", package.file)),
            None => (!facts.is_running).then(|| "start shoald".into()),
        };
        let group = facts
            .user_without_access
            .as_ref()
            .map(|user| format!("add {user} to the group docker"));
        let membership = match self.steps[index] {
            Step::Create => Some("create the cluster".into()),
            Step::JoinAsManager | Step::JoinAsWorker => Some("join".into()),
            Step::Promote => Some("promote".into()),
            Step::StayManager | Step::StayWorker => None,
        };
        let firewall = facts
            .firewall
            .as_ref()
            .zip(self.firewalls[index].as_ref())
            .map(
                |(name, change)| match change.added.is_empty() && !change.removed.is_empty() {
                    true => format!("close {name} to former nodes"),
                    false => format!("open {name} to the other nodes"),
                },
            );
        let former = predecessors(&self.survey, &self.survey.servers[index]);
        let replaced = former.iter().map(|node| format!("replace node {}", node.id));
        [daemon, group, firewall, membership]
            .into_iter()
            .flatten()
            .chain(replaced)
            .collect()
    }
}

fn recorded_url(node: &Node) -> Option<String> {
    Some(Destination::of(node)?.url())
}

/// Chooses and verifies the packages, before any is uploaded.
async fn packages(
    hosts: &[Host],
    survey: &Survey,
    release: Option<&Release>,
    report: &mut Report,
) -> Result<Vec<Option<Package>>> {
    let Some(release) = release else {
        return Ok(vec![None; hosts.len()]);
    };
    for server in survey.servers.iter().filter(|server| !server.needs_package()) {
        if let (Some(build), Ok(package)) = (
            &server.facts.installed,
            release.index().package_for(&server.facts),
        ) && !server
            .facts
            .package_version
            .as_ref()
            .map_or(package.version.starts_with(&build.version), |version| {
                *version == package.version
            })
        {
            report.warn(
                server,
                format!(
                    "it keeps Shoal {build}, although the release has {}",
                    package.version
                ),
                "to change that, run `shoal swarm upgrade`",
            );
        }
    }
    all(hosts, async |index, _| {
        let server = &survey.servers[index];
        if !server.needs_package() {
            return Ok(None);
        }
        let package = release.index().package_for(&server.facts).map_err(Error::msg)?;
        release.fetch(&package.file).await?;
        Ok(Some(package))
    })
    .await
}

/// Runs `shoal doctor`, from the unpacked package on a host without Shoal. Returns each host's `shoal` if it can probe ports.
async fn examine(
    hosts: &[Host],
    survey: &mut Survey,
    release: Option<&Release>,
    packages: &[Option<Package>],
    report: &mut Report,
) -> Result<Vec<Option<String>>> {
    let examined = all(hosts, async |index, host| {
        let (program, build) = match release.zip(packages[index].as_ref()) {
            Some((release, package)) => host
                .unpack(release, package)
                .await
                .map(|unpacked| (unpacked.shoal, Some(unpacked.build)))?,
            None => ("shoal".into(), None),
        };
        host.report("running shoal doctor");
        ports::stop_listener(host).await?;
        Ok((host.run(EXAMINE, &[&program]).await?, program, build))
    })
    .await?;
    let builds: Vec<Option<Build>> = examined.iter().map(|(_, _, build)| build.clone()).collect();
    checks::builds(&survey.servers, &builds, report);
    let programs = survey
        .servers
        .iter_mut()
        .zip(examined)
        .map(|(server, (output, program, _))| {
            let findings: Vec<Finding> = output
                .lines()
                .filter_map(|line| serde_json::from_str(line).ok())
                .collect();
            checks::findings(server, &findings, report);
            server.can_encrypt = output.lines().any(|line| line == "encrypt");
            let can_probe = output.starts_with("probe");
            if server.is_new() && (findings.is_empty() || !can_probe) {
                report.warn(
                    server,
                    "this release could not check the host and its ports in advance",
                    "use a newer release, or see the requirements in docs/start/install.md",
                );
            }
            can_probe.then_some(program)
        });
    Ok(programs.collect())
}
