//! Targets: the buckets and directories that hold backups.

use super::Policy;
use crate::Timestamp;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A key or password: `{:?}` does not show it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct S3Credentials {
    #[serde(rename = "AccessKeyID")]
    pub access_key_id: Secret,
    pub secret_access_key: Secret,
    pub session_token: Secret,
    pub region: String,
    /// PEM, for a server whose certificate the hosts do not trust.
    #[serde(rename = "CACertificate")]
    pub ca_certificate: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddTarget {
    pub name: String,
    #[serde(rename = "URL")]
    pub url: String,
    /// The recovery key, from which the repositories' passwords are derived.
    pub key: Secret,
    pub credentials: Option<S3Credentials>,
    /// The target refuses deletion, so retention is not applied.
    pub append_only: bool,
    /// It gets all data that names no target and is not disposable.
    pub default: bool,
    /// For the data that it gets as a default target.
    pub policy: Policy,
}

/// Absent fields keep their values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpdateTarget {
    /// A new address of the same backups.
    #[serde(rename = "URL")]
    pub url: Option<String>,
    /// An empty region or CA certificate keeps the stored one.
    pub credentials: Option<S3Credentials>,
    pub append_only: Option<bool>,
    pub default: Option<bool>,
    /// An empty value keeps the stored one.
    pub policy: Policy,
}

/// Why nothing is written to a target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PauseReason {
    User,
    /// It had backups when it was added.
    Existing,
    /// The cluster's state comes from a backup.
    Restored,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TargetSummary {
    pub name: String,
    /// In restic's form.
    #[serde(rename = "URL")]
    pub url: String,
    pub paused: Option<PauseReason>,
    pub default: bool,
    /// Empty unless it is a default target.
    pub policy: Policy,
    pub append_only: bool,
    /// The replicas, groups and containers that have or get backups here.
    pub sources: usize,
    /// Names the nodes that cannot run backups.
    pub warnings: Vec<String>,
    pub created_at: Timestamp,
}
