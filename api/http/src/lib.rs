//! The Docker Engine API over HTTP: parsing, version gates and rendering around `api/backend`, and access checks.
//!
//! ```text
//! listen ─ server ─ dispatch ─ layers: authorize, version, access, forwarding ─ routes::* ─ api/backend
//! ```
//! [`router()`] makes a [`Router`] out of [`Backends`], [`serve`] answers on a [`Listener`], [`serve_duplex`] answers the calls
//! that another node of the cluster passes on. It never touches containers, the disk (but for its own socket) or the
//! cluster. Called by the daemon, and by the manager's forwarding service.

mod access;
mod authorize;
mod backends;
mod body;
mod bounds;
mod connection;
mod cut;
mod dispatch;
mod filters;
mod forward;
mod frames;
mod gates;
mod gojson;
mod hijack;
mod layers;
mod listen;
mod multiplex;
mod other_nodes;
mod params;
mod relayed_execs;
mod remote;
mod reply;
mod router;
mod routes;
mod server;
mod tunnel;
mod websocket;
mod windows_paths;

pub use access::Access;
pub use axum::body::Body;
pub use backends::Backends;
pub use connection::Peer;
pub use forward::{ask, call, whole};
pub use listen::{Authenticator, BindError, Listener, Serving, TlsFiles, plain_tcp_is_safe, serve};
pub use router::{Router, router};
pub use server::Limits;
pub use shoal_api_types::go::percent_encode as escaped;
pub use tunnel::{serve_as, serve_duplex};
pub use windows_paths::WindowsDrives;
