//! Serves `--secret`, `--ssh` and registry logins.

use super::{Offer, Reply, metadata, offered};
use crate::credentials;
use anyhow::{Context, Result, ensure};
use futures_util::TryStreamExt;
use shoal_api_buildkit::filesync::{CredentialsRequest, CredentialsResponse, auth_server::Auth};
use shoal_api_buildkit::secrets::{GetSecretRequest, GetSecretResponse, secrets_server::Secrets};
use shoal_api_buildkit::ssh::{BytesMessage, CheckAgentRequest, CheckAgentResponse, ssh_server::Ssh};
use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileTypeExt;
use std::process::{Child, Command, Stdio};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixStream;
use tokio_util::io::ReaderStream;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

pub struct Agent {
    socket: String,
    /// An agent that was started for key files. It exits after this child, which reads a pipe from our process.
    _child: Option<Child>,
}

impl Agent {
    /// `paths` is an agent's socket, or key files separated by commas.
    pub fn open(paths: &str) -> Result<Agent> {
        if std::fs::metadata(paths).is_ok_and(|found| found.file_type().is_socket()) {
            return Ok(Agent {
                socket: paths.into(),
                _child: None,
            });
        }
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

#[tonic::async_trait]
impl Ssh for Offer {
    async fn check_agent(&self, request: Request<CheckAgentRequest>) -> Reply<CheckAgentResponse> {
        offered(&self.agents, &request.get_ref().id)?;
        Ok(Response::new(CheckAgentResponse {}))
    }

    async fn forward_agent(
        &self,
        request: Request<Streaming<BytesMessage>>,
    ) -> Reply<BoxStream<BytesMessage>> {
        let agent = offered(&self.agents, &metadata(&request, "buildkit.ssh.id").concat())?;
        let (from_agent, mut to_agent) = UnixStream::connect(&agent.socket).await?.into_split();
        let mut messages = request.into_inner();
        tokio::spawn(async move {
            while let Ok(Some(message)) = messages.message().await
                && to_agent.write_all(&message.data).await.is_ok()
            {}
        });
        let responses = ReaderStream::new(from_agent).map_ok(|data| BytesMessage { data });
        Ok(Response::new(Box::pin(responses.map_err(Status::from))))
    }
}

#[tonic::async_trait]
impl Secrets for Offer {
    async fn get_secret(&self, request: Request<GetSecretRequest>) -> Reply<GetSecretResponse> {
        let data = offered(&self.secrets, &request.get_ref().id)?.clone();
        Ok(Response::new(GetSecretResponse { data }))
    }
}

#[tonic::async_trait]
impl Auth for Offer {
    async fn credentials(&self, request: Request<CredentialsRequest>) -> Reply<CredentialsResponse> {
        let registry = credentials::key(&request.get_ref().host);
        let login = tokio::task::spawn_blocking(move || credentials::find(&registry)).await;
        let login = login.ok().flatten().unwrap_or_default();
        let (username, secret) = match login.identity.is_empty() {
            true => (login.username, login.password),
            false => (String::new(), login.identity),
        };
        Ok(Response::new(CredentialsResponse { username, secret }))
    }
}
