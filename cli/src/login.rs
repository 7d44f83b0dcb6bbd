//! The ordinary user who runs this command, and the settings of that user's daemon.

use crate::json::JsonExt;
use crate::settings;
use rustix::fs::{Access, access};
use serde_json::Value as Json;
use shoal_node_core_rootless::{Host, Paths, Problem, User, UserDirectories, check};
use std::path::Path;

pub struct Login {
    pub user: User,
    pub directories: UserDirectories,
    /// With the changes of the user's `daemon.json`.
    pub paths: Paths,
    cgroup_parent: String,
}

impl Login {
    /// `None` for root, and without a home directory.
    pub fn current() -> Option<Login> {
        let uid = Some(nix::unistd::geteuid()).filter(|uid| !uid.is_root())?;
        let account = nix::unistd::User::from_uid(uid).ok().flatten();
        let user = User {
            name: account.map_or_else(|| uid.to_string(), |account| account.name),
            uid: uid.as_raw(),
            gid: nix::unistd::getegid().as_raw(),
        };
        let directories = UserDirectories::find(user.uid, settings::env, |dir| ThisHost.is_writable(dir))?;
        let mut paths = Paths::of_user(&directories);
        // `shoald --validate` and the doctor report an invalid file.
        let config: Json =
            serde_json::from_str(&ThisHost.read(&paths.config_file).unwrap_or_default()).unwrap_or_default();
        let socket = config["hosts"]
            .texts()
            .find_map(|host| host.strip_prefix("unix://"));
        for (path, value) in [
            (&mut paths.data_root, config["data-root"].text()),
            (&mut paths.pidfile, config["pidfile"].text()),
            (&mut paths.socket, socket.unwrap_or_default()),
        ] {
            if !value.is_empty() {
                // The working directory of a user unit is the home.
                *path = shoal_cli_platform::home()?.join(value);
            }
        }
        let cgroup_parent = config["cgroup-parent"].text().to_owned();
        Some(Login {
            user,
            directories,
            paths,
            cgroup_parent,
        })
    }

    pub fn unmet_conditions(&self) -> Vec<Problem> {
        check(
            &self.user,
            &self.directories.runtime,
            &self.cgroup_parent,
            &ThisHost,
        )
    }
}

struct ThisHost;

impl Host for ThisHost {
    fn read(&self, path: &Path) -> Option<String> {
        std::fs::read_to_string(path).ok()
    }

    fn is_writable(&self, path: &Path) -> bool {
        access(path, Access::WRITE_OK).is_ok()
    }

    fn has_program(&self, name: &str) -> bool {
        shoal_cli_platform::program::find(name).is_some()
    }
}
