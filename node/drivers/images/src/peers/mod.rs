//! Images between the nodes of a cluster.
//!
//! ```text
//! bring ── here? ─ no ─▶ Transport.resolve ─▶ some node has the image ──▶ copy (blob by blob: delta, or take)
//!                                         └─▶ nobody has: pull from the registry in [`SharedPull`]: of the nodes that pull
//!                                             the same, one fetches each blob, the others take it from there, while it comes
//! serve ◀─ Transport of others: resolve, meet, read
//! ```
//! What another node says is believed no more than what a registry says: every digest, size and DiffID is checked. Where
//! to take what from is decided by `core/host::imagesource`. How nodes reach each other is the [`Transport`]'s business.

mod bring;
mod copy;
mod delta;
mod exchange;
mod link;
mod offer;
mod pinned;
mod serve;
mod shared_pull;
mod take;
mod transport;

pub use bring::Brought;
pub use exchange::Exchange;
pub use offer::Offer;
pub(crate) use offer::{Asked, Named};
pub use pinned::Pin;
pub(crate) use shared_pull::{FetchPermit, SharedPull};
pub use transport::{Ask, Encoding, Meeting, Piece, Pieces, Transport};
