//! `kubernetes status`. It needs neither root nor the daemon.

use super::files::ADMIN_KUBECONFIG;
use super::programs;
use super::state::{Phase, State};
use anyhow::{Context, Result};
use serde::Serialize;
use serde_json::Value as Json;
use shoal_node_core_kubernetes::NAME;
use shoal_node_core_kubernetes::network::{BRIDGE, KUBELET_PORT};
use shoal_node_core_kubernetes::status::{self, Component};
use std::io::ErrorKind;
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::time::Duration;

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Status {
    /// `absent`, `incomplete`, `degraded` or `running`.
    pub state: &'static str,
    pub version: Option<String>,
    pub server: Option<String>,
    pub components: Vec<Component>,
    #[serde(skip)]
    pub summary: String,
}

pub fn get_status() -> Result<Status> {
    let state = State::load()?;
    let created = state.as_ref().filter(|state| state.phase == Phase::Created);
    if let Some(state) = created
        && !rustix::process::geteuid().is_root()
    {
        let context = state.programs.run(&format!("kubectl config get-contexts {NAME}"));
        context.context(
            "could not use the cluster's context (`sudo shoal kubernetes up` adds it to your kubeconfig)",
        )?;
    }
    let components = created.map(components).unwrap_or_default();
    let server = created.map(|state| state.options.network.server());
    let (word, sentence) = match created {
        None if state.is_none() => ("absent", "Kubernetes is not running. `sudo shoal kubernetes up` creates a cluster.".into()),
        None => ("incomplete", "The cluster is incomplete: `up` or `down` is running or was interrupted. Either can be run again.".into()),
        Some(state) if components.iter().any(Component::is_blocking) => (
            "degraded",
            format!("Kubernetes is not ready. `sudo shoal kubernetes up` starts what is stopped.\nkubelet's log: {}", state.service.log_command()),
        ),
        Some(state) => ("running", format!("Kubernetes {} is running at {}, as kubectl's context {NAME:?}.", state.version, state.options.network.server())),
    };
    Ok(Status {
        state: word,
        version: created.map(|state| state.version.to_string()),
        server,
        components,
        summary: sentence,
    })
}

/// The daemon and kubelet are checked directly: the API server keeps their last report for a while after they stop.
pub fn components(state: &State) -> Vec<Component> {
    let closed = UnixStream::connect(&state.cri_socket)
        .is_err_and(|error| error.kind() != ErrorKind::PermissionDenied);
    let mut all = vec![Component::new(
        "shoald",
        closed.then_some("the CRI socket is closed"),
    )];
    let address = state.options.network.node_address();
    // Without the bridge, requests to this address would leave the host.
    if TcpListener::bind((address, 0)).is_err() {
        all.push(Component::new(
            "network",
            Some(&format!("the bridge {BRIDGE} is missing")),
        ));
        return all;
    }
    let stopped =
        TcpStream::connect_timeout(&(address, KUBELET_PORT).into(), Duration::from_secs(2)).is_err();
    all.push(Component::new("kubelet", stopped.then_some("it is not running")));
    let boot_id = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    let node = get(state, "/api/v1/nodes");
    match node.and_then(|nodes| Ok((nodes, get(state, "/api/v1/namespaces/kube-system/pods")?))) {
        Ok((nodes, pods)) => all.extend(status::components(
            &nodes["items"][0],
            &pods,
            &state.addons,
            boot_id.trim(),
        )),
        Err(error) => all.push(Component::new(
            "kube-apiserver",
            Some(error.to_string().lines().last().unwrap_or_default()),
        )),
    }
    all
}

/// Reads from the API server: as root with kubeadm's credentials, otherwise with the user's context.
pub fn get(state: &State, path: &str) -> Result<Json> {
    let credentials = if rustix::process::geteuid().is_root() {
        ["--kubeconfig", ADMIN_KUBECONFIG]
    } else {
        ["--context", NAME]
    };
    let mut kubectl = state.programs.command("kubectl --request-timeout=10s get --raw");
    Ok(serde_json::from_str(&programs::output(
        kubectl.arg(path).args(credentials),
        "",
    )?)?)
}
