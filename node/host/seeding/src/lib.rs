//! Copies a project's files into the volume that stands for a writable bind, and later only what changed in the project.
//!
//! ```text
//! files               the folder or file; tasks mount it, or parts of it, as a subpath
//! .shoal/sent.json    each path as it was last sent
//! .shoal/applied.json the version that each mounted subpath has
//! .shoal/staging/     new files until they are durable
//! .shoal/withdrawn/   sent files that the project no longer has
//! ```
//!
//! The state is part of the volume, so moves and backups carry it. Tasks can write anywhere in a volume: every path is resolved
//! by descriptor and no link is followed. `merge` decides, and everything blocks. The engine calls [`apply`] before a task starts.

mod examine;
mod merge;
mod state;
mod tree;
mod update;

pub use examine::{skipped_files, written_file};
pub use update::{Seed, apply, warning};
