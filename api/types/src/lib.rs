//! The Docker Engine API as Rust values: one file per resource, exactly as Docker encodes it.
//!
//! Null, empty and absent are three different things to Docker's clients, so they are three different things here: see
//! [`go`]. Requests tolerate unknown members and nulls when they are read with [`decode`]. Nothing here does input or
//! output, knows HTTP, or looks at a clock. Called by everybody: `api/backend`, `api/http`, `api/client`, the engine, the
//! manager and the command line.

pub mod access;
pub mod audit;
pub mod auth;
pub mod backup;
pub mod build;
pub mod container;
pub mod dashboard;
pub mod durations;
pub mod event;
pub mod exec;
pub mod files;
pub mod filters;
pub mod glob;
pub mod go;
pub mod grants;
pub mod image;
pub mod ingress;
pub mod labels;
pub mod limits;
pub mod message;
pub mod monitor;
pub mod mount;
pub mod network;
pub mod os_error;
pub mod plugin;
pub mod problems;
pub mod sizes;
pub mod stack_images;
pub mod swarm;
pub mod system;
pub mod text;
pub mod time;
pub mod transfer;
pub mod trust;
pub mod unused;
pub mod users;
pub mod volume;

pub use filters::Filters;
pub use go::{Dict, Empty, Slice, decode};
pub use time::Timestamp;

/// The newest Engine API version that this contract describes.
pub const API_VERSION: &str = "1.57";
/// The oldest Engine API version that is answered.
pub const MIN_API_VERSION: &str = "1.24";
