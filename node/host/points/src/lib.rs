//! Consistent points: what several volumes and host paths held at one instant, as after a crash.
//!
//! ```text
//!           before the freeze                     frozen                        after the thaw
//! reflink   clone quiet files, write back others  clone the others              compare the clones, or arrange them as a tree
//! compare   passes until few changes remain       a last pass, into a spool     send the spools, or apply them to a local copy
//! ```
//!
//! A freeze never waits for a receiver. No file outlasts its point, and the volume driver deletes those of a killed daemon.
//! Direct I/O that was submitted before the freeze may be captured in part. The writer has not seen it complete, so a power
//! failure could have left the same.
//!
//! Called for backups ([`Capture::tree`]) and standby copies ([`Points::changes`]).

mod capture;
mod draft;
mod error;
mod outbox;
mod pacing;
mod point;
mod points;
mod scratch;
mod source;

pub use capture::Capture;
pub use draft::{Draft, StoredFile};
pub use error::Error;
pub use outbox::Pass;
pub use point::{Method, Point, Request};
pub use points::{Points, Tree};
