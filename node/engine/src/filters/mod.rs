//! Filters that several lists share.

mod patterns;
mod until;

pub(crate) use patterns::Patterns;
pub(crate) use until::until;
