//! The process that runs kubelet, and restarts it on a host without systemd.

use super::bridge;
use super::files::{self, KUBELET_KUBECONFIG};
use super::kubelet::{CONFIG, LOG_FILE, PID_FILE, RESTART_DELAY, Service, open_log};
use super::state::State;
use anyhow::{Context, Result};
use shoal_node_core_kubernetes::kubeadm::kubelet_flags;
use std::fs::File;
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

const LOG_BYTES_MAX: u64 = 10 << 20;

/// The hidden command `shoal kubernetes kubelet`.
pub fn run() -> Result<u8> {
    let state = State::load()?.context("there is no cluster: run `shoal kubernetes up`")?;
    if state.service != Service::Supervised {
        return Err(prepare(&state)?.exec()).context("could not run kubelet");
    }
    rustix::process::setsid().context("could not detach kubelet's supervisor")?;
    let Some(mut lock) = files::try_lock(&files::state_path(PID_FILE))? else {
        return Ok(0);
    };
    lock.set_len(0)?;
    lock.write_all(std::process::id().to_string().as_bytes())?;
    loop {
        if let Err(error) = supervise(&state, &lock) {
            let _ = log(format!("could not run kubelet: {error:#}\n").as_bytes());
        }
        std::thread::sleep(RESTART_DELAY);
    }
}

fn prepare(state: &State) -> Result<Command> {
    while !Path::new(CONFIG).exists() {
        std::thread::sleep(Duration::from_millis(100));
    }
    bridge::create_network(state)?;
    let flags = files::read("/var/lib/kubelet/kubeadm-flags.env")?.unwrap_or_default();
    let mut kubelet = state.programs.command(&format!(
        "kubelet --config={CONFIG} --kubeconfig={KUBELET_KUBECONFIG}"
    ));
    kubelet.args(kubelet_flags(&flags));
    Ok(kubelet)
}

/// Runs kubelet once and copies its log. kubelet inherits the lock as its standard input.
fn supervise(state: &State, lock: &File) -> Result<()> {
    let mut child = prepare(state)?
        .stdin(lock.try_clone()?)
        .stderr(Stdio::piped())
        .spawn()?;
    let mut buffer = [0; 16 << 10];
    while let Some(Ok(length @ 1..)) = child.stderr.as_mut().map(|stderr| stderr.read(&mut buffer)) {
        // A full disk must not stop kubelet.
        let _ = log(&buffer[..length]);
    }
    log(format!("kubelet ended with {}\n", child.wait()?).as_bytes())
}

fn log(bytes: &[u8]) -> Result<()> {
    let mut file = open_log()?;
    file.write_all(bytes)?;
    if file.metadata()?.len() > LOG_BYTES_MAX {
        shoal_node_os::file::rename(&files::state_path(LOG_FILE), &files::state_path("kubelet.log.1"))?;
    }
    Ok(())
}
