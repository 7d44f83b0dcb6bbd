//! One node's host: its mark, its service and its containers.

use super::cluster::POLL_INTERVAL;
use super::options::Options;
use crate::host::Host;
use crate::install::Unpacked;
use anyhow::{Context, Error, Result, bail, ensure};
use shoal_api_types::durations;
use shoal_node_core_provision::{Facts, Package};
use std::time::Instant;
use tokio::time::sleep;

/// Has the node's id and its former version, which a broken daemon cannot report. It is renamed once the node is healthy.
const MARK: &str = "/var/lib/shoal-upgrade";
const WRITE_MARK: &str = r#"echo "$2 $3" >"$1.new"; sync "$1.new"; mv "$1.new" "$1"; sync "${1%/*}""#;

/// A daemon that never finishes its start blocks the installer, and with it every later one.
const STOP_HUNG_START: &str = r#"
if [ $(($(date +%s) - $(stat -c %Y "$1"))) -ge "$2" ] && [ "$(systemctl show -p SubState shoald.service)" = SubState=start ]; then
  systemctl stop shoald.socket shoald.service
fi"#;

const READ_DONE_MARK_IF_CRASHING: &str = r#"case $(systemctl show -p SubState shoald.service) in *=failed | *auto-restart*) cat "$1.done" || true ;; esac"#;

/// Selects the settings as shoald.service does.
const VALIDATE: &str = r#"
programs=${1%/*}
shift
[ -e /etc/shoal/daemon.json ] || [ ! -e /etc/docker/daemon.json ] || set -- --config-file /etc/docker/daemon.json
timeout 60 "$programs/shoald" --validate "$@""#;

const SHOW_UNIT: &str = r#"systemctl show -p MainPID -p SubState shoald.service; IFS=. read -r up _ </proc/uptime; echo "Uptime=$up""#;
const RESTART: &str = "systemctl reset-failed shoald.socket shoald.service || true; systemctl restart --no-block shoald.service";

/// A container may be removed between the two commands.
const LIST_CONTAINERS: &str = r#"
export DOCKER_HOST=unix:///var/run/docker.sock
ids=$(timeout 60 shoal ps -q)
[ -z "$ids" ] || timeout 60 shoal container inspect -f '{{.Name}} {{.State.Pid}} {{.HostConfig.RestartPolicy.Name}}' $ids || true"#;

pub struct Member<'a> {
    pub host: &'a Host,
    pub node_id: String,
    pub facts: Facts,
    pub package: Package,
    /// Whether the host had the mark of an earlier command, or its daemon keeps failing.
    pub is_unfinished: bool,
    pub former_version: String,
}

/// The state of shoald.service.
pub struct Unit {
    /// 0 without a process.
    pub pid: u32,
    /// systemd's `SubState`.
    pub state: String,
    pub host_uptime_s: u64,
}

impl<'a> Member<'a> {
    pub async fn examine(host: &'a Host, options: &Options<'_>) -> Result<Member<'a>> {
        let mut mark = host.run(r#"[ ! -e "$1" ] || cat "$1""#, &[MARK]).await?;
        if !mark.is_empty() && !options.dry_run {
            host.run(STOP_HUNG_START, &[MARK, &options.timeout.as_secs().to_string()])
                .await?;
        }
        let facts = host.facts().await?;
        let installed = facts.installed.as_ref().map_or("0", |build| &build.version);
        // A daemon that began to crash after its upgrade needs the same repair.
        if mark.is_empty() && facts.info.is_none() {
            let done = host.run(READ_DONE_MARK_IF_CRASHING, &[MARK]).await?;
            if let Some((node_id, _)) = done.split_once(' ') {
                mark = format!("{node_id} {installed}");
            }
        }
        let reported = facts
            .info
            .as_ref()
            .map(|info| info.swarm.node_id.as_str())
            .filter(|id| !id.is_empty());
        let mark = mark
            .split_once(' ')
            .filter(|(id, _)| reported.is_none_or(|reported| reported == *id));
        let Some(node_id) = reported.or(mark.map(|(id, _)| id)) else {
            match &facts.info {
                Some(info) if info.swarm.local_node_state == "locked" => {
                    bail!("it is locked\nfix: run `shoal swarm unlock` there")
                }
                Some(_) => bail!(
                    "it is in no cluster\nfix: name only the other hosts, or add it with `shoal swarm up`"
                ),
                None => bail!(
                    "{}\nfix: run `systemctl start shoald` there, or name only the other hosts; a rootless node is upgraded by hand",
                    facts.daemon_error.as_deref().unwrap_or("no shoald runs as root")
                ),
            }
        };
        ensure!(
            facts.has_systemd && (facts.installed_format.is_some() || mark.is_some()),
            "its daemon is not the systemd service of a package\nfix: upgrade this host by hand, and name only the others"
        );
        Ok(Member {
            host,
            node_id: node_id.into(),
            package: options.release.index().package_for(&facts).map_err(Error::msg)?,
            is_unfinished: mark.is_some(),
            former_version: mark.map_or(installed, |(_, version)| version).into(),
            facts,
        })
    }

    /// Copies the package, and tries its daemon on the host's settings. Changes nothing.
    pub async fn try_package(&self, options: &Options<'_>) -> Result<Unpacked> {
        let unpacked = self.host.unpack(&options.release, &self.package).await?;
        self.host
            .run(VALIDATE, &[&unpacked.shoal])
            .await
            .context("the new shoald does not accept this host's settings")?;
        Ok(unpacked)
    }

    pub async fn mark(&self) -> Result<()> {
        self.host
            .run(WRITE_MARK, &[MARK, &self.node_id, &self.former_version])
            .await
            .map(drop)
    }

    pub async fn unmark(&self) -> Result<()> {
        self.host.run(r#"mv "$1" "$1.done""#, &[MARK]).await.map(drop)
    }

    /// Returns when the old daemon has exited, and a new one was started or has failed.
    pub async fn install(&self, options: &Options<'_>) -> Result<()> {
        let old = self.unit().await?;
        self.mark().await?;
        // The installer may wait long for another package manager, so only a start is limited.
        let hung = async {
            let mut was_starting = false;
            loop {
                sleep(options.timeout / 2).await;
                let is_starting = self.unit().await.is_ok_and(|unit| unit.state == "start");
                if std::mem::replace(&mut was_starting, is_starting) && is_starting {
                    return;
                }
            }
        };
        tokio::select! {
            installed = self.host.install(&options.release, &self.package) => installed?,
            () = hung => bail!("shoald did not start within {}", durations::format(options.timeout)),
        }
        // Installers skip a stopped service, and a host's policy may forbid them any restart.
        let is_untouched = |unit: &Unit| unit.state == "dead" || (unit.pid != 0 && unit.pid == old.pid);
        if is_untouched(&self.unit().await?) {
            self.host.run(RESTART, &[]).await?;
            let start = Instant::now();
            let is_pending = |unit: Unit| {
                is_untouched(&unit)
                    || (unit.pid == 0 && unit.state != "failed" && !unit.state.contains("auto-restart"))
            };
            while is_pending(self.unit().await?) {
                ensure!(start.elapsed() < options.timeout, "shoald did not restart");
                sleep(POLL_INTERVAL).await;
            }
        }
        Ok(())
    }

    pub async fn unit(&self) -> Result<Unit> {
        let text = self.host.run(SHOW_UNIT, &[]).await?;
        let field = |key| text.lines().find_map(|line| line.strip_prefix(key));
        let unit = || {
            Some(Unit {
                pid: field("MainPID=")?.parse().ok()?,
                state: field("SubState=")?.into(),
                host_uptime_s: field("Uptime=")?.parse().ok()?,
            })
        };
        unit().context("could not read the state of shoald.service")
    }

    /// The name and the process of each container that is meant to keep running, apart from tasks.
    pub async fn containers(&self) -> Result<Vec<(String, String)>> {
        let text = self
            .host
            .run(LIST_CONTAINERS, &[])
            .await
            .context("could not list the containers")?;
        let lasting = text
            .lines()
            .filter_map(|line| match line.split(' ').collect::<Vec<_>>()[..] {
                [name, pid, "always" | "unless-stopped"] if pid != "0" => {
                    Some((name.trim_start_matches('/').into(), pid.into()))
                }
                _ => None,
            });
        Ok(lasting.collect())
    }

    /// Names the host, and adds the end of the daemon's log.
    pub async fn explain(&self, error: Error) -> Error {
        let log = self
            .host
            .run("journalctl --sync; journalctl -q -u shoald -n 8 -o cat", &[])
            .await
            .unwrap_or_default();
        self.host.named(match log.is_empty() {
            true => error,
            false => Error::msg(format!(
                "{error:#}\n`journalctl -u shoald` ends with:\n  {}",
                log.replace('\n', "\n  ")
            )),
        })
    }
}
