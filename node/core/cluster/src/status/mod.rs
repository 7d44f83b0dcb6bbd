//! The status of each replica, and the verdict on a service's rollout.
//!
//! ```text
//! a task ─▶ Replica::of ─┬─ with the cluster's state ─▶ Replica::judge ─▶ problems, and describe for `explain`
//!                        └─ for the present spec ─────▶ Progress ─▶ `explain`, `service update`, `stack deploy`
//! ```
//! [`Progress`] needs only what Docker's API lists. A client therefore reaches the same verdict with a daemon that serves
//! none, and for a whole stack in two requests.

mod counts;
mod describe;
mod listing;
mod replica;
mod rollout;
pub mod text;

pub use counts::counts;
pub(crate) use describe::{describe, replica_name};
pub(crate) use replica::update_wait;
pub use replica::{Replica, is_blocked, recovery_time};
pub use rollout::{Progress, has_attempt_limit};
