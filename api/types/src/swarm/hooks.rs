//! Commands that a node runs inside a task's container: Compose's `post_start` and `pre_stop`.

use crate::go::empty;
use serde::{Deserialize, Serialize};

/// A label of a container spec with hooks. Docker's clients drop the field but keep the label, and so the hooks stay.
pub const HOOKS_LABEL: &str = "stack.hooks";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Hooks {
    #[serde(skip_serializing_if = "empty")]
    pub post_start: Vec<Hook>,
    #[serde(skip_serializing_if = "empty")]
    pub pre_stop: Vec<Hook>,
}

impl Hooks {
    pub fn all(&self) -> impl Iterator<Item = &Hook> {
        self.post_start.iter().chain(&self.pre_stop)
    }
}

/// Empty fields mean the container's own settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Hook {
    pub command: Vec<String>,
    /// In addition to the container's.
    #[serde(skip_serializing_if = "empty")]
    pub env: Vec<String>,
    #[serde(skip_serializing_if = "empty")]
    pub dir: String,
    #[serde(skip_serializing_if = "empty")]
    pub user: String,
    #[serde(skip_serializing_if = "empty")]
    pub privileged: bool,
}
