//! Finding and running the host's programs.

use super::{files, step};
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal};
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

const KILL_TIMEOUT: Duration = Duration::from_secs(30);
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

pub const KUBERNETES: [&str; 3] = ["kubeadm", "kubelet", "kubectl"];

/// The paths at which `up` found Kubernetes' programs: systemd and a later `sudo` have another `PATH`. The user's `PATH` itself
/// is not stored, so root runs nothing else from their directories at boot.
#[derive(Serialize, Deserialize)]
pub struct Programs(Vec<PathBuf>);

fn search_path() -> String {
    let path = std::env::var("PATH").unwrap_or_default();
    let absolute = path.split(':').filter(|directory| directory.starts_with('/'));
    absolute.chain([SYSTEM_PATH]).collect::<Vec<_>>().join(":")
}

fn search(name: &str) -> Option<PathBuf> {
    search_path()
        .split(':')
        .map(|directory| Path::new(directory).join(name))
        .find(|path| is_executable(path))
}

impl Programs {
    pub fn from_environment() -> Programs {
        Programs(KUBERNETES.into_iter().filter_map(search).collect())
    }

    fn find(&self, name: &str) -> Option<PathBuf> {
        let stored = self
            .0
            .iter()
            .find(|path| path.ends_with(name) && is_executable(path));
        stored.cloned().or_else(|| search(name))
    }

    pub fn has(&self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// `line` is a program and its arguments, separated by spaces.
    pub fn command(&self, line: &str) -> Command {
        let mut words = line.split(' ');
        let name = words.next().unwrap_or_default();
        let mut command = Command::new(self.find(name).unwrap_or_else(|| name.into()));
        command
            .args(words)
            .env("PATH", search_path())
            .env("LC_ALL", "C")
            .stdin(Stdio::null());
        // These programs connect only to this host, and kubeadm would copy a proxy into the control plane's pods.
        for name in ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"] {
            command.env_remove(name);
        }
        command
    }

    pub fn run(&self, line: &str) -> Result<String> {
        self.feed(line, "")
    }

    pub fn feed(&self, line: &str, input: &str) -> Result<String> {
        output(&mut self.command(line), input).with_context(|| format!("could not run `{line}`"))
    }
}

/// Returns the standard output. The error of a program that fails is its standard error.
pub fn output(command: &mut Command, input: &str) -> Result<String> {
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()?;
    let stdin = child.stdin.take();
    let result = std::thread::scope(|scope| {
        // A program that does not read its input reports the reason itself.
        scope.spawn(|| stdin.map(|mut stdin| stdin.write_all(input.as_bytes())));
        child.wait_with_output()
    })?;
    match String::from_utf8_lossy(&result.stderr).trim() {
        _ if result.status.success() => Ok(String::from_utf8_lossy(&result.stdout).into_owned()),
        "" => bail!("{}", result.status),
        message => bail!("{message}"),
    }
}

/// Kills the process or group in a pid file until the file's lock is free. The lock shows that the pid is not stale.
pub fn kill_holder(pid_file: &Path, kill: fn(Pid, Signal) -> rustix::io::Result<()>) -> Result<()> {
    step::wait(KILL_TIMEOUT, || {
        if files::try_lock(pid_file)?.is_some() {
            return Ok(());
        }
        let number = files::read(pid_file)?.and_then(|text| text.parse().ok());
        if let Some(pid) = number.filter(|pid| *pid > 1).and_then(Pid::from_raw) {
            kill(pid, Signal::KILL)?;
        }
        bail!("{} is still locked", pid_file.display())
    })
}

pub fn is_executable(path: &Path) -> bool {
    path.metadata()
        .is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}
