//! TLS from PEM files, once for all who connect somewhere: whom a client trusts, and what it shows for itself.
//!
//! ```text
//! pem     certificates and keys from files, however they were saved
//! verify  who is a server's authority; or nobody, where the user said so
//! client  both as a configuration
//! ```
//!
//! It opens no connection. The TLS between a cluster's nodes has a root of its own: `node/drivers/certs`.

mod client;
mod pem;
mod verify;

pub use client::{Error, Trust, client};
pub use pem::{FileError, certificates, common_name, private_key};
pub use verify::{authorities, unverified};

use rustls::crypto::CryptoProvider;
use std::sync::Arc;

/// ring has no post-quantum key exchange, but the alternative adds a large C library to every build and cross build.
#[expect(deprecated)]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
