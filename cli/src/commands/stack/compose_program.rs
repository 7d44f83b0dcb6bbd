//! Finds Docker Compose without the docker CLI, which may be missing or be Shoal's stand-in.

use crate::{plugins, settings};
use anyhow::{Result, bail};
use shoal_cli_platform::program;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// Prefers the user's own Compose to that of the release.
pub fn find() -> Result<&'static PathBuf> {
    static FOUND: OnceLock<PathBuf> = OnceLock::new();
    if let Some(found) = FOUND.get() {
        return Ok(found);
    }
    let found = choose(user_directories(), plugins::bundled_directory())?;
    Ok(FOUND.get_or_init(|| found))
}

/// The docker CLI's plugin directories, then `PATH`.
fn user_directories() -> Vec<PathBuf> {
    let path = settings::env("PATH").unwrap_or_default();
    // A relative directory would run a file of the project.
    let path = std::env::split_paths(&path).filter(|dir| dir.is_absolute());
    plugins::directories().into_iter().chain(path).collect()
}

fn program_in(dir: PathBuf) -> Option<PathBuf> {
    program::find_in(&dir, "docker-compose")
}

/// In the user's directories, the name may also belong to Compose 1, or to a script that calls `docker compose`.
fn choose(user: Vec<PathBuf>, bundled: Option<PathBuf>) -> Result<PathBuf> {
    let mut unusable = String::new();
    for path in user.into_iter().filter_map(program_in) {
        let mut version = Command::new(&path);
        version
            .args(["version", "--short"])
            .env_remove("DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND");
        let reason = match version.output() {
            Ok(output) if output.stdout.starts_with(b"1.") => "is Compose 1",
            Ok(output) if output.status.success() => return Ok(path),
            _ => "does not run",
        };
        unusable = format!(" ({} {reason})", path.display());
    }
    if let Some(path) = bundled.and_then(program_in) {
        return Ok(path);
    }
    let remedy = match std::env::consts::OS {
        "macos" => "run `brew install docker-compose`",
        "windows" => "run `winget install Docker.DockerCompose`",
        _ => "run the install.sh of a release that has it, or put `docker-compose` into PATH",
    };
    bail!(
        "could not find Docker Compose 2 or later, which reads the project{unusable}. This build of Shoal came without it: {remedy}.\n\
         Or run `docker compose config` elsewhere, and pass its output with `-c -`."
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn the_users_compose_comes_first_unless_it_is_unusable() {
        let dirs = ["echo 1.29.2", "exit 2", "echo 2.26.0", "echo 2.40.0"].map(|script| {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("docker-compose");
            std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
            std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
            dir
        });
        let paths = dirs.each_ref().map(|dir| dir.path().to_owned());
        for (count, chosen) in [(0, 3), (2, 3), (3, 2)] {
            let found = choose(paths[..count].into(), Some(paths[3].clone())).unwrap();
            assert!(found.starts_with(&paths[chosen]), "{count}: {found:?}");
        }
        let error = choose(paths[..1].into(), None).unwrap_err().to_string();
        assert!(
            error.contains("is Compose 1). This build of Shoal came without it"),
            "{error}"
        );
    }
}
