//! A service's data: which volumes form a set, who has them, how they are protected, and what to do when they are missing.
//!
//! `docs/internals/data.md` has the design. `volumes` decides which copy of a volume is the current one.

mod exclusions;
mod global;
pub mod groups;
mod inherited;
mod left;
mod members;
mod missing;
pub mod protection;
pub(crate) mod reverted;
mod sets;
mod site;
#[cfg(test)]
mod tests;

pub use inherited::end_inherited;
pub use left::{Left, left};
pub(crate) use members::{current, has_left, last_node, record};
pub use missing::{Missing, advice_if_moved, is_gone, missing};
pub(crate) use missing::{advice_for_anonymous, is_required, is_required_by_other, requires_folders};
pub use sets::{DataMount, DataPolicy, DataSet, sets, sets_of};
pub(crate) use sets::{home, sets_among};
pub(crate) use site::{Member, Site, has_data, next_task, node_or_removed, wanted_task};
