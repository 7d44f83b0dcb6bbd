//! The description of images: names, digests, platforms, manifests and configuration files; and the trust policy.
//!
//! It never opens a file or reads a clock. `core/build` writes configurations. The drivers `store`, `registry` and `images`
//! share these types and the error.

pub mod config;
pub mod digest;
pub mod documents;
mod error;
pub mod manifest;
#[cfg(test)]
mod mutated;
pub mod platform;
pub mod policy;
mod reference;

pub use config::{ConfigFile, History, RootFs};
pub use digest::Digest;
pub use error::{Error, Result};
pub use platform::Platform;
pub use reference::Reference;
