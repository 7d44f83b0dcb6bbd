//! The ssh agent behind an `--ssh` flag.

use anyhow::{Context, Result, ensure};
use shoal_api_client::Duplex;
use shoal_cli_platform::file::attributes;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};

pub struct Agent {
    socket: String,
    /// An agent that was started for key files. It exits after this child, which reads a pipe from our process.
    _child: Option<Child>,
}

impl Agent {
    pub fn default_socket() -> Option<String> {
        crate::settings::env("SSH_AUTH_SOCK")
            .or_else(|| cfg!(windows).then(|| "//./pipe/openssh-ssh-agent".into()))
    }

    pub(super) async fn connect(&self) -> std::io::Result<impl Duplex + use<>> {
        #[cfg(windows)]
        return shoal_cli_platform::pipe::connect_to_agent(&self.socket).await;
        #[cfg(unix)]
        tokio::net::UnixStream::connect(&self.socket).await
    }

    /// `paths` is an agent's socket, or key files separated by commas.
    pub fn open(paths: &str) -> Result<Agent> {
        let is_pipe = cfg!(windows) && paths.replace('\\', "/").starts_with("//./pipe/");
        if is_pipe || std::fs::metadata(paths).is_ok_and(|found| attributes(&found).is_socket) {
            return Ok(Agent {
                socket: paths.into(),
                _child: None,
            });
        }
        ensure!(
            !cfg!(windows),
            "{paths} is not the named pipe of an agent, which Windows needs: load the keys with ssh-add, and name no file"
        );
        let mut child = Command::new("ssh-agent")
            .args([
                "sh",
                "-c",
                r#"ssh-add -q -- "$@" && echo "$SSH_AUTH_SOCK" && exec cat"#,
                "sh",
            ])
            .args(paths.split(','))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("could not start ssh-agent, which key files need: install OpenSSH's client")?;
        let socket = child
            .stdout
            .take()
            .and_then(|out| BufReader::new(out).lines().next()?.ok())
            .unwrap_or_default();
        ensure!(!socket.is_empty(), "could not load the keys {paths}");
        Ok(Agent {
            socket,
            _child: Some(child),
        })
    }
}
