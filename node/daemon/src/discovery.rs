//! The socket that gives the `discovery` role, for reverse proxies and monitoring agents.

use crate::config::Config;
use crate::listen::{Socket, Sockets};
use crate::rootless::default_paths;
use anyhow::{Context, Result};
use shoal_api_http::Listener;
use shoal_api_types::access::{Grant, Role};
use std::path::{Path, PathBuf};

/// Called before containers are restored, since those may mount the socket's directory.
pub fn bind(config: &Config, sockets: &Sockets) -> Result<Option<Listener>> {
    let Some(path) = path(config, sockets) else {
        return Ok(None);
    };
    match Listener::unix(&path, sockets.group.as_deref()) {
        Ok(listener) => Ok(Some(listener.with_grant(Grant::of(Role::Discovery)))),
        Err(error) if config.discovery_socket.is_none() => {
            tracing::warn!(%error, "could not create the discovery socket");
            Ok(None)
        }
        Err(error) => Err(error).context("could not create the discovery-socket"),
    }
}

/// Only the host's main daemon takes the default path, so that further daemons do not compete for it.
fn path(config: &Config, sockets: &Sockets) -> Option<PathBuf> {
    let defaults = default_paths();
    let is_main = |socket: &Socket| match socket {
        Socket::Unix(path) => *path == defaults.socket || path == Path::new("/run/docker.sock"),
        Socket::Systemd(_) => true,
        Socket::Tcp(..) => false,
    };
    match config.discovery_socket.as_deref() {
        None => sockets
            .list
            .iter()
            .any(is_main)
            .then_some(defaults.discovery_socket),
        Some("" | "none") => None,
        Some(path) => Some(path.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEFAULT_PATH: &str = "/run/shoal-discovery/docker.sock";

    #[test]
    fn only_the_main_daemon_has_the_socket_by_default() {
        for (host, option, expected) in [
            ("unix://", None, Some(DEFAULT_PATH)),
            ("fd://", None, Some(DEFAULT_PATH)),
            ("unix:///tmp/second.sock", None, None),
            ("unix:///tmp/second.sock", Some("/tmp/d/s"), Some("/tmp/d/s")),
            ("unix://", Some("none"), None),
        ] {
            let config = Config {
                hosts: vec![host.into()],
                discovery_socket: option.map(Into::into),
                ..Config::default()
            };
            let sockets = crate::listen::sockets(&config).unwrap();
            assert_eq!(
                path(&config, &sockets),
                expected.map(PathBuf::from),
                "{host} {option:?}"
            );
        }
    }
}
