//! What agents are told and what they say, on every manager, from its own replica.

mod description;
mod examiner;
pub(crate) mod heartbeats;
mod messages;
pub(crate) mod notifier;
pub(crate) mod reports;
pub(crate) mod session;
pub(crate) mod sessions;

pub(crate) use examiner::Examiner;
pub(crate) use heartbeats::Heartbeats;
pub(crate) use reports::Reports;
pub(crate) use sessions::Sessions;
