//! Finds Docker Compose without the docker CLI, which may be missing or be Shoal's stand-in.

use crate::json::JsonExt;
use crate::settings;
use anyhow::{Result, bail};
use shoal_cli_platform::{home, program};
use std::path::PathBuf;
use std::process::Command;

const PLUGIN_PARENTS: [&str; 5] = [
    "/usr/local/lib/docker",
    "/usr/local/libexec/docker",
    "/usr/lib/docker",
    "/usr/libexec/docker",
    "/opt/homebrew/lib/docker",
];

/// Looks in the docker CLI's plugin directories, then in `PATH`.
pub fn find() -> Result<PathBuf> {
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
    match extra.chain(usual).find_map(program_in) {
        Some(plugin) => Ok(plugin),
        None => find_in_path(&settings::env("PATH").unwrap_or_default()),
    }
}

fn program_in(dir: PathBuf) -> Option<PathBuf> {
    program::find_in(&dir, "docker-compose")
}

/// Here the name may also belong to Compose 1, or to a script that calls `docker compose`.
fn find_in_path(dirs: &str) -> Result<PathBuf> {
    let mut unusable = String::new();
    for path in std::env::split_paths(dirs).filter_map(program_in) {
        let reason = match Command::new(&path).args(["version", "--short"]).output() {
            Ok(output) if output.stdout.starts_with(b"1.") => "is Compose 1",
            Ok(output) if output.status.success() => return Ok(path),
            _ => "does not run",
        };
        unusable = format!(" ({} {reason})", path.display());
    }
    let (user, command) = match std::env::consts::OS {
        "macos" => ("", "brew install docker-compose"),
        "windows" => ("", "winget install Docker.DockerCompose"),
        _ => (
            " as root",
            install_command(&std::fs::read_to_string("/etc/os-release").unwrap_or_default()),
        ),
    };
    bail!(
        "could not find Docker Compose 2 or later, which reads the project{unusable}. To install it, run{user}:\n\n  {command}\n\n\
         Or run `docker compose config` elsewhere, and pass its output with `-c -`."
    )
}

fn install_command(os_release: &str) -> &'static str {
    let field = |key: &str| {
        os_release
            .lines()
            .find_map(|line| line.strip_prefix(key))
            .unwrap_or_default()
            .trim_matches(['"', '\''])
    };
    // Rolling releases have no version.
    let major = field("VERSION_ID=")
        .split('.')
        .next()
        .and_then(|major| major.parse().ok());
    match (field("ID="), major.unwrap_or(u32::MAX)) {
        ("debian", 13..) => "apt install --no-install-recommends docker-compose",
        ("fedora", 41..) => "dnf install --setopt=install_weak_deps=False docker-compose",
        ("arch" | "manjaro", _) => "pacman -S docker-compose",
        ("alpine", _) => "apk add docker-cli-compose",
        // The others package Compose 1, none, or one that depends on Docker's daemon.
        _ => {
            "curl -fL -o /usr/local/bin/docker-compose https://github.com/docker/compose/releases/latest/download/docker-compose-linux-$(uname -m)\n  \
              chmod +x /usr/local/bin/docker-compose"
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn each_distribution_gets_its_command_from_the_manual() {
        for (os_release, program) in [
            ("VERSION_ID=\"13\"\nID=debian", "apt"),
            ("ID=debian", "apt"),
            ("VERSION_ID=\"12\"\nID=debian", "curl"),
            ("ID=ubuntu\nID_LIKE=debian\nVERSION_ID=\"24.04\"", "curl"),
            ("ID=fedora\nVERSION_ID=42", "dnf"),
            ("ID=arch", "pacman"),
            ("ID=alpine", "apk"),
            ("", "curl"),
        ] {
            let command = install_command(os_release);
            assert!(command.starts_with(program), "{os_release}: {command}");
            assert!(
                command
                    .lines()
                    .all(|line| include_str!("../../../../docs/deploy/stacks.md").contains(line.trim()))
            );
        }
    }

    #[test]
    fn compose_1_and_broken_wrappers_are_skipped() {
        let dirs = ["echo 1.29.2", "exit 2", "echo 2.40.0"].map(|script| {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("docker-compose");
            std::fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
            std::fs::set_permissions(path, PermissionsExt::from_mode(0o755)).unwrap();
            dir
        });
        let paths = dirs.each_ref().map(|dir| dir.path().to_str().unwrap());
        assert!(find_in_path(&paths.join(":")).unwrap().starts_with(paths[2]));
        let error = find_in_path(paths[0]).unwrap_err().to_string();
        assert!(error.contains("is Compose 1). To install it"), "{error}");
    }
}
