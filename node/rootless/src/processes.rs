//! Finds the processes that outlive the daemon.

use anyhow::{Context, Result, bail};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal};
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

pub const HOLDER: &str = "shoal-holder";
pub const SHIM: &str = "shoal-shim";
const KILL_TIMEOUT: Timespec = Timespec {
    tv_sec: 10,
    tv_nsec: 0,
};

pub struct Process {
    /// Its directory in `/proc`.
    pub dir: PathBuf,
    pidfd: OwnedFd,
}

impl Process {
    /// Returns when the process has exited. One of another user is left alone.
    fn kill(self) {
        if pidfd_send_signal(&self.pidfd, Signal::KILL).is_ok() {
            let _ = rustix::io::retry_on_intr(|| {
                poll(
                    &mut [PollFd::new(&self.pidfd, PollFlags::IN)],
                    Some(&KILL_TIMEOUT),
                )
            });
        }
    }

    fn has_arguments(&self, test: impl Fn(&[&[u8]]) -> bool) -> bool {
        let line = std::fs::read(self.dir.join("cmdline")).unwrap_or_default();
        test(&line.split(|byte| *byte == 0).collect::<Vec<_>>())
    }
}

fn all() -> impl Iterator<Item = Process> {
    std::fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|entry| {
            let pid = Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)?;
            let pidfd = pidfd_open(pid, PidfdFlags::empty()).ok()?;
            Some(Process {
                dir: entry.path(),
                pidfd,
            })
        })
}

/// The processes of this name in the mount namespace with this inode number.
pub fn named(name: &str, namespace: u64) -> impl Iterator<Item = Process> {
    all().filter(move |process| {
        process
            .dir
            .join("ns/mnt")
            .metadata()
            .is_ok_and(|found| found.ino() == namespace)
            && process.has_arguments(|arguments| arguments.first() == Some(&name.as_bytes()))
    })
}

fn holders(netns: &Path) -> impl Iterator<Item = Process> {
    let wanted = [HOLDER.as_bytes(), netns.as_os_str().as_encoded_bytes()];
    all().filter(move |process| process.has_arguments(|arguments| arguments.starts_with(&wanted)))
}

pub fn kill_holder(netns: &Path) {
    holders(netns).for_each(Process::kill);
}

/// Kills the shims beside a holder whose exec root was deleted, as by a logout. No daemon can reach them again.
pub fn kill_lost_shims(netns: &Path) {
    for namespace in holders(netns).filter_map(|holder| holder.dir.join("ns/mnt").metadata().ok()) {
        for shim in named(SHIM, namespace.ino()) {
            tracing::warn!(shim = %shim.dir.display(), "killing a container whose runtime directory was deleted; `loginctl enable-linger` prevents that");
            shim.kill();
        }
    }
}

/// pasta moves to namespaces of its own, so it is known by its arguments.
pub fn kill_pasta(netns: &Path) {
    let wanted = [
        b"--no-netns-quit".as_slice(),
        b"--netns",
        netns.as_os_str().as_encoded_bytes(),
    ];
    all()
        .filter(|process| process.has_arguments(|arguments| arguments.windows(3).any(|part| part == wanted)))
        .for_each(Process::kill);
}

/// A `cat` that keeps a namespace or a systemd scope alive, until it is dropped or the daemon exits.
pub struct Idle(Child);

impl Idle {
    pub const PROGRAM: &str = "cat";

    /// `command` ends by executing [`Idle::PROGRAM`], which shows that it runs by echoing a byte.
    pub fn start(command: &mut Command) -> Result<Idle> {
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let child = command
            .env_remove("NOTIFY_SOCKET")
            .current_dir("/")
            .process_group(0)
            .spawn();
        let mut idle = Idle(child?);
        let (input, output) = idle
            .0
            .stdin
            .as_mut()
            .zip(idle.0.stdout.as_mut())
            .context("no pipes")?;
        if input
            .write_all(b"\n")
            .and_then(|()| output.read_exact(&mut [0]))
            .is_err()
        {
            let errors = idle.0.stderr.take().context("no pipes")?;
            bail!("{}", std::io::read_to_string(errors.take(4096))?.trim());
        }
        Ok(idle)
    }

    pub fn pid(&self) -> u32 {
        self.0.id()
    }
}

impl Drop for Idle {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
