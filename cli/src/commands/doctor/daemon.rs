//! The local daemon's state and data root, from itself or else from its configuration.

use crate::json::JsonExt;
use crate::login::Login;
use serde_json::Value as Json;
use shoal_api_client::{Client, Error};
use shoal_node_core_doctor::{Daemon, Observed, Running};
use std::io::ErrorKind;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);

pub async fn query(client: &Client) -> (Daemon, Option<String>) {
    let mut client = client.clone();
    let read = async {
        client.negotiate().await?;
        tokio::try_join!(client.get::<Json>("/version"), client.get::<Json>("/info"))
    };
    let state = match tokio::time::timeout(TIMEOUT, read).await {
        Ok(Ok((version, info))) if version["Platform"]["Name"].text().contains("Shoal") => {
            return (
                Daemon::Running(running(&info)),
                info["DockerRootDir"].as_str().map(Into::into),
            );
        }
        Ok(Ok(_)) => Daemon::Foreign,
        Ok(Err(Error::Connect { source, .. })) if source.kind() == ErrorKind::PermissionDenied => {
            Daemon::Denied
        }
        Ok(Err(Error::Connect { source, .. }))
            if matches!(source.kind(), ErrorKind::TimedOut | ErrorKind::ConnectionAborted) =>
        {
            Daemon::Failed(source.to_string())
        }
        Ok(Err(Error::Connect { .. })) => Daemon::Stopped,
        Ok(Err(error)) => Daemon::Failed(error.to_string()),
        Err(_) => Daemon::Failed(format!("no response within {TIMEOUT:?}")),
    };
    (state, None)
}

fn running(info: &Json) -> Running {
    let swarm = &info["Swarm"];
    let managers = || swarm["RemoteManagers"].items();
    let is_own = |manager: &Json| manager["NodeID"] == swarm["NodeID"];
    // A worker does not report its port, which is most likely that of its managers.
    let manager = managers().max_by_key(|manager| is_own(manager));
    Running {
        warnings: info["Warnings"].texts().map(Into::into).collect(),
        in_cluster: swarm["LocalNodeState"] == "active",
        has_peers: swarm["Nodes"].as_u64() > Some(1) || !managers().all(is_own),
        control_port: manager.and_then(|manager| manager["Addr"].text().rsplit(':').next()?.parse().ok()),
        data_path_port: swarm["Cluster"]["DataPathPort"]
            .as_u64()
            .and_then(|port| port.try_into().ok())
            .filter(|port| *port != 0),
    }
}

/// Reads the file that the systemd unit selects. Returns its data root too.
pub fn configuration(rootless: Option<&Login>) -> (Observed<()>, Option<String>) {
    let paths = match rootless {
        Some(login) => vec![login.paths.config_file.to_string_lossy()],
        None => vec!["/etc/shoal/daemon.json".into(), "/etc/docker/daemon.json".into()],
    };
    for path in paths {
        let parsed = match std::fs::read_to_string(&*path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return (Observed::NeedsRoot, None),
            Ok(text) if text.trim().is_empty() => Ok(Json::Null),
            text => text.and_then(|text| Ok(serde_json::from_str::<Json>(&text)?)),
        };
        return match parsed {
            Ok(config) => (
                Observed::Known(()),
                config["data-root"]
                    .as_str()
                    .filter(|root| !root.is_empty())
                    .map(Into::into),
            ),
            Err(error) => (Observed::Failed(format!("could not read {path}: {error}")), None),
        };
    }
    (Observed::Absent, None)
}
