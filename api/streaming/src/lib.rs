//! The server behind the URLs that the CRI's `Exec`, `Attach` and `PortForward` return, and to which kubelet proxies.
//!
//! kubectl's sessions arrive as SPDY/3.1. Client libraries for other languages arrive as WebSocket, because the API
//! server translates only version 5 of the channel protocol. The crate knows no containers: it calls a [`Runtime`].

mod command;
mod connection;
mod handshake;
mod port_forward;
mod requests;
mod server;
mod spdy;
mod websocket;

pub use connection::Output;
pub use server::Server;

use bytes::Bytes;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;

/// The container runtime. Its error messages are shown to the user.
///
/// `exec` and `attach` return after their last output. They are never cancelled, and watch [`Streams::disconnected`].
#[async_trait::async_trait]
pub trait Runtime: Send + Sync + 'static {
    /// Returns the command's exit code.
    async fn exec(&self, container_id: &str, command: &[String], streams: Streams) -> Result<i32, String>;
    async fn attach(&self, container_id: &str, streams: Streams) -> Result<(), String>;
    /// Connects to a port on the pod's loopback interface.
    async fn connect(&self, sandbox_id: &str, port: u16) -> Result<TcpStream, String>;
}

/// The streams that a client requests.
#[derive(Clone, Copy, Debug, Default)]
pub struct Stdio {
    pub stdin: bool,
    pub stdout: bool,
    pub stderr: bool,
    pub tty: bool,
}

/// A connected client.
pub struct Streams {
    /// Ends when the client closes its input or disconnects. Dropping it discards further input.
    pub stdin: Option<mpsc::Receiver<Bytes>>,
    pub stdout: Option<Output>,
    pub stderr: Option<Output>,
    pub tty: bool,
    /// Starts with the initial size, if the client sent one at once.
    pub resize: watch::Receiver<Option<TerminalSize>>,
    pub disconnected: CancellationToken,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(default)]
pub struct TerminalSize {
    #[serde(alias = "Width")]
    pub width: u16,
    #[serde(alias = "Height")]
    pub height: u16,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("{0}")]
    Invalid(&'static str),
    #[error("too many stream requests are waiting for their clients")]
    TooManyRequests,
}
