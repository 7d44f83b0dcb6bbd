//! The lock that keeps two commands from changing one stack at the same time. Docker does not have it.

use serde::{Deserialize, Serialize};
use std::time::Duration;

/// A lock that is not renewed for this time is free.
pub const STACK_LOCK_LEASE: Duration = Duration::from_secs(10);

/// Body of `POST /shoal/stack-locks/{stack}`. Status 409 means that another command has the lock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackLockRequest {
    pub action: LockAction,
    /// Chosen at random by the command.
    pub token: String,
    /// Describes the command to those that wait.
    pub holder: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LockAction {
    #[default]
    Take,
    /// Like `Take`, after a refusal.
    Wait,
    /// Refused if another command has had the lock since.
    Renew,
    Release,
}
