//! The byte stream between a socket and hyper, and the origin of its requests.
//!
//! ```text
//! socket ── Linger ── Replies ── Requests ── hyper ── Router
//!    reads on after  101 as 200  one request
//!    our answer      for some    at a time
//! ```
//!
//! A handler may take the connection over (`crate::hijack`). Its layers then pass bytes as they are.

mod exchange;
mod framing;
mod head;
pub(crate) mod limit;
mod linger;
mod origin;
mod replies;
mod requests;
#[cfg(test)]
mod tests;
mod unread;

pub(crate) use exchange::Exchange;
pub use origin::Peer;
pub(crate) use origin::{ClientSocket, Origin, TunnelEnd};

use limit::Idle;
use linger::Linger;
use replies::Replies;
use requests::Requests;
use std::sync::Arc;
use tokio::io::{AsyncRead, AsyncWrite};

/// A connection as hyper sees it.
pub(crate) fn layered<IO: AsyncRead + AsyncWrite + Unpin>(
    io: IO,
    exchange: &Exchange,
    idle: Arc<Idle>,
) -> Requests<Replies<Linger<IO>>> {
    let io = Replies::new(Linger::new(io, exchange.clone()), exchange.clone());
    Requests::new(io, exchange.clone(), idle)
}
