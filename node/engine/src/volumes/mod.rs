//! Volumes of this node.

mod api;
mod data;
mod locks;
mod mounted;
mod plugin;
mod subpath;
mod table;
mod task_options;
mod transfer;
mod view;

pub use api::Volumes;
pub(crate) use mounted::Lease;
pub(crate) use plugin::Foreign;
pub(crate) use subpath::subpath;
pub use table::{Fill, LOCAL, VolumeRequest, VolumeTable};
pub(crate) use view::with_layers;
