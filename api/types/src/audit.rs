//! The audit log: `GET /shoal/audit`.

use crate::Timestamp;
use crate::access::{Identity, Role, Via};
use serde::{Deserialize, Serialize};

/// How a request ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    #[default]
    Ok,
    /// The client was not allowed to do it.
    Refused,
    /// It ended with an error, or the client disconnected before its end.
    Failed,
}

impl Outcome {
    pub const ALL: [Self; 3] = [Self::Ok, Self::Refused, Self::Failed];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Refused => "refused",
            Self::Failed => "failed",
        }
    }
}

impl std::str::FromStr for Outcome {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|outcome| outcome.as_str() == text);
        found.ok_or_else(|| format!("unknown outcome {text:?}: use ok, refused or failed"))
    }
}

/// Who did what to which object. It never holds a body, an environment or an error's text.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AuditRecord {
    /// When the request ended. Set by the log.
    pub time: Timestamp,
    /// The node that the client reached. Set when the record is read.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    pub user: String,
    pub via: Via,
    /// None if the client proved no identity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<Role>,
    pub address: String,
    /// `service`, `container`, …
    pub kind: String,
    pub action: String,
    /// The object's name, or the client's reference to it if the name is not known.
    pub object: String,
    /// The object's id, if it is known and is not `object`.
    #[serde(rename = "ObjectID", skip_serializing_if = "String::is_empty")]
    pub object_id: String,
    pub stack: String,
    pub outcome: Outcome,
    /// The HTTP status; 0 if no response was sent.
    pub status: u16,
    /// The names of the fields that an update changed.
    pub fields: Vec<String>,
    /// The rights that a request gives a user, such as `role=deployer exec=true stacks=shop`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub granted: String,
}

impl AuditRecord {
    /// A record with the fields that describe the client.
    pub fn by(identity: &Identity) -> Self {
        Self {
            user: identity.user.clone(),
            via: identity.via,
            role: Some(identity.grant.role),
            address: identity.address.clone(),
            ..Self::default()
        }
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AuditResponse {
    /// Oldest first.
    pub records: Vec<AuditRecord>,
    /// Names of the nodes whose records are missing.
    pub missing: Vec<String>,
}
