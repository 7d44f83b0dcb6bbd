//! A user from `shoal user add`, and clients that connect as that user over TLS.

use crate::host::Host;
use crate::process::{run, run_ok};
use crate::{binary, docker};
use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

/// Clients run in the network of the host that they are given.
pub struct User {
    /// A `DOCKER_CONFIG` with one context, named `test`.
    pub config: PathBuf,
    /// The directory of `ca.pem`, `cert.pem` and `key.pem`.
    pub certificates: PathBuf,
}

impl Host {
    /// `shoal` on this host, connected to its daemon's socket.
    pub fn shoal_command(&self, args: &[&str]) -> Command {
        let mut command = self.command(binary("shoal"));
        command.args(["-H", &self.url()]).args(args);
        command
    }

    /// Runs `shoal user add NAME OPTIONS | docker context import test -`.
    pub fn add_user(&self, name: &str, options: &[&str]) -> User {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let config = self
            .dir()
            .join(format!("user-{}", COUNT.fetch_add(1, Ordering::Relaxed)));
        let mut add = self.shoal_command(&["user", "add", name]);
        add.args(options).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut add = add.spawn().expect("shoal starts");
        let mut import = self.command(docker());
        import
            .env("DOCKER_CONFIG", &config)
            .args(["context", "import", "test", "-"]);
        let imported = run(import.stdin(add.stdout.take().expect("a pipe")));
        for out in [add.wait_with_output().expect("shoal ends"), imported] {
            assert!(
                out.status.success(),
                "could not add {name}: {}",
                String::from_utf8_lossy(&out.stderr)
            );
        }
        let mut contexts = std::fs::read_dir(config.join("contexts/tls"))
            .expect("TLS files")
            .flatten();
        let certificates = contexts.next().expect("one context").path().join("docker");
        User { config, certificates }
    }
}

impl User {
    /// The stock CLI with the imported context as it is, which names the node that added the user.
    pub fn context_command(&self, from: &Host, args: &[&str]) -> Command {
        let mut command = from.command(docker());
        command
            .env("DOCKER_CONFIG", &self.config)
            .args(["--context", "test"])
            .args(args);
        command
    }

    /// `program` with the environment that makes Docker's clients connect to `address` (`HOST:PORT`) as this user.
    pub fn command_at(&self, from: &Host, address: &str, program: impl AsRef<OsStr>) -> Command {
        let mut command = from.command(program);
        command
            .env("DOCKER_CONFIG", &self.config)
            .env("DOCKER_HOST", format!("tcp://{address}"))
            .env("DOCKER_CERT_PATH", &self.certificates)
            .env("DOCKER_TLS_VERIFY", "1");
        command
    }

    /// The same for the daemon of `host`, by its IP address.
    pub fn command(&self, host: &Host, program: impl AsRef<OsStr>) -> Command {
        self.command_at(host, &format!("{}:2376", host.address), program)
    }

    pub fn shoal_command(&self, host: &Host, args: &[&str]) -> Command {
        let mut command = self.command(host, binary("shoal"));
        command.args(args);
        command
    }

    pub fn docker_command(&self, host: &Host, args: &[&str]) -> Command {
        let mut command = self.command(host, docker());
        command.args(args);
        command
    }

    pub fn docker(&self, host: &Host, args: &[&str]) -> Output {
        run(&mut self.docker_command(host, args))
    }

    /// Must succeed; returns standard output.
    pub fn docker_ok(&self, host: &Host, args: &[&str]) -> String {
        run_ok(&mut self.docker_command(host, args))
    }

    /// Must fail; returns standard error.
    pub fn docker_err(&self, host: &Host, args: &[&str]) -> String {
        let out = self.docker(host, args);
        assert!(
            !out.status.success(),
            "docker {args:?} succeeded: {}",
            String::from_utf8_lossy(&out.stdout)
        );
        String::from_utf8_lossy(&out.stderr).trim_end().to_owned()
    }
}
