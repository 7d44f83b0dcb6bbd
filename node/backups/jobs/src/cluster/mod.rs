//! The repository from which a cluster or a single host is recovered.
//!
//! ```text
//! host "image"     /image.tar       one image, as `docker save` writes it; saved once, tagged with its id
//! host "cluster"   /catalog.json    the sources and the images; tagged with the ids of those images
//!                  /swarm.backup    as `shoal swarm backup` writes it; absent for a single host
//! ```
//! A state is saved after its images and forgotten before them. Only the leader has this repository's password.

mod catalog;
mod images;
mod recover;
mod save;

pub use recover::SavedState;
pub use save::ClusterBackup;
