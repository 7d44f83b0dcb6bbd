//! The daemon's part in a shutdown or reboot of the host, which unlike a restart of the daemon stops the containers.
//!
//! A running daemon does it when systemd stops it. `shoald --stop-containers`, which `shoal-shutdown.service` runs afterwards,
//! covers a daemon that was not running.

use crate::args::Args;
use crate::config::{self, Config};
use crate::{logging, systemd_notify};
use anyhow::{Context, Result, anyhow};
use shoal_node_engine::{Engine, stop_without_daemon};
use shoal_node_ingress_keeper::Keeper;
use shoal_node_membership::Swarm;
use shoal_node_os::file;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::Output;
use std::time::Duration;
use tokio::signal::unix::SignalKind;

/// A file in the exec root with the path of the data root that its containers belong to.
const DATA_ROOT_FILE: &str = "data-root";
const SYSTEMCTL_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// Time for everything but stopping the containers.
const STOP_MARGIN: Duration = Duration::from_secs(30);

/// Whether systemd is shutting the host down. It sends the same SIGTERM then as for `systemctl restart`.
pub async fn is_in_progress() -> bool {
    if !Path::new("/run/systemd/system").exists() {
        return false;
    }
    let mut systemctl = tokio::process::Command::new("systemctl");
    if let Some(login) = crate::rootless::login() {
        // The user's systemd also stops at the last logout, and takes the containers along.
        systemctl
            .arg("--user")
            .env("XDG_RUNTIME_DIR", &login.directories.runtime);
    }
    systemctl
        .arg("is-system-running")
        .env_remove("NOTIFY_SOCKET")
        .kill_on_drop(true);
    let output = tokio::time::timeout(SYSTEMCTL_TIMEOUT, output_despite_sigterm(systemctl)).await;
    match output.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        Ok(output) => output.stdout.trim_ascii() == b"stopping",
        Err(error) => {
            tracing::warn!(%error, "could not run systemctl is-system-running");
            false
        }
    }
}

/// systemd stops a scope by signalling its processes until it finds no new one, which can include this command.
async fn output_despite_sigterm(mut command: tokio::process::Command) -> std::io::Result<Output> {
    loop {
        let output = command.output().await?;
        if output.status.signal() != Some(SignalKind::terminate().as_raw_value()) {
            return Ok(output);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Hands this node's tasks and leadership to other nodes, and stops every container.
pub async fn stop_node(swarm: &Swarm, engine: &Engine, ingress: &Keeper) {
    tracing::info!("the host is shutting down: stopping all containers");
    systemd_notify::extend_timeout(
        engine
            .containers
            .host_shutdown_timeout()
            .saturating_add(STOP_MARGIN),
    );
    swarm.announce_host_shutdown().await;
    tokio::join!(
        swarm.shutdown(),
        ingress.stop(),
        engine.containers.stop_for_host_shutdown()
    );
    tracing::info!("stopped all containers");
}

/// Lets [`stop_containers`] find the data root, whatever becomes of the configuration file.
pub fn save_data_root(config: &Config) {
    let path = config.exec_root.join(DATA_ROOT_FILE);
    let saved = std::path::absolute(&config.data_root)
        .and_then(|root| file::replace_unsynced(&path, root.as_os_str().as_bytes(), 0o600));
    if let Err(error) = saved {
        tracing::warn!(path = %path.display(), %error, "could not save the path of the data root");
    }
}

/// `shoald --stop-containers`.
pub fn stop_containers(args: &Args) -> Result<()> {
    // A mistake in the configuration file is a likely reason for the daemon not to be running.
    let config = config::load(args)
        .map(|loaded| loaded.config)
        .unwrap_or_else(|error| {
            eprintln!("ignoring the configuration file: {error}");
            let mut config = Config::default();
            if let Some(exec_root) = args.options.get("exec-root").and_then(|value| value.as_str()) {
                config.exec_root = exec_root.into();
            }
            config
        });
    logging::start(&config);
    match crate::rootless::login() {
        Some(_) => shoal_node_rootless::Node::stop(&config.exec_root, || stop_by_shims(&config)),
        None => stop_by_shims(&config),
    }
}

fn stop_by_shims(config: &Config) -> Result<()> {
    let path = config.exec_root.join(DATA_ROOT_FILE);
    let data_root = match std::fs::read(&path) {
        Ok(bytes) => PathBuf::from(OsString::from_vec(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            tracing::info!(exec_root = %config.exec_root.display(), "no containers to stop: the daemon has not run since the host booted");
            return Ok(());
        }
        Err(error) => return Err(error).with_context(|| format!("reading {}", path.display())),
    };
    // Each container takes a connection to its shim.
    if let Err(error) = shoal_node_drivers_shim::raise_descriptors() {
        tracing::warn!(%error, "could not raise the limit of open files");
    }
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let stopped = runtime.block_on(stop_without_daemon(&data_root, &config.exec_root));
    stopped.map_err(|error| anyhow!("{error}"))?;
    runtime.block_on(shoal_node_ingress_keeper::stop_without_daemon(&config.exec_root));
    runtime.block_on(shoal_node_plugins::stop_without_daemon(&config.exec_root));
    Ok(())
}
