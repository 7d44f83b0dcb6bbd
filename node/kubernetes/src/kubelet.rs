//! Running kubelet: as `kubelet.service`, which kubeadm restarts by that name, or without systemd under a supervisor.

use super::files;
use super::programs::{self, Programs};
use anyhow::{Context, Result};
use rustix::process::kill_process_group;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const UNIT: &str = "/etc/systemd/system/kubelet.service";
/// Sorts after the `10-kubeadm.conf` of kubeadm's package.
pub const DROP_IN: &str = "/etc/systemd/system/kubelet.service.d/90-shoal.conf";
pub const CONFIG: &str = "/var/lib/kubelet/config.yaml";
/// The supervisor's process group. The file is locked while the supervisor or its kubelet runs.
pub const PID_FILE: &str = "kubelet.pid";
pub const LOG_FILE: &str = "kubelet.log";
pub const RESTART_DELAY: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Service {
    Supervised,
    OwnUnit,
    PackagedUnit { was_enabled: bool },
}

impl Service {
    pub fn detect(programs: &Programs) -> Service {
        if !Path::new("/run/systemd/system").exists() {
            return Service::Supervised;
        }
        match programs.run("systemctl cat kubelet.service") {
            Ok(_) => Service::PackagedUnit {
                was_enabled: programs.run("systemctl is-enabled kubelet.service").is_ok(),
            },
            Err(_) => Service::OwnUnit,
        }
    }

    pub fn describe(self) -> String {
        match self {
            Service::Supervised => {
                "starts in the background; without systemd, run `up` again after a reboot".into()
            }
            Service::OwnUnit => format!("starts now and at boot, by {UNIT}"),
            Service::PackagedUnit { .. } => format!("starts now and at boot, by {DROP_IN}"),
        }
    }

    /// The command that prints the end of kubelet's log.
    pub fn log_command(self) -> String {
        match self {
            Service::Supervised => format!("tail {}", files::state_path(LOG_FILE).display()),
            _ => "journalctl -u kubelet -o cat -n 10".into(),
        }
    }

    /// Does nothing to a kubelet that runs already. A new one waits until kubeadm has written its configuration.
    pub fn start(self, programs: &Programs) -> Result<()> {
        let shoal = std::env::current_exe().context("could not find the path of shoal")?;
        if self == Service::Supervised {
            let mut supervisor = Command::new(shoal);
            supervisor
                .args(["kubernetes", "kubelet"])
                .env_clear()
                .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
                .current_dir("/");
            supervisor
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(open_log()?);
            return supervisor
                .spawn()
                .map(drop)
                .context("could not start kubelet's supervisor");
        }
        if self == Service::OwnUnit {
            files::write(
                UNIT,
                "[Unit]\nDescription=kubelet of Shoal's local Kubernetes cluster\n\n[Install]\nWantedBy=multi-user.target\n",
                0o644,
            )?;
        }
        let drop_in = format!(
            "# Written by `shoal kubernetes up`, removed by `shoal kubernetes down`.\n\
             [Unit]\nWants=shoald.service\nAfter=shoald.service\nStartLimitIntervalSec=0\nConditionFileIsExecutable={0}\n\n\
             [Service]\nType=simple\nExecStart=\nExecStart={0:?} kubernetes kubelet\nRestart=always\nRestartSec={1}\n",
            shoal.to_string_lossy().replace('%', "%%"),
            RESTART_DELAY.as_secs()
        );
        files::write(DROP_IN, &drop_in, 0o644)?;
        // `enable` also reloads the unit's files.
        programs.run("systemctl enable --now kubelet.service").map(drop)
    }

    /// Stops kubelet and undoes [`Service::start`].
    pub fn remove(self, programs: &Programs) -> Result<()> {
        if self == Service::Supervised {
            return programs::kill_holder(&files::state_path(PID_FILE), kill_process_group)
                .context("could not stop kubelet");
        }
        if Path::new(DROP_IN).exists() && programs.run("systemctl cat kubelet.service").is_ok() {
            programs.run("systemctl stop kubelet.service")?;
            if self != (Service::PackagedUnit { was_enabled: true }) {
                programs.run("systemctl disable --no-reload kubelet.service")?;
            }
        }
        files::remove(DROP_IN)?;
        if self == Service::OwnUnit {
            files::remove(UNIT)?;
        }
        programs.run("systemctl daemon-reload").map(drop)
    }
}

pub fn open_log() -> Result<File> {
    File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(files::state_path(LOG_FILE))
        .context("could not open kubelet's log")
}
