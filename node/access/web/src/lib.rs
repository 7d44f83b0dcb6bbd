//! The dashboard's server: the page's files, its login, and its access to the API.
//!
//! ```text
//! shoal ui ── tunnel ──┐                       ┌─ assets    /, /assets/NAME
//!                      ├─ connection ─ guard ──┼─ login     /login, /logout ── sessions, preload
//! browser ── listener ─┘                       ├─ proxy     /api/… ──┬─ the API's router, over streams in memory
//!                                              └─ socket    /ws ─────┘
//! ```
//!
//! The page is a plain client: each request reaches the router with the identity of the user who created the link, so
//! roles and the audit log apply without code here. Nothing is stored, and no task runs until a client connects.
//! `handover` lets `shoal ui` take its sessions to another daemon.
//! The page's source is in `ui`, and its bundle in `dist`.

mod address;
mod assets;
mod connection;
mod guard;
mod gzip;
mod handover;
mod listener;
mod login;
mod preload;
mod proxy;
mod quota;
mod reply;
mod server;
mod sessions;
mod socket;
mod stream;
#[cfg(test)]
mod tests;

pub use address::PublicAddress;
pub use listener::Certificate;
pub use server::{Api, Config, Web};
