//! Decides which certificates to order, serve and delete, and explains failures. `node/ingress/certificates` does the I/O.
//!
//! All times are by the wall clock, as a certificate's are.

pub mod accounts;
mod challenge;
mod choice;
pub mod dns;
mod ec_key;
mod failure;
mod forms;
mod pem;
mod plan;
mod record;
pub mod shared;
mod status;
#[cfg(test)]
mod tests;

pub use challenge::check_served;
pub use choice::{Served, presented, served};
pub use failure::Failure;
pub use pem::{Bundle, check_pem};
pub use plan::{Plan, is_ordered, pause, plan};
pub use record::{change, fail, follow_window, install, install_internal, one_proposal, open_order, retry};
pub use status::{status, warning};
