//! Requests to a host's daemon, as root and through the host's one connection. Their bodies appear in no command line.

use crate::host::Host;
use anyhow::{Context, Result};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_node_core_provision::Facts;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The input is reopened for writing so that it never ends: the daemon would cancel the request of a client that has left.
const DIAL: &str = r#"
if [ "$2" != GET ]; then exec 9>>"$REQUEST_LOCK"; flock -s 9; fi
timeout "$1" shoal -H unix:///var/run/docker.sock system dial-stdio 0<>/proc/self/fd/0 || {
  [ $? != 124 ] || echo "no response within $1 s" >&2
  exit 1
}"#;

/// An error response of the daemon.
#[derive(Debug, Deserialize)]
pub struct Refused {
    #[serde(skip)]
    pub status: u16,
    pub message: String,
}

impl Refused {
    /// An older leader responds with 403 if a newer node forwards a route that it lacks.
    pub(crate) fn is_unsupported(error: &anyhow::Error) -> bool {
        error
            .downcast_ref()
            .is_some_and(|refused: &Refused| matches!(refused.status, 403 | 404 | 501))
    }
}

impl std::fmt::Display for Refused {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Refused {}

impl Host {
    /// Waits for an installation that an earlier command left running. Changes nothing, and starts no stopped daemon.
    pub async fn facts(&self) -> Result<Facts> {
        self.wait_for_installer().await?;
        let text = self
            .run(include_str!("scripts/facts.sh"), &[])
            .await
            .context("could not examine the host")?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let mut facts = Facts::parse(&text, now.as_secs().cast_signed());
        if facts.is_running && facts.other_engine.is_none() {
            match self.get("/info").await {
                Ok(info) => facts.info = Some(info),
                Err(error) => facts.daemon_error = Some(format!("{error:#}")),
            }
        }
        if let Some(info) = &facts.info {
            facts.engine_id = Some(info.id.clone());
            facts.data_root = info.docker_root_dir.clone();
        }
        Ok(facts)
    }

    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T> {
        let body = self.request("GET", path, &[], &[]).await?;
        serde_json::from_slice(&body).with_context(|| format!("invalid response to GET {path}"))
    }

    pub async fn post(&self, path: &str, body: &impl Serialize) -> Result<Vec<u8>> {
        self.request("POST", path, &[], &serde_json::to_vec(body)?).await
    }

    /// Returns the response's body, or fails with [`Refused`]. A request that was sent completes even if the client is killed.
    pub async fn request(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>> {
        let limit = Duration::from_secs(if method == "GET" { 120 } else { 600 });
        self.request_within(limit, method, path, headers, body).await
    }

    /// The host enforces the limit, so the connection and its uploads outlast a timeout.
    pub(crate) async fn request_within(
        &self,
        limit: Duration,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> Result<Vec<u8>> {
        // With HTTP/1.0 the response is not chunked, and the daemon closes the connection after it.
        let mut head = format!(
            "{method} {path} HTTP/1.0\r\nHost: docker\r\nContent-Type: application/json\r\nContent-Length: {}\r\n",
            body.len()
        );
        head.extend(headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")));
        let output = self
            .output(
                DIAL,
                &[&limit.as_secs().to_string(), method],
                &[head.as_bytes(), b"\r\n", body].concat(),
            )
            .await?;
        let response = output.checked().context("could not reach shoald")?.stdout;
        let (status, body) = split(&response).context("shoald closed the connection without a response")?;
        if status < 400 {
            return Ok(body.to_vec());
        }
        let message = serde_json::from_slice(body).map_or_else(
            |_| String::from_utf8_lossy(body).into(),
            |error: Refused| error.message,
        );
        Err(Refused { status, message }.into())
    }
}

fn split(response: &[u8]) -> Option<(u16, &[u8])> {
    let (head, body) = response.split_at(memchr::memmem::find(response, b"\r\n\r\n")? + 4);
    Some((
        String::from_utf8_lossy(head).split(' ').nth(1)?.parse().ok()?,
        body,
    ))
}
