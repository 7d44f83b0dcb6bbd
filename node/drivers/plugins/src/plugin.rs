//! A plugin that was found and asked what it implements.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use shoal_api_outbound::{Body, Request};

use crate::address::Address;
use crate::connect;
use crate::error::{Error, Result};
use crate::managed::Managed;

/// Docker's version of the protocol.
const MIME: &str = "application/vnd.docker.plugins.v1.2+json";
const RESPONSE_MAX: usize = 32 << 20;
/// While a plugin is being started its socket may refuse for a moment.
const PAUSE: Duration = Duration::from_millis(200);

/// How long a call may take, and whether one that reached nobody is tried again within that time. A request that was
/// sent is never sent twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Call {
    pub limit: Duration,
    pub again: bool,
}

impl Default for Call {
    /// Docker's short limit.
    fn default() -> Call {
        Call {
            limit: Duration::from_secs(60),
            again: true,
        }
    }
}

/// Cheap to clone.
#[derive(Debug, Clone)]
pub struct Plugin {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    name: String,
    address: Address,
    implements: Vec<String>,
    managed: Option<Managed>,
}

#[derive(Deserialize)]
struct Activated {
    #[serde(rename = "Implements", default)]
    implements: Option<Vec<String>>,
}

#[derive(Deserialize)]
struct ErrorAnswer {
    #[serde(rename = "Err")]
    err: String,
}

impl Plugin {
    /// Asks what it implements.
    pub(crate) async fn activate(name: &str, address: Address, call: Call) -> Result<Plugin> {
        let asked = Plugin {
            inner: Arc::new(Inner {
                name: name.to_owned(),
                address: address.clone(),
                implements: Vec::new(),
                managed: None,
            }),
        };
        let answer: Activated = asked
            .call("Plugin.Activate", &serde_json::json!({}), call)
            .await?;
        Ok(Plugin {
            inner: Arc::new(Inner {
                name: name.to_owned(),
                address,
                implements: answer.implements.unwrap_or_default(),
                managed: None,
            }),
        })
    }

    /// A managed plugin is not activated: its configuration lists its kinds.
    pub fn from_managed(managed: Managed) -> Plugin {
        Plugin {
            inner: Arc::new(Inner {
                name: managed.name.clone(),
                address: Address::Unix(managed.socket.clone()),
                implements: managed.kinds.clone(),
                managed: Some(managed),
            }),
        }
    }

    pub fn is_managed(&self) -> bool {
        self.inner.managed.is_some()
    }

    /// Maps a path that the plugin sees to the host. A managed plugin's path is resolved in its propagated mount or its
    /// root, and need not exist. Blocks on the file system.
    pub fn host_path(&self, path: impl AsRef<Path>) -> std::io::Result<PathBuf> {
        match &self.inner.managed {
            Some(managed) => managed.host_path(path.as_ref()),
            None => Ok(path.as_ref().to_owned()),
        }
    }

    pub fn name(&self) -> &str {
        &self.inner.name
    }

    pub fn address(&self) -> &Address {
        &self.inner.address
    }

    /// `VolumeDriver`, `authz`, …
    pub fn implements(&self, interface: &str) -> bool {
        self.inner
            .implements
            .iter()
            .any(|i| i.eq_ignore_ascii_case(interface))
    }

    /// Calls `method` (`VolumeDriver.Create`). An `Err` in an answer of status 200 is for the caller to look at.
    pub async fn call<Q, A>(&self, method: &str, request: &Q, call: Call) -> Result<A>
    where
        Q: Serialize + ?Sized,
        A: DeserializeOwned,
    {
        let called = async {
            let body = self.read(self.send(method, request, call.again).await?).await?;
            decode(&body).map_err(|e| self.answer(method, e))
        };
        let called = tokio::time::timeout(call.limit, called).await;
        called.unwrap_or_else(|_| Err(self.timed_out(method, call)))
    }

    /// Calls a method whose response is a stream (`LogDriver.ReadLogs`). The timeout ends with the response's head.
    pub async fn stream<Q: Serialize + ?Sized>(&self, method: &str, request: &Q, call: Call) -> Result<Body> {
        let called = tokio::time::timeout(call.limit, self.send(method, request, call.again)).await;
        called.unwrap_or_else(|_| Err(self.timed_out(method, call)))
    }

    /// Returns the body of a response with status 200.
    async fn send<Q: Serialize + ?Sized>(&self, method: &str, request: &Q, again: bool) -> Result<Body> {
        let body = serde_json::to_vec(request).map_err(|e| self.answer(method, e))?;
        self.send_bytes(method, body, again).await
    }

    async fn send_bytes(&self, method: &str, body: Vec<u8>, again: bool) -> Result<Body> {
        let connection = loop {
            match connect::open(self.address()).await {
                Ok(connection) => break connection,
                Err(error) if !again => return Err(self.unreachable(error)),
                Err(error) => {
                    tracing::debug!(plugin = self.name(), %error, "could not connect to a plugin; retrying");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        };
        let host = match self.address() {
            Address::Unix(_) => "plugin",
            Address::Tcp(host) | Address::Tls(host, _) => host.as_str(),
        };
        let request = Request::post(format!("/{method}"))
            .header("Host", host)
            .header("Accept", MIME)
            .header("Content-Type", "application/json");
        let response = connection
            .send(request, body)
            .await
            .map_err(|e| self.unreachable(e))?;
        let status = response.status().as_u16();
        if status == 200 {
            return Ok(response.into_body());
        }
        let body = self.read(response.into_body()).await?;
        let message = match decode::<ErrorAnswer>(&body) {
            Ok(answer) if !answer.err.is_empty() => answer.err,
            _ => String::from_utf8_lossy(&body[..body.len().min(4096)])
                .trim()
                .to_owned(),
        };
        Err(Error::Refused {
            method: method.to_owned(),
            status,
            message,
        })
    }

    async fn read(&self, body: Body) -> Result<Vec<u8>> {
        let mut bytes = Vec::new();
        let read = body.read_to_end(&mut bytes, RESPONSE_MAX).await;
        read.map(|()| bytes).map_err(|e| self.unreachable(e))
    }

    fn unreachable(&self, source: shoal_api_outbound::Error) -> Error {
        Error::Unreachable {
            name: self.inner.name.clone(),
            address: self.inner.address.to_string(),
            source,
        }
    }

    fn timed_out(&self, method: &str, call: Call) -> Error {
        Error::TimedOut {
            name: self.inner.name.clone(),
            method: method.to_owned(),
            limit: call.limit,
        }
    }

    fn answer(&self, method: &str, why: serde_json::Error) -> Error {
        Error::Answer {
            name: self.inner.name.clone(),
            method: method.to_owned(),
            why: why.to_string(),
        }
    }
}

/// Reads a body as Go's decoder does, which plugins are written for: only the first JSON value counts, and `null` is an empty
/// response.
fn decode<A: DeserializeOwned>(body: &[u8]) -> serde_json::Result<A> {
    let mut values = serde_json::Deserializer::from_slice(body).into_iter::<serde::de::IgnoredAny>();
    let end = match values.next() {
        Some(Ok(_)) => values.byte_offset(),
        _ => body.len(),
    };
    shoal_api_types::decode(&body[..end])
}
