//! The cluster's traces on the host: firewall, sysctls, cgroups and directories.

use super::files;
use super::programs::Programs;
use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};
use shoal_node_core_kubernetes::network::{API_PORT, BRIDGE, KUBELET_PORT, LEASE_DIRECTORY};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

pub const IP_FORWARD: &str = "net.ipv4.ip_forward";
/// kubelet sets all but the first.
const SYSCTLS: [(&str, &str); 7] = [
    (IP_FORWARD, "1"),
    ("vm.overcommit_memory", "1"),
    ("vm.panic_on_oom", "0"),
    ("kernel.panic", "10"),
    ("kernel.panic_on_oops", "1"),
    ("kernel.keys.root_maxkeys", "1000000"),
    ("kernel.keys.root_maxbytes", "25000000"),
];

pub const KUBELET_DIRECTORY: &str = "/var/lib/kubelet";
/// The directories that kubeadm and kubelet fill. `down` keeps only the entries that they had before `up`.
const FILLED: [&str; 6] = [
    "/etc/kubernetes/manifests",
    "/etc/kubernetes/pki",
    "/etc/kubernetes",
    KUBELET_DIRECTORY,
    "/var/log/pods",
    "/var/log/containers",
];
const VOLUME_PLUGINS: &str = "/usr/libexec/kubernetes/kubelet-plugins/volume/exec";

#[derive(Serialize, Deserialize)]
pub struct Sysctl {
    pub name: String,
    pub old: String,
    pub new: String,
}

/// The host before `up`.
#[derive(Serialize, Deserialize)]
pub struct Snapshot {
    pub sysctls: Vec<Sysctl>,
    entries: BTreeSet<PathBuf>,
    missing_directories: BTreeSet<PathBuf>,
    /// kubelet binds its directory onto itself unless it is on a shared mount.
    kubelet_mounts: usize,
}

impl Snapshot {
    /// `written` are files whose directories `up` may have to create.
    pub fn take(written: &[&Path]) -> Result<Snapshot> {
        let sysctl = |(name, new): (&str, &str)| {
            let old = read_sysctl(name).filter(|old| old != new)?;
            Some(Sysctl {
                name: name.into(),
                old,
                new: new.into(),
            })
        };
        let directories = FILLED
            .iter()
            .chain(&[VOLUME_PLUGINS])
            .map(Path::new)
            .chain(written.iter().filter_map(|file| file.parent()));
        Ok(Snapshot {
            sysctls: SYSCTLS.into_iter().filter_map(sysctl).collect(),
            entries: FILLED.iter().flat_map(files::entries).collect(),
            missing_directories: directories
                .flat_map(Path::ancestors)
                .filter(|path| !path.exists())
                .map(Path::to_owned)
                .collect(),
            kubelet_mounts: kubelet_mounts()?.len(),
        })
    }

    /// A value that the user has changed since stays.
    pub fn restore_sysctls(&self) -> Result<()> {
        for Sysctl { name, old, new } in &self.sysctls {
            if read_sysctl(name).as_ref() == Some(new) {
                fs::write(sysctl_path(name), old)
                    .with_context(|| format!("could not set {name} to {old}"))?;
            }
        }
        Ok(())
    }

    pub fn restore_directories(&self) -> Result<()> {
        for mount in kubelet_mounts()?.iter().skip(self.kubelet_mounts) {
            files::detach(mount)?;
        }
        let added = FILLED
            .iter()
            .flat_map(files::entries)
            .filter(|entry| !self.entries.contains(entry));
        added
            .chain([LEASE_DIRECTORY.into()])
            .try_for_each(files::remove)?;
        for directory in self.missing_directories.iter().rev() {
            // Fails if another program has put a file there since.
            let _ = fs::remove_dir(directory);
        }
        Ok(())
    }
}

fn kubelet_mounts() -> Result<Vec<PathBuf>> {
    let directory = files::resolve(Path::new(KUBELET_DIRECTORY));
    Ok(files::mount_points()?
        .into_iter()
        .filter(|mount| *mount == directory)
        .collect())
}

pub fn sysctl_path(name: &str) -> String {
    format!("/proc/sys/{}", name.replace('.', "/"))
}

pub fn read_sysctl(name: &str) -> Option<String> {
    Some(fs::read_to_string(sysctl_path(name)).ok()?.trim().to_owned())
}

pub fn has_bridge_netfilter() -> bool {
    Path::new("/proc/sys/net/bridge").exists()
}

pub fn has_bridge(programs: &Programs) -> bool {
    programs.run(&format!("ip link show {BRIDGE}")).is_ok()
}

/// Removes kubelet's `kubepods` from the unified hierarchy, or from each hierarchy of cgroup v1.
pub fn remove_cgroups() -> Result<()> {
    fn remove(group: &Path) -> Result<()> {
        if !group.is_dir() {
            return Ok(());
        }
        files::entries(group).iter().try_for_each(|child| remove(child))?;
        fs::remove_dir(group).with_context(|| format!("could not remove the cgroup {}", group.display()))
    }
    let mut roots = files::mount_points()?
        .into_iter()
        .filter(|mount| mount.starts_with("/sys/fs/cgroup"));
    roots.try_for_each(|root| remove(&root.join("kubepods")))
}

/// A firewall that would keep pods from the API server. The daemon already opens iptables' `FORWARD` for the bridge's group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Firewall {
    Firewalld,
    Ufw,
}

impl Firewall {
    pub fn active(programs: &Programs) -> BTreeSet<Firewall> {
        // Their own status commands are slow to start, so the kernel is queried.
        let chains = [
            (Firewall::Firewalld, "nft list chain inet firewalld filter_INPUT"),
            (Firewall::Ufw, "iptables -w -S ufw-user-input"),
        ];
        chains
            .into_iter()
            .filter(|(_, query)| programs.run(query).is_ok())
            .map(|(firewall, _)| firewall)
            .collect()
    }

    pub fn describe(self) -> String {
        match self {
            Firewall::Firewalld => format!("firewalld\tadds {BRIDGE} to the zone trusted"),
            Firewall::Ufw => format!("ufw\tallows TCP ports {API_PORT} and {KUBELET_PORT} from {BRIDGE}"),
        }
    }

    pub fn set_open(self, programs: &Programs, open: bool) -> Result<()> {
        let zone = format!(
            "--zone=trusted --{}-interface={BRIDGE}",
            if open { "add" } else { "remove" }
        );
        let rule = format!(
            "{}allow in on {BRIDGE} to any port {API_PORT},{KUBELET_PORT} proto tcp",
            if open { "" } else { "delete " }
        );
        let lines = match self {
            Firewall::Firewalld if Firewall::active(programs).contains(&self) => {
                vec![
                    format!("firewall-cmd --permanent {zone}"),
                    format!("firewall-cmd {zone}"),
                ]
            }
            Firewall::Firewalld if programs.has("firewall-offline-cmd") => {
                vec![format!("firewall-offline-cmd {zone}")]
            }
            Firewall::Ufw if programs.has("ufw") => vec![format!("ufw {rule}")],
            _ => Vec::new(),
        };
        match lines.iter().try_for_each(|line| programs.run(line).map(drop)) {
            // ufw refuses all changes while it is enabled but not loaded. A rule for a deleted bridge is harmless.
            Err(error) if !open && !Firewall::active(programs).contains(&self) => {
                eprintln!("WARNING: the stopped firewall may keep its rule for {BRIDGE}: {error}");
                Ok(())
            }
            result => result,
        }
    }
}
