//! `/shoal/trust`: the policy that decides which images may run. `core/image` parses the policy document.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The policies that a node enforces. An image must satisfy both.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Policies {
    pub cluster: Option<Value>,
    /// From `daemon.json`.
    pub host: Option<Value>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct VerifyRequest {
    /// A name or an ID.
    pub image: String,
    /// The image that is meant, if the name may refer to another one by now.
    #[serde(rename = "ImageID")]
    pub image_id: String,
    /// Used in place of the node's policies.
    pub policy: Option<Value>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Verdict {
    /// Empty if the image was not found.
    #[serde(rename = "ImageID")]
    pub image_id: String,
    /// Whether the image satisfies every policy, whatever its mode.
    pub trusted: bool,
    /// Whether a policy in the mode `enforce` refuses it.
    pub refused: bool,
    /// The rule that decided, and why.
    pub reason: String,
}
