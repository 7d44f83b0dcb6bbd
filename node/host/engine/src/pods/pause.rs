//! The process of a sandbox: the shim's program in an empty root. It is process 1 of a shared PID namespace. For a user
//! namespace alone it lives only until the namespaces are pinned.

use super::sandbox::prepare_netns;
use super::{Pods, Setup};
use crate::blocking::blocking;
use crate::error::{Result, internal, io, rejected};
use crate::state::EXIT;
use crate::{files, launch};
use shoal_node_core_host::ocispec::{self, Input, Mount, Namespaces, Ns, Process, ReadOnly, Rights, Shm};
use shoal_node_core_host::users::User;
use shoal_node_core_pod::{PidMode, Sandbox};
use shoal_node_drivers_runtime::pinned;
use shoal_node_drivers_shim::{CgroupName, Found, Launch, LogTarget, Netns, Rootfs, Shim};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

const PROGRAM: &str = "/pause";
/// Not the 65535 of Kubernetes' pause image: systemd rejects that ID, so at shutdown it would skip the process and wait 90 s for
/// its shim. Common images run as 65532 to 65534.
const UNPRIVILEGED: u32 = 65531;
/// Below that of every container: the whole pod ends with this process.
const OOM_SCORE_ADJ: i32 = -998;

fn run_dir(sandbox: &Sandbox) -> PathBuf {
    sandbox.run_dir.join("pause")
}

impl Pods {
    pub(super) async fn create_with_process(&self, sandbox: &Sandbox, setup: &Setup) -> Result<Option<Shim>> {
        let (this, own, setup) = (self.clone(), sandbox.clone(), setup.clone());
        let launch = blocking(move || this.describe(&own, setup)).await?;
        let launcher = &self.containers.actors.starter.launcher;
        let (shim, running) = launcher.launch(&launch, None).await.map_err(internal)?;
        let own = sandbox.clone();
        blocking(move || {
            pinned::pin(&running.pid.to_string(), &own.run_dir, &own.namespaces()).map_err(internal)?;
            prepare_netns(&own)
        })
        .await?;
        if sandbox.pid != PidMode::Pod {
            self.kill_process(sandbox).await;
            return Ok(None);
        }
        shim.start().await.map_err(internal)?;
        Ok(Some(shim))
    }

    /// Finds the process that an earlier daemon started.
    pub async fn adopt_process(&self, sandbox: &Sandbox) -> Option<Shim> {
        let dir = run_dir(sandbox);
        match Shim::adopt(&dir, &dir.join(EXIT)).await {
            Ok(Found::Running {
                shim, gated: false, ..
            }) => Some(shim),
            _ => None,
        }
    }

    pub(super) async fn kill_process(&self, sandbox: &Sandbox) {
        let dir = run_dir(sandbox);
        if dir.exists() {
            launch::clear(self.groups(), &dir, &sandbox.cgroup_parent, &sandbox.id).await;
        }
    }

    fn describe(&self, sandbox: &Sandbox, setup: Setup) -> Result<Launch> {
        let root = sandbox.run_dir.join("root");
        // The daemon's umask must not lock the process out.
        files::make_dir(&root, 0o755)
            .and_then(|()| std::fs::set_permissions(&root, PermissionsExt::from_mode(0o755)))
            .map_err(io("create", root.display()))?;
        if let Some(labels) = &sandbox.selinux {
            crate::selinux::label_own(&root, &labels.mount)?;
        }
        Ok(Launch {
            id: sandbox.id.clone(),
            spec: ocispec::build(&self.input(sandbox, setup)).map_err(rejected)?,
            rootfs: Rootfs::Directory(root),
            netns: if sandbox.host_network {
                Netns::Host
            } else {
                Netns::New
            },
            cgroup: CgroupName {
                parent: self.groups().parent_for_start(&sandbox.cgroup_parent)?,
                name: sandbox.id.clone(),
            },
            log: LogTarget::None,
            tty: false,
            open_stdin: false,
            stdin_once: false,
            init: None,
            run_dir: run_dir(sandbox),
            exit_file: run_dir(sandbox).join(EXIT),
            seccomp: None,
            gate: true,
            runtime: None,
            tied: false,
            lease: None,
        })
    }

    fn input(&self, sandbox: &Sandbox, setup: Setup) -> Input {
        let host = self.host();
        let namespace = |of_host| if of_host { Ns::Host } else { Ns::Own };
        // Root is the only ID that every mapping has.
        let id = if sandbox.is_mapped() || host.in_userns {
            0
        } else {
            UNPRIVILEGED
        };
        let rights = Rights {
            user: User {
                uid: id,
                gid: id,
                ..User::default()
            },
            no_new_privileges: true,
            oom_score_adj: OOM_SCORE_ADJ,
            ..Rights::default()
        };
        let program = Mount::Bind {
            source: self.containers.actors.starter.launcher.path().to_owned(),
            destination: PROGRAM.into(),
            read_only: ReadOnly::Top,
            recursive: false,
            propagation: String::new(),
            mapped: false,
        };
        Input {
            process: Process {
                args: vec![PROGRAM.into()],
                rights,
                ..Process::default()
            },
            hostname: sandbox.hostname.clone(),
            readonly_rootfs: true,
            namespaces: Namespaces {
                network: namespace(sandbox.host_network),
                uts: namespace(sandbox.host_network),
                ipc: namespace(sandbox.host_ipc),
                ..Namespaces::default()
            },
            mounts: vec![program],
            shm: Shm::None,
            sysctls: if sandbox.is_mapped() {
                setup.sysctls
            } else {
                Default::default()
            },
            cgroup_v2: host.cgroup_v2,
            daemon_in_userns: host.in_userns,
            ids: sandbox.id_map(),
            selinux: sandbox.selinux.clone(),
            ..Input::default()
        }
    }
}
