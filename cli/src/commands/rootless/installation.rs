//! The files and programs that `install` and `uninstall` work on.

use crate::login::Login;
use anyhow::{Context as _, Result, bail, ensure};
use shoal_cli_platform::program;
use shoal_node_core_rootless::units;
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::Command;

pub const CONTEXT: &str = "shoal-rootless";
/// Distinguishes our context from a user's with the same name.
pub const DESCRIPTION: &str = "The daemon of shoal rootless install";

pub struct Installation {
    pub login: Login,
    pub shoald: PathBuf,
    /// The user's own systemd responds.
    pub has_systemd: bool,
}

impl Installation {
    pub fn find() -> Result<Installation> {
        ensure!(
            !rustix::process::geteuid().is_root(),
            "a rootless daemon belongs to an ordinary user: log in as that user, and run this command without sudo"
        );
        let login =
            Login::current().context("could not find the home directory: set HOME to an absolute path")?;
        let shoald = std::env::current_exe()
            .ok()
            .and_then(|own| program::find_in(own.parent()?, "shoald"));
        let shoald = shoald.or_else(|| program::find("shoald")).context(
            "could not find shoald in PATH or in the directory of shoal: install the package, or unpack the archive for Linux servers",
        )?;
        let mut found = Installation {
            login,
            shoald,
            has_systemd: false,
        };
        found.has_systemd = found.systemctl(&["show-environment"]).is_ok();
        if let Some(unit) = found.read_unit(units::DAEMON)?
            && let Some(setting) = units::other_directory(&unit, &found.login.directories)
        {
            bail!("the daemon was installed with {setting}: run this command with the same value");
        }
        Ok(found)
    }

    pub fn unit_folder(&self) -> PathBuf {
        self.login.directories.config.join("systemd/user")
    }

    /// Fails for a unit that the user wrote.
    pub fn read_unit(&self, name: &str) -> Result<Option<String>> {
        let path = self.unit_folder().join(name);
        match std::fs::read_to_string(&path) {
            Ok(text) if text.starts_with(units::MARKER) => Ok(Some(text)),
            Ok(_) => bail!(
                "{} was not written by `shoal rootless install`: move it away first",
                path.display()
            ),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error).with_context(|| format!("could not read {}", path.display())),
        }
    }

    pub fn is_serving(&self) -> bool {
        UnixStream::connect(&self.login.paths.socket).is_ok()
    }

    pub fn refuse_unmanaged_daemon(&self) -> Result<()> {
        ensure!(
            !self.is_serving() || self.main_pid().is_some(),
            "shoald is running outside its unit: stop it with `kill $(cat {})`, which keeps the containers running, and repeat this command",
            self.login.paths.pidfile.display()
        );
        Ok(())
    }

    pub fn main_pid(&self) -> Option<u32> {
        let pid = self.systemctl(&["show", "--value", "--property=MainPID", units::DAEMON]);
        pid.ok()?.parse().ok().filter(|pid| *pid != 0)
    }

    pub fn systemctl(&self, arguments: &[&str]) -> Result<String> {
        self.run("systemctl", &[&["--user"], arguments].concat())
    }

    /// Returns the trimmed output.
    pub fn run(&self, program: impl AsRef<OsStr>, arguments: &[&str]) -> Result<String> {
        let line = format!("{} {}", program.as_ref().display(), arguments.join(" "));
        let output = Command::new(program)
            .args(arguments)
            .env("XDG_RUNTIME_DIR", &self.login.directories.runtime)
            .output()
            .with_context(|| format!("could not run `{line}`"))?;
        ensure!(
            output.status.success(),
            "`{line}` failed: {}",
            String::from_utf8_lossy(&output.stderr).trim()
        );
        Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}
