//! One deploy or rollback of a stack. It needs `FeatureLevel::V8` on all managers, and never leaves them.

use crate::id::RevisionId;
use crate::meta::Meta;
use crate::service::ServiceSpec;
use crate::service_image::ServiceImage;
use serde::{Deserialize, Serialize};
use shoal_api_types::swarm::{Differences, RevisionKind, RevisionOutcome};
use std::fmt;
use std::sync::Arc;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Revision {
    pub id: RevisionId,
    pub meta: Meta,
    pub stack: String,
    pub number: u64,
    pub kind: RevisionKind,
    pub outcome: RevisionOutcome,
    pub author: String,
    pub commit: String,
    /// The revision that a rollback applies, or to which a failed deploy returns.
    pub restored: Option<u64>,
    pub changed: Vec<String>,
    pub failed: Vec<String>,
    pub differences: Differences,
    pub notes: Vec<String>,
    /// Digests of the names of the variables and env files that gave each service a value.
    pub inputs: Vec<String>,
    /// While it is applied, the services to go back to; afterwards those that it left. Only the newest revision and the good
    /// ones keep them.
    pub services: Vec<ServiceVersion>,
    /// Of the command that made it, which alone may read `result`.
    pub token: Concealed,
    /// While it is applied: the request and the applier's checkpoint, as JSON. A new leader continues from these.
    pub request: Concealed,
    pub checkpoint: Concealed,
    /// The last line of a success, or the error with its log lines.
    pub result: Option<Result<Concealed, Concealed>>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceVersion {
    /// As the API shows it. It refers to networks, project files and the versions of secrets and configs by their ids.
    pub spec: ServiceSpec,
    pub image: Option<Arc<ServiceImage>>,
    /// `X-Registry-Auth`; empty for none.
    pub login: Concealed,
}

/// Text that may hold a secret, and so must not reach a log through `{:?}`.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Concealed(pub String);

impl fmt::Debug for Concealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "<{} bytes>", self.0.len())
    }
}

impl Revision {
    /// The versions to which the stack may still return. Their images, files and secrets must stay.
    pub fn restorable(&self) -> &[ServiceVersion] {
        match self.outcome {
            RevisionOutcome::Applying | RevisionOutcome::Succeeded => &self.services,
            _ => &[],
        }
    }
}
