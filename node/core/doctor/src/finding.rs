//! The result of a check, also as `--format json` prints it.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Ok,
    /// Harmless now.
    Note,
    /// Could not be checked.
    Skipped,
    /// A feature fails, or will fail.
    Warning,
    /// The daemon or its containers cannot work.
    Error,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Finding {
    pub check: String,
    pub status: Status,
    pub message: String,
    /// Empty only for [`Status::Ok`].
    pub fix: String,
}

impl Finding {
    /// Names the check in its findings. `passed` is the text for a check that found nothing.
    pub fn of_check(name: &str, mut found: Vec<Finding>, passed: &str) -> Vec<Finding> {
        if found.is_empty() {
            found.push(Status::Ok.finding(passed, ""));
        }
        found.iter_mut().for_each(|finding| finding.check = name.into());
        found
    }
}

impl Status {
    pub fn finding(self, message: impl Into<String>, fix: impl Into<String>) -> Finding {
        Finding {
            check: String::new(),
            status: self,
            message: message.into(),
            fix: fix.into(),
        }
    }
}
