//! A one-node Kubernetes cluster from the host's kubeadm and kubelet, for `shoal kubernetes`. The CLI links it only on Linux.
//!
//! It changes the host itself. Each change is recorded in [`state::State`] before it is made, so `down` can undo an `up`
//! that was interrupted anywhere.

mod bridge;
mod daemon;
mod down;
mod files;
mod host;
mod kubeconfig;
mod kubelet;
mod preflight;
mod programs;
mod state;
mod status;
mod step;
mod supervisor;
mod up;

pub use down::run as down;
pub use programs::Programs;
pub use status::{Status, get_status};
pub use supervisor::run as supervise_kubelet;
pub use up::{UpRequest, run as up};
