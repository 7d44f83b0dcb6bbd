//! Finds Docker Compose without the docker CLI, which may be missing or be Shoal's stand-in.

use crate::{plugins, settings};
use anyhow::{Result, bail};
use shoal_cli_platform::program;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

/// The newer of the user's Compose and that of the release, because an older one refuses keys that Shoal supports.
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
fn version(path: &Path) -> Result<Vec<u32>, &'static str> {
    let mut command = Command::new(path);
    command
        .args(["version", "--short"])
        .env_remove("DOCKER_CLI_PLUGIN_ORIGINAL_CLI_COMMAND");
    let output = command.output().ok().filter(|output| output.status.success());
    let text = String::from_utf8_lossy(&output.ok_or("does not run")?.stdout).into_owned();
    let numbers = text.trim().trim_start_matches('v').split('.').take(2);
    // A current build without a number says "dev".
    match Vec::from_iter(numbers.map(|number| number.parse().unwrap_or(u32::MAX))) {
        version if version[0] == 1 => Err("is Compose 1"),
        version => Ok(version),
    }
}

fn choose(user: Vec<PathBuf>, bundled: Option<PathBuf>) -> Result<PathBuf> {
    let (bundled, mut unusable) = (bundled.and_then(program_in), String::new());
    for path in user.into_iter().filter_map(program_in) {
        match version(&path) {
            Ok(own) => {
                let is_newer = |bundled: &PathBuf| version(bundled).is_ok_and(|bundled| bundled > own);
                return Ok(bundled.filter(is_newer).unwrap_or(path));
            }
            Err(reason) => unusable = format!(" ({} {reason})", path.display()),
        }
    }
    if let Some(path) = bundled {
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
    fn the_newer_of_the_users_and_the_bundled_compose_is_chosen() {
        let dirs = ["echo 1.29.2", "exit 2", "echo 2.26.0", "echo 2.40.0", "echo dev"].map(|script| {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("docker-compose");
            std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
            std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
            dir
        });
        let paths = dirs.each_ref().map(|dir| dir.path().to_owned());
        for (user, bundled, chosen) in [
            (0..0, 3, 3),
            (0..2, 3, 3),
            (0..3, 3, 3),
            (3..4, 2, 3),
            (3..4, 4, 4),
        ] {
            let found = choose(paths[user.clone()].into(), Some(paths[bundled].clone())).unwrap();
            assert!(found.starts_with(&paths[chosen]), "{user:?}: {found:?}");
        }
        let error = choose(paths[..1].into(), None).unwrap_err().to_string();
        assert!(
            error.contains("is Compose 1). This build of Shoal came without it"),
            "{error}"
        );
    }
}
