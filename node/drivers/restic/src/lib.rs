//! Runs the `restic` program on one repository.
//!
//! Keys reach restic only through its environment, which inherits nothing else that selects a repository or credentials.
//! Dropping a future or a stream ends its process, and so does the daemon's death. Reads take no lock, so they write nothing.
//! The crate never decides what to back up or forget. Called by `node/backups/jobs`.

mod backup;
mod diagnosis;
mod draft;
mod process;
mod program;
mod repair;
mod scratch;
mod session;
mod snapshot;
mod watchdog;

pub use backup::Description;
pub use draft::DraftFile;
pub use program::Restic;
pub use scratch::Scratch;
pub use session::Session;

pub type Result<T> = std::result::Result<T, shoal_api_types::backup::JobError>;
