//! Examines the hosts, the cheapest checks first, and prints the plan.

use super::ports;
use crate::host::{Host, all};
use crate::release::Release;
use crate::ssh::printable;
use anyhow::{Error, Result, anyhow, ensure};
use shoal_api_types::swarm::Node;
use shoal_node_core_doctor::Finding;
use shoal_node_core_provision::up::roles::{self, Step};
use shoal_node_core_provision::up::{Report, Server, Survey, addresses, checks, control_host};
use shoal_node_core_provision::{Build, Destination, Package, SSH_LABEL};
use std::net::Ipv4Addr;

/// Old releases have neither command.
const EXAMINE: &str = r#"
if "$1" swarm probe --help >/dev/null 2>&1; then echo probe; fi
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
    warnings: Vec<String>,
}

impl Plan {
    /// Writes only temporary files, which each host deletes when its connection ends.
    pub async fn new(destinations: &[Destination], options: &Options<'_>) -> Result<Plan> {
        let mut release = match options.from {
            Some(from) => Some(Release::open(Some(from)).await?),
            None => None,
        };
        let hosts = Host::connect(destinations).await?;
        let mut report = Report::default();
        let survey = survey(&hosts, &mut report).await?;
        let candidates = addresses::candidates(&survey, options.advertise, &mut report);
        stop_at_errors(&report)?;
        let steps = roles::steps(&survey, options.managers).map_err(Error::msg)?;

        if release.is_none() && survey.servers.iter().any(Server::needs_package) {
            release = Some(Release::open(None).await?);
        }
        let packages = packages(&hosts, &survey, release.as_ref(), &mut report).await?;
        let programs = examine(&hosts, &survey, release.as_ref(), &packages, &mut report).await?;
        stop_at_errors(&report)?;

        let probes = ports::check(&hosts, &survey, &programs, &candidates).await?;
        let addresses = addresses::choose(&survey, &candidates, &probes, &mut report);
        stop_at_errors(&report)?;
        Ok(Plan {
            hosts,
            survey,
            release,
            packages,
            addresses,
            steps,
            warnings: report.warnings(),
        })
    }

    pub fn changes_hosts(&self) -> bool {
        (0..self.hosts.len()).any(|index| !self.changes(index).is_empty())
    }

    /// The best host for a context.
    pub fn gateway(&self) -> &Host {
        let rank = |index: &usize| (self.hosts[*index].is_noisy, !self.steps[*index].is_manager());
        &self.hosts[(0..self.hosts.len()).min_by_key(rank).unwrap_or(0)]
    }

    /// The `ssh://` URLs of the named hosts, and those that earlier commands recorded for the nodes that are not down.
    pub fn urls(&self) -> Vec<String> {
        let named = self.hosts.iter().map(|host| host.destination.url());
        let up = self.survey.nodes.iter().filter(|node| !is_down(node));
        named.chain(up.filter_map(recorded_url)).collect()
    }

    /// The recorded URLs of the nodes that are down.
    pub fn down_urls(&self) -> Vec<String> {
        let down = self.survey.nodes.iter().filter(|node| is_down(node));
        down.filter_map(recorded_url).collect()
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
        [daemon, group, membership].into_iter().flatten().collect()
    }
}

fn is_down(node: &Node) -> bool {
    node.status.state != "ready"
        || node
            .manager_status
            .as_ref()
            .is_some_and(|status| status.reachability == "unreachable")
}

fn recorded_url(node: &Node) -> Option<String> {
    let destination: Destination = node.spec.annotations.labels.get(SSH_LABEL)?.parse().ok()?;
    Some(destination.url())
}

fn stop_at_errors(report: &Report) -> Result<()> {
    let errors = report.errors();
    ensure!(errors.is_empty(), printable(&errors.join("\n")));
    Ok(())
}

async fn survey(hosts: &[Host], report: &mut Report) -> Result<Survey> {
    let servers = all(hosts, async |_, host| {
        Ok(Server {
            name: host.destination.to_string(),
            facts: host.facts().await?,
        })
    })
    .await?;
    checks::hosts(&servers, report);
    stop_at_errors(report)?;
    let mut survey = Survey {
        servers,
        nodes: Vec::new(),
    };
    if let Some(host) = control_host(&survey.servers).map(|index| &hosts[index]) {
        survey.nodes = host.get("/nodes").await.map_err(|error| {
            host.named(anyhow!("it is in a cluster whose nodes it could not list: {error:#}\nfix: name one of its managers too, and make sure that most managers run; or omit this host"))
        })?;
    }
    checks::membership(&survey, report);
    Ok(survey)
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
    survey: &Survey,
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
        .iter()
        .zip(examined)
        .map(|(server, (output, program, _))| {
            let findings: Vec<Finding> = output
                .lines()
                .filter_map(|line| serde_json::from_str(line).ok())
                .collect();
            checks::findings(server, &findings, report);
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
