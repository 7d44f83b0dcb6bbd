//! Applies `--cri-socket` and the CNI options to `node/host/cri`.

use crate::config::Config;
use anyhow::{Context, Result};
use shoal_node_cri::{Endpoint, Settings};
use std::path::PathBuf;

/// Upstream's directory, Debian's and Fedora's.
const CNI_BIN_DIRS: [&str; 3] = ["/opt/cni/bin", "/usr/lib/cni", "/usr/libexec/cni"];

/// Written by `shoal kubernetes up`, whose bridge is forwarded like the daemon's own.
const LOCAL_NETWORK: &str = "00-shoal.conflist";

/// Whether the host must route between interfaces that a CNI network creates.
pub fn needs_routing(config: &Config) -> bool {
    !config.cri_socket.is_empty() && !config.cni_conf_dir.join(LOCAL_NETWORK).exists()
}

/// At the start and at each reload.
pub async fn configure(endpoint: &mut Endpoint, config: &Config) -> Result<()> {
    let socket = config.cri_socket.trim_start_matches("unix://");
    anyhow::ensure!(
        !socket.contains("://"),
        "invalid cri-socket {socket}: expected the path of a Unix socket"
    );
    anyhow::ensure!(
        socket.is_empty() || crate::rootless::login().is_none(),
        "a rootless daemon cannot serve cri-socket {socket}, because kubelet and CNI plugins need root: remove the option"
    );
    let settings = (!socket.is_empty()).then(|| Settings {
        socket: socket.into(),
        cni_conf_dir: config.cni_conf_dir.clone(),
        cni_bin_dirs: match config.cni_bin_dirs.as_slice() {
            [] => CNI_BIN_DIRS.map(PathBuf::from).into(),
            given => given.into(),
        },
    });
    let configured = Box::pin(endpoint.configure(settings)).await;
    configured.with_context(|| format!("could not serve cri-socket {socket}"))
}
