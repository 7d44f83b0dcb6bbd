//! The ordinary user who started the daemon.

use anyhow::{Context, Result};
use rustix::fs::{Access, access};
use shoal_node_core_rootless::{Host, User, UserDirectories};
use std::path::Path;

#[derive(Clone, Debug)]
pub struct Login {
    pub(crate) user: User,
    pub directories: UserDirectories,
}

impl Login {
    /// `None` for root, which includes the root of another program's user namespace.
    pub fn current() -> Result<Option<Login>> {
        let uid = nix::unistd::geteuid();
        if uid.is_root() {
            return Ok(None);
        }
        let account = nix::unistd::User::from_uid(uid).ok().flatten();
        let home = account.as_ref().and_then(|account| account.dir.to_str());
        let env = |name: &str| {
            std::env::var(name)
                .ok()
                .or_else(|| home.filter(|_| name == "HOME").map(str::to_owned))
        };
        let directories = UserDirectories::find(uid.as_raw(), env, |dir| ThisHost.is_writable(dir))
            .context("could not find the home directory: set HOME to an absolute path")?;
        let user = User {
            name: account.map_or_else(|| uid.to_string(), |account| account.name),
            uid: uid.as_raw(),
            gid: nix::unistd::getegid().as_raw(),
        };
        Ok(Some(Login { user, directories }))
    }
}

pub(crate) struct ThisHost;

impl Host for ThisHost {
    fn read(&self, path: &Path) -> Option<String> {
        shoal_node_os::file::read_text(path).ok()
    }

    fn is_writable(&self, path: &Path) -> bool {
        access(path, Access::WRITE_OK).is_ok()
    }

    fn has_program(&self, name: &str) -> bool {
        let path = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
        std::env::split_paths(&path).any(|dir| access(dir.join(name), Access::EXEC_OK).is_ok())
    }
}
