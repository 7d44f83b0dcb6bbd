//! The daemon, the registries and the two clients.

use super::case::Case;
use super::objects::Objects;
use super::transcript;
use shoal_tests_conformance::Engine;
use shoal_tests_harness::{Guests, Registry, Tool, binary, busybox_tar, docker, require, run, run_ok};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use tempfile::TempDir;

pub struct Lab {
    registries: [Registry; 2],
    pub engine: Engine,
    pub image: String,
    /// Docker's CLI, and the stand-in.
    pub clients: [PathBuf; 2],
    directory: TempDir,
}

impl Lab {
    pub fn start() -> Lab {
        let (engine, directory) = (Engine::ours(), tempfile::tempdir().unwrap());
        let path = |name| directory.path().join(name);
        fs::copy("tests/it/stand_in/lab.sh", path("lab.sh")).unwrap();
        run_ok(
            Command::new("install")
                .arg("../../deploy/packaging/docker")
                .arg(path("docker")),
        );
        std::os::unix::fs::symlink(binary("shoal"), path("shoal")).unwrap();
        let registries = [Guests::Everybody, Guests::User].map(|guests| engine.registry(guests));
        let lab = Lab {
            image: format!("{}/app:1", registries[0].host),
            clients: [docker().into(), path("docker")],
            registries,
            engine,
            directory,
        };
        lab.set_up("create_base");
        lab
    }

    /// Runs a function of `lab.sh`.
    pub fn set_up(&self, function: &str) {
        run_ok(
            self.shell("300", &format!("set -e; {function}"))
                .env("CLIENT", docker()),
        );
    }

    /// Bash in a new home directory, without this process's environment.
    fn shell(&self, seconds: &str, line: &str) -> Command {
        let (files, home) = (self.directory.path(), self.directory.path().join("home"));
        let _ = fs::remove_dir_all(&home);
        fs::create_dir_all(home.join(".docker")).unwrap();
        fs::write(files.join("statuses"), "").unwrap();
        let mut command = self.engine.command_of("timeout");
        command
            .args([
                "-s",
                "KILL",
                seconds,
                "bash",
                "-c",
                &format!(". $FILES/lab.sh; {line}"),
            ])
            .current_dir(&home)
            .env_clear()
            .env("PATH", format!("{}/bin:/usr/bin:/bin", files.display()))
            .env("HOME", &home)
            .env("FILES", files)
            .env("DOCKER_HOST", self.engine.url())
            .env("REGISTRY", &self.registries[0].host)
            .env("PRIVATE", &self.registries[1].host)
            .env("IMAGE", &self.image)
            .env("ROOTFS", busybox_tar())
            .env("COMPOSE", require(Tool::Compose))
            .env("BUILDX", require(Tool::Buildx));
        command
    }

    /// Returns the transcript, and standard error, which is not compared.
    pub fn run(&self, objects: &Objects, client: &std::path::Path, case: &Case) -> (String, String) {
        let path = |name| self.directory.path().join(name);
        let mut shell = self.shell("40", &case.line);
        if !case.config.is_empty() {
            fs::write(path("home/.docker/config.json"), &case.config).unwrap();
        }
        if case.writes {
            objects.create_named_in(&case.line);
        } else {
            std::os::unix::fs::symlink(path("contexts"), path("home/.docker/contexts")).unwrap();
        }
        let output = run(shell.env("CLIENT", client));
        let statuses = fs::read_to_string(path("statuses")).unwrap();
        let mut lines = vec![match output.status.code() {
            Some(_) if !statuses.is_empty() => format!("status{statuses}"),
            _ => format!("{} did not finish", client.display()),
        }];
        lines.extend(transcript::output(case, &output.stdout));
        let mut left = Vec::new();
        if case.writes {
            objects.take(&case.line, &mut left);
        }
        transcript::files("file ~", &path("home"), &mut left);
        let mut left = Vec::from_iter(left.iter().map(|line| transcript::mask_random(line)));
        left.sort();
        lines.extend(left);
        (
            lines.join("\n") + "\n",
            String::from_utf8_lossy(&output.stderr).into(),
        )
    }
}
