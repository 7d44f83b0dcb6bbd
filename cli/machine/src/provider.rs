//! The interface of Lima and WSL.

use anyhow::{Context, Result};
use shoal_cli_platform::{HOME_VARIABLE, file, home};
use shoal_node_core_machine::{Resources, State};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

pub trait Provider {
    fn name(&self) -> &'static str;

    /// Starts nothing. Fails for a foreign machine with our name, if that can be seen.
    fn state(&self) -> Result<State>;

    /// Whether a new machine is made from the release's `.wsl` file, which contains the package.
    fn needs_image(&self) -> bool;

    /// Creates the machine if necessary, and leaves it running.
    fn boot(&self, resources: Resources, image: Option<&Path>) -> Result<()>;

    /// The engine's address, as in `DOCKER_HOST`.
    fn endpoint(&self) -> Result<String>;

    /// Runs the arguments that the caller adds as root. No shell interprets them.
    fn as_root(&self) -> Command;

    /// Runs `words`, or a login shell, in the current directory.
    fn shell(&self, words: &[String]) -> Command;

    fn power_off(&self, force: bool) -> Result<()>;

    fn delete(&self, keep_data: bool) -> Result<()>;
}

/// The path of a lock, log or cache on this computer. None of them is needed to find the machine or its data.
pub fn local_path(name: &str) -> Result<PathBuf> {
    let home = home().with_context(|| format!("{HOME_VARIABLE} is not set"))?;
    let folder = home.join(".shoal").join("machine");
    file::create_private_directory(&folder)
        .with_context(|| format!("could not create {}", folder.display()))?;
    Ok(folder.join(name))
}

pub fn open_lock(name: &str) -> Result<File> {
    let path = local_path(name)?;
    let opened = File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path);
    opened.with_context(|| format!("could not open {}", path.display()))
}
