//! Progress streams (pull, load, import) and the error body.

use crate::go::empty;
use crate::sizes::human_size;
use serde::{Deserialize, Serialize};

/// One line of a progress stream.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct JsonMessage {
    #[serde(skip_serializing_if = "empty")]
    pub stream: String,
    #[serde(skip_serializing_if = "empty")]
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub status: String,
    #[serde(rename = "progressDetail", skip_serializing_if = "empty")]
    pub progress_detail: Option<ProgressDetail>,
    /// The bar as text; for clients older than API 1.48.
    #[serde(skip_serializing_if = "empty")]
    pub progress: String,
    #[serde(skip_serializing_if = "empty")]
    pub id: String,
    #[serde(rename = "errorDetail", skip_serializing_if = "empty")]
    pub error_detail: Option<ErrorDetail>,
    /// Copy of `errorDetail.message`; for clients older than API 1.48.
    #[serde(skip_serializing_if = "empty")]
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub error: String,
    #[serde(skip_serializing_if = "empty")]
    pub aux: Option<serde_json::Value>,
}

impl JsonMessage {
    pub fn status(text: impl Into<String>) -> Self {
        Self {
            status: text.into(),
            ..Self::default()
        }
    }
    pub fn with_id(id: impl Into<String>, status: impl Into<String>) -> Self {
        Self {
            id: id.into(),
            status: status.into(),
            ..Self::default()
        }
    }
    pub fn failure(text: impl Into<String>) -> Self {
        let message = text.into();
        Self {
            error: message.clone(),
            error_detail: Some(ErrorDetail { code: 0, message }),
            ..Self::default()
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ProgressDetail {
    #[serde(skip_serializing_if = "empty")]
    pub current: i64,
    #[serde(skip_serializing_if = "empty")]
    pub total: i64,
    #[serde(skip_serializing_if = "empty")]
    pub start: i64,
    #[serde(skip_serializing_if = "empty")]
    pub hidecounts: bool,
    #[serde(skip_serializing_if = "empty")]
    pub units: String,
}

impl ProgressDetail {
    /// The text that clients before API 1.48 print: `[==>   ]    1.2MB/3.4MB`.
    pub fn bar(&self) -> String {
        const WIDTH: usize = 50;
        let (current, total) = (self.current as f64, self.total as f64);
        if current <= 0.0 && total <= 0.0 {
            return String::new();
        }
        if total <= 0.0 || current > total {
            return format!("{:>8}", human_size(current));
        }
        let filled = "=".repeat((current / total * WIDTH as f64) as usize) + ">";
        format!(
            "[{filled:WIDTH$.WIDTH$}] {:>8}/{}",
            human_size(current),
            human_size(total)
        )
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ErrorDetail {
    #[serde(skip_serializing_if = "empty")]
    pub code: i64,
    #[serde(skip_serializing_if = "empty")]
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub message: String,
}

/// The body of every error reply.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ErrorResponse {
    #[serde(serialize_with = "crate::os_error::serialize")]
    pub message: String,
}

/// Answers that carry nothing but an id (`exec create`, `commit`).
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IdResponse {
    #[serde(rename = "Id", alias = "ID")]
    pub id: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bars_fill() {
        let at = |current, total| {
            ProgressDetail {
                current,
                total,
                ..ProgressDetail::default()
            }
            .bar()
        };
        assert_eq!(at(0, 100), format!("[>{}]       0B/100B", " ".repeat(49)));
        assert_eq!(at(100, 100), format!("[{}]     100B/100B", "=".repeat(50)));
        assert_eq!(
            at(20, 100),
            format!("[{}>{}]      20B/100B", "=".repeat(10), " ".repeat(39))
        );
        assert_eq!(at(1_234_567, 0), " 1.235MB");
        assert_eq!(at(0, 0), "");
    }
}
