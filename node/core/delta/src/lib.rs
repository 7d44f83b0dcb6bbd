//! Layer deltas: an uncompressed archive, described by its differences from an earlier one, the base.
//!
//! ```text
//! sender:    base + archive ─▶ encode ─▶ delta
//! receiver:  delta + base ─▶ Decoder ─▶ archive
//! ```
//! Both sides stream. zstd's patch mode would need the whole base in memory, so FastCDC finds the matches and zstd compresses the rest.
//! Matches are found by a short hash, and the receiver's base may be damaged: the caller must verify the result's digest.
//! `upload` has the form for a client, which lacks the base.

mod bases;
mod chunks;
mod decode;
mod encode;
mod format;
mod link;
mod upload;

pub use bases::{Candidate, Layer, choose_bases};
pub use decode::Decoder;
pub use encode::{encode, encode_without_base};
pub use format::size_max;
pub use link::Link;
pub use upload::{LIST_BYTES_MAX, Upload, count_new_bytes, encode_upload, list_chunks};

#[cfg(test)]
mod tests;
