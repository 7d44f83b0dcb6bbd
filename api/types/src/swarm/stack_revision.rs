//! The revisions of a stack, and the request with which the leader makes one. Docker does not have them.

use crate::Timestamp;
use crate::access::Identity;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// Of a [`StackChange`] as JSON. The leader stores it until the change has ended.
pub const STACK_CHANGE_BYTES_MAX: usize = 4 << 20;
/// Of its `Notes`.
pub const STACK_NOTES_MAX: usize = 4096;
/// Of its `Inputs`.
pub const STACK_INPUTS_MAX: usize = 16384;

/// Body of `POST /shoal/stacks/{stack}/deploy` and `…/rollback`.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackChange {
    /// Chosen at random by the command. A repeated request makes no second revision.
    pub token: String,
    /// Set by the daemon that the client calls. The leader writes with this user's role.
    pub author: Identity,
    /// Set between daemons only: the leader changes nothing, and returns the requests that it would make.
    pub rehearse: bool,
    pub commit: String,
    /// Digests of the deploy's notes, so that the next one can omit them.
    pub notes: Vec<String>,
    /// For a deploy: digests of the names of the variables and env files that give each service a value.
    pub inputs: Vec<String>,
    /// Limits each wait; 0 for no limit.
    pub timeout_ms: u64,
    /// For a deploy: the translated project, as `shoal stack deploy` of this release sends it.
    pub deploy: Option<Value>,
    /// For a rollback: the revision, unless it is the last good one.
    pub to: Option<u64>,
    /// For a rollback: the values of `--leave-data`.
    pub leave_data: Vec<String>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackChangeResponse {
    pub number: u64,
    /// The response to `Rehearse`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub requests: Vec<PlannedRequest>,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PlannedRequest {
    pub method: String,
    pub path: String,
    pub body: Option<Value>,
    /// Names the object in a refusal.
    pub subject: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RevisionKind {
    #[default]
    Deploy,
    Rollback,
    /// What another client had made of the stack when the next deploy or rollback began.
    Found,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RevisionOutcome {
    #[default]
    Applying,
    Succeeded,
    /// It failed, and the last good revision serves again.
    Returned,
    /// It failed, and some of it is still deployed.
    Failed,
    /// A later command took over before the outcome was known.
    Superseded,
    /// It had nothing to write. The history omits it, and its number is used again.
    Unchanged,
}

/// Response of `GET /shoal/stacks/{stack}/revisions`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackHistory {
    /// Oldest first.
    pub revisions: Vec<StackRevision>,
    /// The good revision that the services have. None during a change, after a failure that stayed, and with any `Drift`.
    pub serving: Option<u64>,
    /// The services that other commands have changed since the newest revision.
    pub drift: Vec<String>,
    /// Those of the last deploy's [`StackChange`].
    pub notes: Vec<String>,
    /// Those of the [`StackChange`] that the services come from.
    pub inputs: Vec<String>,
}

/// It has no spec, no error text and no log.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackRevision {
    pub number: u64,
    pub kind: RevisionKind,
    pub outcome: RevisionOutcome,
    pub created_at: Timestamp,
    pub author: String,
    pub commit: String,
    /// The revision that a rollback applied, or to which a failed deploy returned.
    pub restored: Option<u64>,
    /// The services that it wrote or removed.
    pub changed: Vec<String>,
    pub failed: Vec<String>,
    pub differences: Differences,
}

/// What a revision set out to change, without any value that a viewer may not read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Differences {
    pub listed: Vec<Difference>,
    /// How many more there were.
    pub omitted: u64,
}

/// A line of `shoal stack diff`. A created or removed service has only the field `Service`, with its image.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Difference {
    pub service: String,
    pub field: String,
    pub old: String,
    pub new: String,
}

/// Response of `GET /shoal/stacks/{stack}/progress`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct StackProgress {
    pub outcome: RevisionOutcome,
    /// All services are written, and the leader waits for their tasks.
    pub written: bool,
    /// The output after the request's `cursor`.
    pub output: Vec<StackOutput>,
    pub cursor: String,
    /// The present state of each service that is waited for.
    pub rows: Vec<OutputLine>,
    /// Once it has ended: the last line of a success, or else the error.
    pub result: Option<Result<String, String>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StackOutput {
    Line(OutputLine),
    /// The last state of the services of a wait that has ended.
    Rows(Vec<OutputLine>),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OutputLine {
    pub tone: Tone,
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Tone {
    Plain,
    Faint,
    Busy,
    Good,
    Changed,
    Bad,
    /// For standard error, also with `--quiet`.
    Warning,
}

impl Tone {
    pub fn line(self, text: impl Into<String>) -> OutputLine {
        OutputLine {
            tone: self,
            text: text.into(),
        }
    }
}
