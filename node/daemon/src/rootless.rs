//! The defaults and the start of a daemon that an ordinary user runs.

use crate::config::Config;
use anyhow::Result;
use shoal_node_core_rootless::Paths;
use shoal_node_drivers_plugins::{Directories, Plugins};
use shoal_node_rootless::{Login, Node, Options};
use std::sync::OnceLock;

// Static, because they describe the process, which is root once it has entered the namespaces.
static LOGIN: OnceLock<Login> = OnceLock::new();
static NODE: OnceLock<Node> = OnceLock::new();

/// Call it before the configuration is read.
pub fn detect() -> Result<()> {
    if let Some(login) = Login::current()? {
        let _ = LOGIN.set(login);
    }
    Ok(())
}

pub fn login() -> Option<&'static Login> {
    LOGIN.get()
}

pub fn node() -> Option<&'static Node> {
    NODE.get()
}

pub fn default_paths() -> Paths {
    login().map_or_else(Paths::of_root, |login| Paths::of_user(&login.directories))
}

/// Call it before any thread starts.
pub fn enter(config: &Config) -> Result<()> {
    let Some(login) = login() else {
        if config.rootless && !shoal_node_os::userns::is_inside() {
            tracing::warn!("the option rootless has no effect: root started the daemon");
        }
        return Ok(());
    };
    // The group's number would name a subordinate id.
    anyhow::ensure!(
        ["", "docker"].contains(&config.group.as_str()),
        "a rootless daemon cannot give its socket to the group {}: remove the option \"group\"",
        config.group
    );
    let options = Options {
        data_root: &config.data_root,
        exec_root: &config.exec_root,
        cgroup_parent: config.cgroup_parent.as_deref().unwrap_or_default(),
    };
    let _ = NODE.set(Node::enter(login, &options)?);
    Ok(())
}

pub fn release() {
    if let Some(node) = node() {
        node.release();
    }
}

pub fn configure(engine: &mut shoal_node_engine::Config) {
    let Some(Login { directories, .. }) = login() else {
        return;
    };
    engine.rootless = true;
    // The option has chosen the cgroup that is now the root.
    if !engine.cgroup_parent.is_empty() {
        engine.cgroup_parent = "/".into();
    }
    // Root's directories may have keys and sockets that the user cannot open.
    engine.registry_certificates = ["docker/certs.d", "shoal/certs.d"]
        .map(|dir| directories.config.join(dir))
        .into();
    engine.plugins = Plugins::new(Directories {
        sockets: vec![directories.runtime.join("docker/plugins")],
        descriptions: vec![directories.config.join("docker/plugins")],
    });
    engine.cdi_dirs.push(directories.config.join("cdi"));
}
