//! Content on disk: blobs by digest, unpacked layers by chain id, snapshots over them. It speaks of chains of layers and knows
//! neither images nor registries. Everything here blocks; callers are in blocking threads.
//!
//! ```text
//! blobs ──> unpack ──> layers ──> snapshots ──> seal ─┐
//!   ▲                    ▲ └── holds                  │
//!   └────────────────────┴────────────────────────────┘
//! ```
//! A blob's content is on the disk before it has its name. Unpacked layers come to the disk later (`sync_layers`); those that a
//! power cut took are unpacked again when the store is opened (`restore`).
//!
//! Called by `drivers/images`.

mod blob_reader;
mod blobs;
mod block;
mod buffered;
mod deferred;
pub mod files;
pub mod gc;
mod holds;
pub mod layers;
mod lease;
mod mount;
#[cfg(test)]
mod mutated;
pub mod open;
mod partial_download;
mod partial_downloads;
pub mod paths;
pub mod records;
pub mod restore;
mod seal;
pub mod snapshots;
pub mod state;
mod store;
mod sync_layers;
mod trash;
pub mod unpack;
mod upper;
mod write_behind;
mod writeback;

pub use blobs::{BlobWriter, Spooled};
pub use buffered::read_filled;
pub use layers::{LayerId, Unidentified, Unpacked};
pub use lease::Lease;
pub use partial_download::{EndOnDrop, PartialDownload, PartialReader, Relay};
pub use store::{FaultHook, Store};
