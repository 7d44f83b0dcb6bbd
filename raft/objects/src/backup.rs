//! The targets and sources of scheduled backups. They need `FeatureLevel::V7` on all managers.

use crate::id::{BackupSourceId, BackupTargetId};
use crate::meta::Meta;
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::{PauseReason, Policy, S3Credentials, Secret, Source};

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupTarget {
    /// Equals the name.
    pub id: BackupTargetId,
    pub meta: Meta,
    pub name: String,
    /// In restic's form, without a trailing slash.
    pub url: String,
    /// The recovery key. It never leaves the managers: a node gets the password of one repository.
    pub key: Secret,
    pub credentials: Option<S3Credentials>,
    pub append_only: bool,
    /// It gets all data that names no target and is not disposable. Needs `FeatureLevel::V8` on all managers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub default: bool,
    /// For the data that it gets as a default target.
    #[serde(skip_serializing_if = "Policy::is_empty")]
    pub policy: Policy,
    pub paused: Option<PauseReason>,
}

/// Outlives its service or container if it has a backup.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct BackupSource {
    /// Equals the name.
    pub id: BackupSourceId,
    pub meta: Meta,
    /// `TARGET/SOURCE`.
    pub name: String,
    pub source: Source,
}

impl From<Source> for BackupSource {
    fn from(source: Source) -> Self {
        let name = format!("{}/{}", source.target, source.name);
        Self {
            id: name.clone().into(),
            meta: Meta::default(),
            name,
            source,
        }
    }
}
