//! Talking to registries: the OCI distribution protocol and Docker's authentication.
//!
//! One [`Session`] is one repository seen by one user for one operation. It does not touch the store.

mod auth;
mod body;
mod certs;
mod challenge;
mod config;
mod connect;
mod endpoints;
mod errors;
mod exchange;
mod http;
mod location;
mod login;
mod proxy;
mod refusal;
mod remote_file;
mod search;
mod session;
mod socks;
mod upload;

pub use config::RegistryConfig;
pub(crate) use endpoints::Endpoints;
pub(crate) use login::login;
pub use proxy::{Kind as ProxyKind, Proxies};
pub use remote_file::{FileRequest, Remote};
pub use search::Hit;
pub(crate) use search::search;
pub(crate) use session::{Access, Part, Session};
pub(crate) use upload::{Mounted, Sent};

#[cfg(test)]
pub(crate) use challenge::try_challenge;
