//! The registry client: the OCI distribution protocol and Docker's authentication.
//!
//! A [`Session`] is one repository, accessed by one user for one operation. The crate stores nothing and accepts any media type.
//! `drivers/images` calls it.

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
mod progress;
mod refusal;
mod remote_file;
mod search;
mod session;
mod upload;

pub use config::RegistryConfig;
pub use endpoints::Endpoints;
pub use login::login;
pub use progress::{Progress, Sink};
pub use remote_file::{FileRequest, Remote};
pub use search::{Hit, search};
pub use session::{Access, Part, Session};
pub use shoal_api_outbound::Proxies;
pub use upload::{Mounted, Sent};
