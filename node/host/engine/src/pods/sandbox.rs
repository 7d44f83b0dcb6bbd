//! A sandbox's namespaces, shared memory and files.

use super::Pods;
use crate::blocking::blocking;
use crate::error::{Result, failed, internal, io, system};
use crate::{files, launch};
use rustix::mount::{MountFlags, UnmountFlags};
use shoal_node_core_pod::Sandbox;
use shoal_node_drivers_network::{Links, Netns};
use shoal_node_drivers_runtime::pinned;
use shoal_node_drivers_shim::Shim;
use std::collections::{BTreeMap, HashMap};

/// The settings that are applied once, when a sandbox is created.
#[derive(Clone)]
pub struct Setup {
    /// `None` copies the host's.
    pub resolv_conf: Option<String>,
    /// The caller has checked that they belong to the pod's own namespaces.
    pub sysctls: BTreeMap<String, String>,
}

impl Pods {
    /// Chooses the SELinux labels of a new sandbox. [`Pods::destroy_sandbox`] frees their level.
    pub fn label_sandbox(&self, sandbox: &mut Sandbox, security_options: &[String]) -> Result<()> {
        sandbox.selinux = self.selinux().allocate(&sandbox.id, security_options)?;
        Ok(())
    }

    /// Keeps new containers from getting the level of a sandbox that an earlier daemon created.
    pub fn reserve_level(&self, sandbox: &Sandbox) {
        if let Some(labels) = &sandbox.selinux {
            self.selinux().reserve(&sandbox.id, labels);
        }
    }

    /// Returns the shim of the pod's process 1, if it has one. After an error the caller must destroy the sandbox.
    /// Its two directories must exist.
    pub async fn create_sandbox(&self, sandbox: &Sandbox, setup: &Setup) -> Result<Option<Shim>> {
        let needs_process = sandbox.needs_process();
        let (own, resolv_conf) = (sandbox.clone(), setup.resolv_conf.clone());
        on_own_thread(move || {
            write_files(&own, resolv_conf)?;
            mount_shm(&own)?;
            if needs_process {
                return Ok(());
            }
            pinned::create(&own.run_dir, &own.namespaces(), &own.hostname).map_err(internal)?;
            prepare_netns(&own)
        })
        .await?;
        match needs_process {
            true => self.create_with_process(sandbox, setup).await,
            false => Ok(None),
        }
    }

    /// Sets the sysctls. They may name an interface, so the network must be attached.
    pub async fn configure_sandbox(&self, sandbox: &Sandbox, setup: &Setup) -> Result<()> {
        // Only the root of a user namespace can set them there, and has done so.
        if sandbox.is_mapped() {
            return Ok(());
        }
        let mut defaults = HashMap::new();
        if !sandbox.host_network {
            defaults.insert("net.ipv4.ip_unprivileged_port_start".to_owned(), "0".to_owned());
            if !self.host().in_userns {
                defaults.insert("net.ipv4.ping_group_range".to_owned(), "0 2147483647".to_owned());
            }
        }
        let (sandbox, given) = (sandbox.clone(), setup.sysctls.clone().into_iter().collect());
        on_own_thread(move || {
            let set = |settings| pinned::set_sysctls(&sandbox.run_dir, &sandbox.namespaces(), settings);
            set(&defaults).and_then(|()| set(&given)).map_err(internal)
        })
        .await
    }

    /// Whether the namespaces of a sandbox still exist.
    pub fn has_namespaces(&self, sandbox: &Sandbox) -> bool {
        sandbox
            .namespaces()
            .iter()
            .all(|name| pinned::is_pinned(&sandbox.run_dir.join(name)))
    }

    /// Removes the process, the mounts and the run directory, as far as they exist.
    pub async fn destroy_sandbox(&self, sandbox: &Sandbox) -> Result<()> {
        self.kill_process(sandbox).await;
        self.selinux().release(&sandbox.id);
        let (dir, named) = (sandbox.run_dir.clone(), sandbox.named_netns());
        blocking(move || {
            if let Some(path) = named {
                let _ = rustix::mount::unmount(&path, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
                files::remove_file(&path).map_err(io("remove", path.display()))?;
            }
            for entry in std::fs::read_dir(&dir).into_iter().flatten().flatten() {
                // Not every entry is a mount. One that stays mounted fails the removal.
                let _ = rustix::mount::unmount(entry.path(), UnmountFlags::DETACH | UnmountFlags::NOFOLLOW);
            }
            files::remove_tree(&dir).map_err(io("remove", dir.display()))
        })
        .await
    }

    /// Runs `work` in the pod's network namespace. Blocks.
    pub fn in_network<T: Send>(&self, sandbox: &Sandbox, work: impl FnOnce() -> T + Send) -> Result<T> {
        match sandbox.netns() {
            Some(path) => Netns::of_path(&path)
                .and_then(|netns| netns.run(work))
                .map_err(internal),
            None => Ok(work()),
        }
    }
}

/// For work that leaves its thread in other namespaces.
async fn on_own_thread(work: impl FnOnce() -> Result<()> + Send + 'static) -> Result<()> {
    let (sender, result) = tokio::sync::oneshot::channel();
    let thread = std::thread::Builder::new().name("sandbox".into());
    thread
        .spawn(move || drop(sender.send(work())))
        .map_err(|e| failed("start a thread", e))?;
    result
        .await
        .map_err(|_| system("internal error: see the daemon's log"))?
}

pub(super) fn prepare_netns(sandbox: &Sandbox) -> Result<()> {
    let Some((path, named)) = sandbox.netns().zip(sandbox.named_netns()) else {
        return Ok(());
    };
    pinned::publish(&path, &named).map_err(internal)?;
    Links::loopback_up(&Netns::of_path(&path).map_err(internal)?).map_err(internal)
}

fn write_files(sandbox: &Sandbox, resolv_conf: Option<String>) -> Result<()> {
    let of_host = |path: &str| files::host_text(path).unwrap_or_default();
    for (name, text) in [
        (launch::HOSTNAME, format!("{}\n", sandbox.hostname)),
        (launch::HOSTS, of_host("/etc/hosts")),
        (
            launch::RESOLV_CONF,
            resolv_conf.unwrap_or_else(|| of_host("/etc/resolv.conf")),
        ),
    ] {
        let path = sandbox.dir.join(name);
        files::overwrite(&path, text.as_bytes(), 0o644).map_err(io("write", path.display()))?;
    }
    Ok(())
}

fn mount_shm(sandbox: &Sandbox) -> Result<()> {
    if sandbox.host_ipc {
        return Ok(());
    }
    let path = sandbox.shm();
    files::make_dir(&path, 0o700).map_err(io("create", path.display()))?;
    let flags = MountFlags::NOSUID | MountFlags::NODEV | MountFlags::NOEXEC;
    rustix::mount::mount("shm", &path, "tmpfs", flags, Some(c"mode=1777,size=65536k"))
        .map_err(|e| failed(format!("mount {}", path.display()), e))?;
    sandbox
        .selinux
        .iter()
        .try_for_each(|labels| crate::selinux::label_own(&path, &labels.mount))
}
