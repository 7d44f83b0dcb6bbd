//! The steps of a rootless daemon's start and end.

use crate::login::{Login, ThisHost};
use crate::processes::{self, Idle};
use crate::run_dir::{RunDir, create_private, name_for};
use crate::supervisor::Supervisor;
use crate::{cgroups, id_record, namespaces};
use anyhow::{Context, Result, bail};
use shoal_node_core_rootless::cgroups::{Delegation, find};
use shoal_node_core_rootless::{check, ids};
use shoal_node_drivers_network::rootless::{install_relay, uplink};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// The daemon's options of these names.
pub struct Options<'a> {
    pub data_root: &'a Path,
    pub exec_root: &'a Path,
    pub cgroup_parent: &'a str,
}

pub struct Node {
    supervisor: Arc<Supervisor>,
    data_root: PathBuf,
    /// The subordinate ids have changed since the user namespace was created.
    has_old_ids: bool,
    /// Keeps the scope alive while the holder is replaced.
    _idle: Option<Idle>,
    /// If the first mount namespace ended, `/proc/self/exe` would lose its path, by which the shim is found.
    _first_mounts: File,
}

impl Node {
    /// Makes this process root in the node's namespaces. It must have one thread, and may be executed again.
    pub fn enter(login: &Login, options: &Options<'_>) -> Result<Node> {
        let (user, runtime) = (&login.user, &login.directories.runtime);
        let delegation = find(user.uid, runtime, options.cgroup_parent, &ThisHost);
        let has_scope = delegation == Some(Delegation::Systemd);
        // Named after the data, so that the engine finds and kills containers that have lost their shims or exec root.
        let data_root = create_private(options.data_root)?;
        let scope = name_for(&data_root);
        if has_scope {
            cgroups::leave_login(login, &scope)?;
        }
        let run = RunDir::lock(options.exec_root)?;
        let wanted = ids::of_user(user, &ThisHost);
        let first_mounts = File::open("/proc/self/ns/mnt")?;
        let is_new = !namespaces::join(&run)?;
        let mut idle = None;
        if is_new {
            let problems = check(user, runtime, options.cgroup_parent, &ThisHost);
            let Some(delegation) = delegation.filter(|_| problems.is_empty()) else {
                let list: Vec<_> = problems.iter().map(ToString::to_string).collect();
                bail!("cannot run without root:\n  {}", list.join("\n  "));
            };
            let netns = namespaces::network_file(runtime, options.exec_root)?;
            processes::kill_lost_shims(&netns);
            let mount: Box<dyn FnOnce() -> std::io::Result<()>> = match delegation {
                Delegation::V1(trees) => Box::new(move || cgroups::mount_v1(&trees)),
                Delegation::V2(dir) => Box::new(move || cgroups::mount_v2(&dir)),
                Delegation::Systemd => {
                    let dir;
                    (dir, idle) = cgroups::start_scope(login, &scope, options.cgroup_parent)?;
                    Box::new(move || cgroups::mount_v2(&dir))
                }
            };
            namespaces::create(&wanted)?;
            mount().context("could not mount the delegated cgroup")?;
            namespaces::create_network(&run, &netns).context("could not create a network namespace")?;
        }
        id_record::check(&data_root)?;
        if has_scope && idle.is_none() {
            cgroups::adopt(idle.insert(Idle::start(&mut Command::new(Idle::PROGRAM))?).pid())?;
        }
        shoal_node_os::netns::detach(File::open(run.netns_link())?.into())?;
        uplink::configure().context("could not set up the containers' network namespace")?;
        if let Err(error) = uplink::guard_loopback() {
            tracing::warn!(%error, "could not filter raw packets from --network host to the host's loopback; this needs Linux 5.16");
        }
        let current = |name| id_record::current(name).map(|text| ids::parse(&text));
        let has_old_ids = current("uid_map")? != wanted.uids || current("gid_map")? != wanted.gids;
        let supervisor = Supervisor::start(run, is_new)?;
        install_relay(supervisor.ports.clone());
        Ok(Node {
            supervisor,
            data_root,
            has_old_ids,
            _idle: idle,
            _first_mounts: first_mounts,
        })
    }

    /// Runs `stop_containers` in the node's namespaces, and then stops the holder and pasta. No daemon may be running.
    pub fn stop(exec_root: &Path, stop_containers: impl FnOnce() -> Result<()>) -> Result<()> {
        let run = RunDir::lock(exec_root)?;
        if namespaces::join(&run)? {
            stop_containers()?;
        }
        if let Ok(netns) = run.netns_link().read_link() {
            processes::kill_holder(&netns);
            processes::kill_pasta(&netns);
        }
        Ok(())
    }

    /// Call it once the engine has accepted the data root.
    pub fn save_ids(&self) -> Result<()> {
        id_record::save(&self.data_root)
    }

    pub fn warnings(&self) -> Vec<String> {
        let ids = "/etc/subuid or /etc/subgid has changed: to apply it, stop the daemon, run `shoald --stop-containers`, and start it again";
        self.supervisor
            .problem()
            .into_iter()
            .chain(self.has_old_ids.then(|| ids.to_owned()))
            .collect()
    }

    /// Leaves the published ports to the holder, or stops it if nothing needs it. Call it before the engine is dropped.
    pub fn release(&self) {
        self.supervisor.release();
    }
}
