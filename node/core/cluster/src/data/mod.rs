//! A service's data: which volumes form a set, who has them, how they are protected, and what to do when they are missing.
//!
//! `docs/internals/data.md` has the design. `volumes` decides which copy of a volume is the current one.

mod members;
mod missing;
pub mod protection;
#[cfg(test)]
mod tests;

pub(crate) use members::{has_left, last_node, record};
pub use missing::{Missing, missing};
pub(crate) use missing::{advice_for_anonymous, is_required};
