//! Volumes of this node.

mod foreign;
mod mounted;
mod table;
mod task_options;
mod verbs;
mod view;

pub(crate) use foreign::Foreign;
pub(crate) use mounted::Lease;
pub use table::{Fill, LOCAL, VolumeRequest, VolumeTable};
pub use verbs::Volumes;
pub(crate) use view::with_layers;
