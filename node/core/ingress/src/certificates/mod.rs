//! Decides which certificates to order, renew and delete, and explains failures. `node/ingress/certificates` does the I/O.
//!
//! All times are by the wall clock, as a certificate's are.

mod challenge;
mod failure;
mod pem;
mod plan;
mod record;
mod status;
#[cfg(test)]
mod tests;

pub use challenge::check_served;
pub use failure::Failure;
pub use pem::{Bundle, check_pem};
pub use plan::{Plan, is_ordered, pause, plan};
pub use record::{change, fail, follow_window, install, open_order, retry};
pub use status::status;
