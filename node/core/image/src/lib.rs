//! What describes an image: its configuration file, its platform, and digests. Text in, values out.
//!
//! It never opens a file or reads a clock. `core/build` writes configurations, and `drivers/images` stores them.

pub mod config;
pub mod digest;
pub mod platform;

pub use config::{ConfigFile, History, RootFs};
pub use digest::Digest;
pub use platform::Platform;

pub type Result<T> = std::result::Result<T, Error>;

/// Text that is not what it should be.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("invalid or unsupported digest {0:?}")]
    Digest(String),
    #[error("{0:?} is an invalid platform specifier")]
    Platform(String),
    #[error("invalid image configuration: {0}")]
    Config(String),
}
