//! A client of the Docker Engine API, for `shoal` and for tools.
//!
//! [`Target`] says where a daemon is (unix socket, TCP, TCP with TLS, ssh) as DOCKER_HOST and contexts name it; a
//! [`Client`] speaks to it: JSON calls, streams and taken-over connections. It knows the wire, not the commands, and it
//! never retries: a caller decides what a failure means. A client and its clones share one ssh login.

pub mod config_file;
mod connect;
mod context;
mod context_store;
mod error;
mod link;
mod loss;
mod request;
mod ssh;
mod target;
mod upgrade;
#[cfg(target_os = "linux")]
mod user_socket;
mod users;

pub use connect::{Dial, Duplex};
pub use context::{context_in_use, resolve};
pub use context_store::{Context, Contexts};
pub use error::{Error, Result};
pub use request::{Body, ByteStream, Client, query};
pub use ssh::SSH_OPTIONS;
pub use target::{Target, TlsFiles};
pub use upgrade::Attachment;
pub use users::UserCredentials;
