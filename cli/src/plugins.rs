//! Finds and runs the docker CLI's plugins, such as Compose and buildx.

use crate::json::JsonExt;
use crate::settings;
use anyhow::{Context, Result};
use serde_json::{Value as Json, json};
use shoal_cli_platform::{home, path, program};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

const PLUGIN_PARENTS: [&str; 5] = [
    "/usr/local/lib/docker",
    "/usr/local/libexec/docker",
    "/usr/lib/docker",
    "/usr/libexec/docker",
    "/opt/homebrew/lib/docker",
];

/// The docker CLI's plugin directories, in its order.
pub fn directories() -> Vec<PathBuf> {
    let own = settings::env("DOCKER_CONFIG")
        .map(PathBuf::from)
        .or_else(|| Some(home()?.join(".docker")));
    let shared: Vec<PathBuf> = match cfg!(windows) {
        // Not ProgramData, where any user can create the folder.
        true => {
            Vec::from_iter(settings::env("ProgramFiles").map(|folder| PathBuf::from(folder).join("Docker")))
        }
        false => PLUGIN_PARENTS.map(PathBuf::from).into(),
    };
    let config = settings::read().unwrap_or_default();
    let extra = config["cliPluginsExtraDirs"].texts().map(PathBuf::from);
    let usual = own
        .into_iter()
        .chain(shared)
        .map(|parent| parent.join("cli-plugins"));
    extra.chain(usual).collect()
}

/// The directory of the release's own Compose.
pub fn bundled_directory() -> Option<PathBuf> {
    let shoal = path::canonical(&std::env::current_exe().ok()?).ok()?;
    Some(shoal.parent()?.parent()?.join("libexec").join("shoal"))
}

pub fn find(name: &str) -> Option<PathBuf> {
    if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        return None;
    }
    let bundled = bundled_directory().filter(|_| name == "compose");
    let mut directories = directories().into_iter().chain(bundled);
    directories.find_map(|directory| program::find_in(&directory, &format!("docker-{name}")))
}

/// Returns the name, path and metadata of each installed plugin, for `info`.
pub fn describe_all() -> Vec<Json> {
    let directories = directories().into_iter().chain(bundled_directory());
    let files = directories
        .filter_map(|directory| directory.read_dir().ok())
        .flatten()
        .flatten();
    let names: BTreeSet<String> = files
        .filter_map(|file| {
            Some(
                file.path()
                    .file_stem()?
                    .to_str()?
                    .strip_prefix("docker-")?
                    .to_owned(),
            )
        })
        .collect();
    let describe = |name: String| {
        let path = find(&name)?;
        let output = Command::new(&path)
            .arg("docker-cli-plugin-metadata")
            .output()
            .ok();
        let metadata = output.and_then(|output| serde_json::from_slice(&output.stdout).ok());
        let mut plugin = metadata.map_or_else(|| json!({"Err": "could not read its metadata"}), Json::Object);
        plugin["Name"] = name.into();
        plugin["Path"] = path.to_string_lossy().into();
        Some(plugin)
    };
    names.into_iter().filter_map(describe).collect()
}

/// Runs a plugin with this process's whole command line, in which it finds the global flags too.
pub fn run(plugin: &Path) -> Result<u8> {
    let mut command = Command::new(plugin);
    command
        .args(std::env::args_os().skip(1))
        .env("DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND", std::env::current_exe()?);
    // In this process's place it receives every signal.
    #[cfg(unix)]
    let status: std::io::Result<u8> = Err(std::os::unix::process::CommandExt::exec(&mut command));
    #[cfg(not(unix))]
    let status = command.status().map(|status| {
        status
            .code()
            .and_then(|code| u8::try_from(code).ok())
            .unwrap_or(1)
    });
    status.with_context(|| format!("could not run the plugin {}", plugin.display()))
}

/// The error for a command of Docker that needs another package.
pub fn missing(name: &str) -> Option<String> {
    let (what, debian, docker) = match name {
        "buildx" => (
            "a plugin (`build` works without it)",
            "docker-buildx",
            "docker-buildx-plugin",
        ),
        "compose" => ("a plugin", "docker-compose", "docker-compose-plugin"),
        "manifest" => (
            "Docker's own CLI, and this is Shoal's",
            "docker-cli",
            "docker-ce-cli",
        ),
        _ => return None,
    };
    Some(format!(
        "`{name}` needs {what}: install the package {debian}, or {docker} from Docker's repository"
    ))
}
