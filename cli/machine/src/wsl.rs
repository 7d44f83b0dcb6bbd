//! The calls of `wsl.exe`.

use crate::program::output;
use crate::provider::Provider;
use crate::server;
use anyhow::{Context, Result, bail, ensure};
use shoal_cli_platform::program;
use shoal_node_core_machine::wsl::{AS_ROOT, decode, is_listed};
use shoal_node_core_machine::{NAME, Resources, State, guest};
use std::path::{Path, PathBuf};
use std::process::Command;

const UNAVAILABLE: &str =
    "could not use WSL 2 (install it with `wsl --install --no-distribution`, or run `wsl --update`)";

pub struct Wsl(PathBuf);

impl Wsl {
    pub fn find() -> Result<Wsl> {
        program::find("wsl").map(Wsl).context(UNAVAILABLE)
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.0);
        command.args(args).env("WSL_UTF8", "1");
        command
    }

    fn is_listed(&self, filter: &str) -> Result<bool> {
        let names = output(&mut self.command(&["--list", filter, "--quiet"])).context(UNAVAILABLE)?;
        Ok(is_listed(&names))
    }

    /// Starts the distribution, since WSL keeps nothing outside it by which to recognize ours.
    fn identify(&self) -> Result<State> {
        let found = self
            .as_root()
            .args(["test", "-x", guest::PATH])
            .output()
            .context(UNAVAILABLE)?;
        // WSL's own failures have the code -1.
        ensure!(
            found.status.code() != Some(1),
            "the WSL distribution {NAME} is not Shoal's and is left alone: move it to another name with `wsl --export` and `wsl --import`"
        );
        Ok(match found.status.success() {
            true => State::Running,
            false => State::Broken(
                format!("{}{}", decode(&found.stdout), decode(&found.stderr))
                    .trim()
                    .into(),
            ),
        })
    }

    fn ensure_ours(&self) -> Result<()> {
        match self.identify()? {
            State::Broken(reason) => bail!(
                "could not start the WSL distribution {NAME}; run `wsl --shutdown` and try again:\n{reason}"
            ),
            _ => Ok(()),
        }
    }
}

impl Provider for Wsl {
    fn name(&self) -> &'static str {
        "WSL"
    }

    fn state(&self) -> Result<State> {
        if !self.is_listed("--all")? {
            Ok(State::Absent)
        } else if self.is_listed("--running")? {
            self.identify()
        } else {
            Ok(State::Stopped)
        }
    }

    fn needs_image(&self) -> bool {
        true
    }

    fn boot(&self, _: Resources, image: Option<&Path>) -> Result<()> {
        if let Some(image) = image {
            // WSL refuses a name that exists, so this never replaces a distribution.
            let mut install = self.command(&["--install", "--from-file"]);
            output(
                install
                    .arg(image)
                    .args(["--name", NAME, "--version", "2", "--no-launch"]),
            )
            .context("could not create the machine (an old WSL needs `wsl --update`)")?;
        }
        self.ensure_ours()?;
        server::start()
    }

    fn endpoint(&self) -> Result<String> {
        Ok(format!("npipe://{}", server::pipe()))
    }

    fn as_root(&self) -> Command {
        self.command(&AS_ROOT)
    }

    fn shell(&self, words: &[String]) -> Command {
        let mut command = self.command(&["--distribution", NAME]);
        command.args(words.first().map(|_| "--exec")).args(words);
        command
    }

    fn power_off(&self, force: bool) -> Result<()> {
        // A connection to the pipe would start the distribution again. The guest's `stop` ends the server, as does a termination.
        if !force {
            server::wait_for_exit()?;
        }
        output(&mut self.command(&["--terminate", NAME]))?;
        server::wait_for_exit()
    }

    fn delete(&self, _: bool) -> Result<()> {
        self.ensure_ours()?;
        output(&mut self.command(&["--unregister", NAME])).map(drop)
    }
}
