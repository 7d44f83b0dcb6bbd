//! The engine's side: start a shim, find one again, talk to it.

mod adopt;
mod connection;
mod descriptors;
mod error;
mod exec;
mod freezer;
mod launcher;
mod shim;
mod spawn;
mod stored_fds;

pub use adopt::Found;
pub use descriptors::raise_descriptors;
pub use error::Error;
pub use exec::ExecHandle;
pub use freezer::{FreezeState, Hold};
pub use launcher::Launcher;
pub use shim::Shim;
