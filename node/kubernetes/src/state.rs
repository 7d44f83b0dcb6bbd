//! The record of a cluster that `up` created, and of the host as it was before.

use super::files::KUBELET_KUBECONFIG;
use super::programs::Programs;
use super::{files, host, kubeconfig, kubelet};
use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use shoal_node_core_kubernetes::kubeadm::{Options, Version};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Locked while `kubeadm init` runs, which may outlive a killed `up`.
pub const KUBEADM_PID_FILE: &str = "kubeadm.pid";
const LOCK: &str = "/run/shoal-kubernetes.lock";

/// Holds no keys: every user may read it, for `status`.
#[derive(Serialize, Deserialize)]
pub struct State {
    pub phase: Phase,
    pub version: Version,
    pub options: Options,
    pub addons: Vec<String>,
    pub programs: Programs,
    /// Identifies the daemon that runs the pods.
    pub data_root: PathBuf,
    pub cri_socket: PathBuf,
    pub cni_file: PathBuf,
    pub service: kubelet::Service,
    pub before: host::Snapshot,
    pub firewalls: BTreeSet<host::Firewall>,
    pub kubeconfigs: Vec<kubeconfig::Target>,
    /// The images that the daemon did not have before.
    pub pulled: BTreeSet<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub enum Phase {
    /// There are no pods: kubelet has not started yet, or `down` has removed them.
    Empty,
    /// `kubeadm init` or `down` has begun. The cluster holds nothing worth keeping.
    Partial,
    Created,
}

impl State {
    pub fn load() -> Result<Option<State>> {
        let file = files::state_path("state.json");
        let state = files::read(&file)?.map(|text| serde_json::from_str(&text));
        state
            .transpose()
            .with_context(|| format!("could not parse {}", file.display()))
    }

    pub fn save(&self) -> Result<()> {
        files::write(
            files::state_path("state.json"),
            &serde_json::to_string_pretty(self)?,
            0o644,
        )
    }

    pub fn enter(&mut self, phase: Phase) -> Result<()> {
        self.phase = phase;
        self.save()
    }

    pub fn cri_endpoint(&self) -> String {
        format!("unix://{}", self.cri_socket.display())
    }

    /// Refuses another daemon, and a cluster that has replaced ours since.
    pub fn check_ownership(&self, data_root: &Path) -> Result<()> {
        ensure!(
            self.data_root == data_root,
            "the cluster runs on the daemon with the data root {}: select it with -H",
            self.data_root.display()
        );
        self.check_not_replaced()
    }

    pub fn check_not_replaced(&self) -> Result<()> {
        let config = files::read(KUBELET_KUBECONFIG)?.unwrap_or_default();
        ensure!(
            config.is_empty() || config.contains(&self.options.network.server()),
            "{KUBELET_KUBECONFIG} belongs to a cluster that Shoal did not create; nothing was changed"
        );
        Ok(())
    }
}

/// Admits one `up` or `down` at a time.
pub struct Lock {
    _file: std::fs::File,
}

impl Lock {
    pub fn take(verb: &str) -> Result<Lock> {
        ensure!(
            rustix::process::geteuid().is_root(),
            "this command changes the host and needs root: sudo shoal kubernetes {verb}"
        );
        let _file = files::try_lock(Path::new(LOCK))?
            .context("another `shoal kubernetes up` or `down` is running")?;
        Ok(Lock { _file })
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(LOCK);
    }
}
