//! The daemon's default paths, for root and for a user.

use std::path::{Path, PathBuf};

/// The XDG base directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserDirectories {
    pub config: PathBuf,
    pub data: PathBuf,
    pub runtime: PathBuf,
}

impl UserDirectories {
    /// `None` without `HOME`. Relative values are ignored, as the specification demands.
    pub fn find(
        uid: u32,
        env: impl Fn(&str) -> Option<String>,
        is_accessible: impl Fn(&Path) -> bool,
    ) -> Option<Self> {
        let path = |name| {
            env(name)
                .filter(|value| value.starts_with('/'))
                .map(PathBuf::from)
        };
        let home = path("HOME")?;
        // `su` keeps another user's variable, and cron sets none.
        let mut runtime = path("XDG_RUNTIME_DIR")
            .into_iter()
            .chain([format!("/run/user/{uid}").into()]);
        Some(UserDirectories {
            config: path("XDG_CONFIG_HOME").unwrap_or_else(|| home.join(".config")),
            data: path("XDG_DATA_HOME").unwrap_or_else(|| home.join(".local/share")),
            runtime: runtime
                .find(|dir| is_accessible(dir))
                .unwrap_or_else(|| home.join(".local/state")),
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Paths {
    pub config_file: PathBuf,
    pub data_root: PathBuf,
    pub exec_root: PathBuf,
    pub pidfile: PathBuf,
    pub socket: PathBuf,
    /// In a directory of its own: a container that mounts the directory also sees the socket of a restarted daemon.
    pub discovery_socket: PathBuf,
}

impl Paths {
    pub fn of_root() -> Paths {
        Paths {
            config_file: "/etc/shoal/daemon.json".into(),
            data_root: "/var/lib/shoal".into(),
            exec_root: "/run/shoal".into(),
            pidfile: "/run/shoald.pid".into(),
            socket: "/var/run/docker.sock".into(),
            discovery_socket: "/run/shoal-discovery/docker.sock".into(),
        }
    }

    pub fn of_user(directories: &UserDirectories) -> Paths {
        let UserDirectories {
            config,
            data,
            runtime,
        } = directories;
        Paths {
            config_file: config.join("shoal/daemon.json"),
            data_root: data.join("shoal"),
            exec_root: runtime.join("shoal"),
            pidfile: runtime.join("shoald.pid"),
            // Rootless Docker has `docker.sock` in the runtime directory itself, and may run at the same time.
            socket: runtime.join("shoal/docker.sock"),
            discovery_socket: runtime.join("shoal-discovery/docker.sock"),
        }
    }
}
