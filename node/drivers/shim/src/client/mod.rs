//! The engine's side: start a shim, find one again, talk to it.

mod adopt;
mod connection;
mod descriptors;
mod error;
mod exec;
mod launcher;
mod relocations;
mod shim;
mod spawn;

pub use adopt::Found;
pub use descriptors::raise_descriptors;
pub use error::Error;
pub use exec::ExecHandle;
pub use launcher::Launcher;
pub use relocations::release_relocations;
pub use shim::Shim;
