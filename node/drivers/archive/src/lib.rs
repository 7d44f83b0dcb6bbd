//! A container's file system as clients see it: a private view of its root with its volumes, tar streams out of and into
//! it, what a path is, and what the container changed.
//!
//! Every path is resolved by descriptor inside the view, so nothing that a container or an archive puts there leads
//! outside, also while it changes. Memory is bounded whatever the tree or the archive is like. The mounts of a view are
//! in a mount namespace of its own that no process is in: the host's table never shows them, and they are gone with the
//! last descriptor, however the daemon ends. Everything blocks. It never decides who may read or write what.
//!
//! Called by `node/host/engine`.

mod changes;
mod error;
mod exact;
mod layer;
mod lower;
mod make_directory;
mod pack;
mod path;
mod shift;
mod stat;
mod times;
mod unpack;
mod view;
mod write;

pub use changes::{Change, Kind, changes};
pub use error::{Error, Result};
pub use exact::{
    Clones, Mirror, QUIET, QuietFile, QuietFiles, Versions, backup, data_bytes, manifest, quiet_files,
    tracks_mapped_writes,
};
pub use layer::{Whole, exact_layer, layer};
pub use lower::lower;
pub use make_directory::make_directory;
pub use pack::{export, pack, pack_for, volume};
pub use path::{ClientPath, within};
pub use shift::Shift;
pub use stat::{Stat, stat};
pub use unpack::{
    Content, Options, Verified, advance, directory, replay, restore, unpack, update, update_unsynced, verify,
};
pub use view::{Base, Mounted, Tree, View, mounted};
