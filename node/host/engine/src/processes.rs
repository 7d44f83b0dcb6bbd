//! Long-lived processes without a container, for managed plugins and the ingress proxy. The caller owns their state and supervises them.

use crate::blocking::blocking;
use crate::config::Settings;
use crate::control_groups::ControlGroups;
use crate::error::{Result, internal, invalid};
use crate::launch::{self, Confinement};
use shoal_api_types::container::DeviceMapping;
use shoal_node_core_host::caps;
use shoal_node_core_host::ocispec::{self, Input, Ns};
use shoal_node_drivers_network::{Links, Netns};
use shoal_node_drivers_shim::{self as shim, CgroupName, Launch, Launcher, LogTarget, Rootfs, Shim};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;

/// Cheap to clone.
#[derive(Clone)]
pub struct Processes {
    pub(crate) launcher: Launcher,
    pub(crate) groups: ControlGroups,
    pub(crate) confinement: Arc<Confinement>,
    pub(crate) settings: Settings,
}

pub struct NewProcess {
    /// Also the name of its cgroup.
    pub name: String,
    pub root: PathBuf,
    /// The fields that describe the host are filled in.
    pub input: Input,
    /// Paths of the host's devices that it gets.
    pub devices: Vec<String>,
    pub run_dir: PathBuf,
    pub exit_file: PathBuf,
    pub log: LogTarget,
    /// Applies the built-in profile, if the kernel can, and so needs the built-in runtime. Otherwise the default runtime applies.
    pub seccomp: bool,
}

impl Processes {
    /// Creates the process, which then waits for [`Shim::start`].
    pub async fn launch(&self, process: NewProcess) -> Result<Shim> {
        let this = self.clone();
        let (launch, netns) = blocking(move || this.prepare(process)).await?;
        let (shim, _) = self.launcher.launch(&launch, netns).await.map_err(internal)?;
        Ok(shim)
    }

    /// Kills what is left in a process's cgroup and removes that. Blocks.
    pub fn remove_cgroup(&self, name: &str) {
        self.groups.clear("", name);
    }

    fn prepare(&self, process: NewProcess) -> Result<(Launch, Option<OwnedFd>)> {
        let host = &self.confinement.host;
        let mut input = Input {
            hostname: rustix::system::uname().nodename().to_string_lossy().into_owned(),
            thermal_cpus: host.thermal_cpus.clone(),
            cgroup_v2: host.cgroup_v2,
            daemon_in_userns: host.in_userns,
            ..process.input
        };
        launch::adapt_to_userns(&mut input);
        if !host.shares_loopback() {
            launch::replace_resolv_conf(&mut input.mounts, &process.run_dir)?;
        }
        let rights = &mut input.process.rights;
        let known = caps::resolve(&[], &[], true, host.last_cap).map_err(invalid)?;
        rights.caps.retain(|cap| known.contains(cap));
        rights.oom_score_adj = i32::try_from(host.oom_score_adj_min.max(0)).unwrap_or(0);
        let seccomp =
            (process.seccomp && host.seccomp).then(|| self.confinement.profiles.builtin(&rights.caps));
        for path_on_host in process.devices {
            let mapping = DeviceMapping {
                path_on_host,
                ..DeviceMapping::default()
            };
            input.devices.extend(launch::requested_devices(&mapping)?);
        }
        let netns = match input.namespaces.network {
            Ns::Host => None,
            _ => {
                let netns = Netns::create().map_err(internal)?;
                Links::loopback_up(&netns).map_err(internal)?;
                Some(netns.try_clone_fd().map_err(internal)?)
            }
        };
        let live = self.settings.get();
        let runtime = match process.seccomp {
            true => None,
            false => crate::runtimes::find(&live, &live.default_runtime)?,
        };
        // Plugins start before the engine's recovery, which otherwise creates the parent.
        self.groups.prepare()?;
        let launch = Launch {
            spec: ocispec::build(&input).map_err(|error| invalid(error.to_string()))?,
            rootfs: Rootfs::Directory(process.root),
            netns: if netns.is_some() {
                shim::Netns::Given
            } else {
                shim::Netns::Host
            },
            cgroup: CgroupName {
                parent: self.groups.parent_for_start("")?,
                name: process.name.clone(),
            },
            id: process.name,
            log: process.log,
            tty: false,
            open_stdin: false,
            stdin_once: false,
            init: None,
            run_dir: process.run_dir,
            exit_file: process.exit_file,
            seccomp: seccomp.transpose()?,
            gate: true,
            runtime,
            tied: false,
            lease: None,
        };
        Ok((launch, netns))
    }
}
