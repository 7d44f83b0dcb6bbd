//! Decides what a user's role allows. `api/http` looks objects up and executes these decisions; an admin needs none of them.
//!
//! ```text
//! request ─ classify ─ admit ─ Subject::check ─ deploy | operate ─ references ─ handler ─ View ─ response
//!           (table)    (role)  (stack)          (confine)                                 (redact)
//! ```
//! Everything fails closed: an unlisted route is for admins, a spec may use only the fields that `confine` lists, and a
//! response shows only those that `shapes` lists.

mod admit;
pub mod build;
mod changes;
pub mod confine;
pub mod deploy;
pub mod grants;
pub mod http;
pub mod operate;
pub mod plan;
mod ports;
mod redact;
pub mod references;
mod rule;
mod shapes;
mod stacks;
mod subject;
mod table;
#[cfg(test)]
mod tests;
mod view;
mod volumes;

pub use admit::{Denied, Verdict, admit, admit_stack};
pub use changes::changed_fields;
pub use rule::{Check, Match, Reply, Rule, Server, classify};
pub use stacks::{STACK_LABEL, is_limited, stack_of};
pub use subject::Subject;
pub use table::RULES;
pub use view::{Sight, View, as_viewers_see};
pub use volumes::{check_removal, has_data};
