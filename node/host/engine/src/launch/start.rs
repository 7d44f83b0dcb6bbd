//! The value that is started: a root file system, a process with its mounts and limits, a network, a log. A container comes to
//! one by its record ([`super::Preparer`]), a build's step by itself ([`crate::steps`]).

use super::namespaces::Network;
use super::network::Plug;
use super::seccomp::Filter;
use crate::control_groups::ControlGroups;
use crate::error::{Error, Result, internal, invalid, io, rejected, system};
use crate::files;
use crate::state::EXIT;
use oci_spec::runtime::Hooks;
use shoal_node_core_host::ocispec::{self, Input};
use shoal_node_drivers_network::Netns;
use shoal_node_drivers_shim::{
    self as shim, CgroupName, Found, Launch, Launcher, LogTarget, Rootfs, Running, Shim,
};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A process that was killed is waited for so long.
const END_MAX: Duration = Duration::from_secs(10);

pub struct Start {
    /// Names it in messages, and its control group.
    pub id: String,
    pub rootfs: Rootfs,
    /// The process, its mounts, namespaces, limits and devices.
    pub input: Input,
    pub hooks: Option<Hooks>,
    pub network: Network,
    pub filter: Filter,
    /// The control group below which its own is made.
    pub cgroup_parent: String,
    pub log: LogTarget,
    pub stdin: Stdin,
    /// Of this run alone: the shim's socket and state.
    pub run_dir: PathBuf,
    pub exit_file: PathBuf,
    /// Another runtime than ours.
    pub runtime: Option<shim::Runtime>,
    /// It ends with this daemon.
    pub tied: bool,
    pub lease: Option<shim::Lease>,
    /// Descriptors that mounts name: open until the process is made.
    pub held: Vec<OwnedFd>,
}

#[derive(Clone, Copy, Default)]
pub struct Stdin {
    pub open: bool,
    /// It ends with the first client that had it.
    pub once: bool,
}

/// A start as its shim takes it.
pub struct Described {
    launch: Launch,
    /// The network namespace of a process that runs already.
    joined: Option<OwnedFd>,
    held: Vec<OwnedFd>,
}

impl Start {
    pub fn describe(self) -> Result<Described> {
        let mut input = self.input;
        super::daemon_userns::adapt(&mut input);
        if self.runtime.is_some() {
            super::daemon_userns::adapt_for_other_runtime(&mut input);
        }
        let mapped = input.ids.is_some();
        let (netns, joined) = match &self.network {
            Network::Host => (shim::Netns::Host, None),
            // One that the user namespace owns: made with it, and reached by the process's number.
            Network::None | Network::Bridged if mapped => (shim::Netns::New, None),
            Network::None | Network::Bridged => (shim::Netns::Given, None),
            Network::Of { pid, .. } => (
                shim::Netns::Given,
                Some(open_netns(format!("/proc/{pid}/ns/net").as_ref())?),
            ),
            Network::Pinned(path) => (shim::Netns::Given, Some(open_netns(path)?)),
        };
        // Our own runtime puts the init in front itself; another finds it in the specification.
        let init = match self.runtime {
            None => input.init.take(),
            Some(_) => None,
        };
        let mut spec = ocispec::build(&input).map_err(rejected)?;
        let (seccomp, rules) = match self.filter {
            Filter::None => (None, None),
            Filter::Compiled(program) => (Some(program), None),
            Filter::Rules(rules) => (None, Some(rules)),
        };
        if let Some(linux) = spec.linux_mut() {
            linux.set_seccomp(rules);
        }
        spec.set_hooks(self.hooks);
        let launch = Launch {
            spec,
            rootfs: self.rootfs,
            netns,
            cgroup: CgroupName {
                parent: self.cgroup_parent,
                name: self.id.clone(),
            },
            id: self.id,
            log: self.log,
            tty: input.process.tty,
            open_stdin: self.stdin.open,
            stdin_once: self.stdin.once,
            init,
            run_dir: self.run_dir,
            exit_file: self.exit_file,
            seccomp,
            gate: true,
            runtime: self.runtime,
            tied: self.tied,
            lease: self.lease,
        };
        Ok(Described {
            launch,
            joined,
            held: self.held,
        })
    }
}

fn open_netns(path: &Path) -> Result<OwnedFd> {
    let file = std::fs::File::open(path);
    Ok(file
        .map_err(io("open the network namespace", path.display()))?
        .into())
}

pub struct Started {
    pub shim: Shim,
    pub running: Running,
}

/// Nothing of the attempt is left but what is held of the networks.
pub struct Failure {
    /// Set if the runtime has tried to create the process.
    pub exit_code: Option<i32>,
    pub error: Error,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Failure {
            exit_code: None,
            error,
        }
    }
}

/// Makes the process and attaches its network, side by side. When this returns the process waits at its gate with both. `netns`
/// is the namespace that was made for it.
pub async fn to_gate(
    launcher: &Launcher,
    start: Described,
    netns: Option<Netns>,
    plug: Plug<'_>,
) -> Result<Started, Failure> {
    let Described { launch, joined, held } = start;
    let fd = match &netns {
        Some(netns) => Some(netns.try_clone_fd().map_err(internal)?),
        None => joined,
    };
    let process = async { launcher.launch(&launch, fd).await.map_err(not_started) };
    let (process, mut plugged) = tokio::join!(process, plug.attach(netns));
    drop(held);
    let (shim, running) = process?;
    if launch.netns == shim::Netns::New {
        plugged = plug.attach_process(running.pid).await;
    }
    if let Err(error) = plugged {
        abandon(&shim).await;
        return Err(error.into());
    }
    Ok(Started { shim, running })
}

/// Lets the process run. One that cannot is gone when this returns.
pub async fn open_gate(shim: &Shim) -> Result<(), Failure> {
    if let Err(error) = shim.start().await {
        let failure = not_started(error);
        abandon(shim).await;
        return Err(failure);
    }
    Ok(())
}

/// Kills the process and waits until it is gone, so that a new attempt finds nothing of it.
pub async fn abandon(shim: &Shim) {
    let _ = shim.signal(9).await;
    let _ = tokio::time::timeout(END_MAX, shim.exited()).await;
}

fn not_started(error: shim::Error) -> Failure {
    match error {
        shim::Error::NotStarted(reason) => {
            let message = format!("failed to create task for container: {}", reason.message);
            let error = if matches!(reason.code, 126 | 127) {
                invalid(message)
            } else {
                system(message)
            };
            Failure {
                exit_code: Some(reason.code),
                error,
            }
        }
        other => internal(other)
            .context("failed to create task for container")
            .into(),
    }
}

/// Ends a process that an earlier daemon has left, and removes its control group and its run directory.
pub async fn clear(groups: &ControlGroups, run_dir: &Path, parent: &str, id: &str) {
    if let Ok(Found::Running { shim, .. }) = Shim::adopt(run_dir, &run_dir.join(EXIT)).await {
        abandon(&shim).await;
    }
    groups.clear(parent, id);
    if let Err(error) = files::remove_tree(run_dir) {
        tracing::warn!(id, %error, "could not remove a stale run directory");
    }
}
