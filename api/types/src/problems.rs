//! `/shoal/problems` and `/shoal/webhooks`.

use crate::Timestamp;
use crate::monitor::NodeStatus;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The source of the problems that follow from the managers' state. A node's is `node/ID`.
pub const CLUSTER_SOURCE: &str = "cluster";

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProblemList {
    /// Sorted by severity, kind and name.
    pub problems: Vec<Problem>,
    pub unchecked: Vec<Unchecked>,
    /// Risks of a cluster that works. They change no exit status, and are sent to no webhook.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub advice: Vec<Problem>,
}

/// A source whose problems are unknown or outdated.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Unchecked {
    pub source: String,
    pub reason: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Problem {
    /// Stays the same while the problem lasts, even if its code changes.
    #[serde(rename = "ID")]
    pub id: String,
    pub kind: ProblemKind,
    pub code: String,
    pub severity: Severity,
    pub title: String,
    /// Never quotes a value that a role hides.
    pub reason: String,
    /// The underlying error, which may quote such values. Only for admins, and never sent to a webhook.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub detail: String,
    pub name: String,
    #[serde(rename = "ObjectID")]
    pub object_id: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub node: String,
    /// The stack or the Compose project.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub stack: String,
    /// When the cause began or last occurred.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// A command or step to try.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub hint: String,
    pub source: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ProblemKind {
    #[default]
    Cluster,
    Node,
    Service,
    Container,
    Plugin,
    Webhook,
}

impl ProblemKind {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cluster => "cluster",
            Self::Node => "node",
            Self::Service => "service",
            Self::Container => "container",
            Self::Plugin => "plugin",
            Self::Webhook => "webhook",
        }
    }
}

/// The worse one sorts first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    #[default]
    Error,
    Warning,
}

impl Severity {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Error => "error",
            Self::Warning => "warning",
        }
    }
}

impl Problem {
    /// `service web`, or `container db on node2`.
    pub fn subject(&self) -> String {
        let (kind, name) = (self.kind.as_str(), &self.name);
        match self.kind {
            ProblemKind::Cluster => kind.to_owned(),
            ProblemKind::Container | ProblemKind::Plugin if !self.node.is_empty() => {
                format!("{kind} {name} on {}", self.node)
            }
            _ => format!("{kind} {name}"),
        }
    }
}

/// What a node's ingress proxy sees of its routes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProxyFindings {
    /// The proxy does not respond to its daemon.
    pub hung: bool,
    /// By task id: `refused`, `unreachable`, `silent`, `broken` or `server-error`. Releases may add causes.
    pub failing: BTreeMap<String, String>,
    /// The ids of the tasks that have given a visitor a good response.
    pub proven: BTreeSet<String>,
    /// The names of services for which requests find no task.
    pub unserved: BTreeSet<String>,
}

/// The code of the problem that `swarm join` and `swarm leave` print.
pub const BACKUP_ENDED_CODE: &str = "backup-ended";

/// One node's part of the list.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct NodeReport {
    pub status: NodeStatus,
    /// Its conditions, and the problems of its plugins and of containers that are no tasks.
    pub problems: Vec<Problem>,
    /// Ids of tasks.
    pub out_of_memory: Vec<String>,
    pub unhealthy: Vec<String>,
    pub proxy: ProxyFindings,
    /// The data of its plain containers, apart from what is disposable.
    pub data: Vec<crate::backup::Subject>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    #[default]
    Json,
    Slack,
    Discord,
    Ntfy,
}

/// A credential: `{:?}` does not show it.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WebhookUrl(pub String);

impl fmt::Debug for WebhookUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddWebhook {
    pub name: String,
    #[serde(rename = "URL")]
    pub url: WebhookUrl,
    /// By default it follows from the URL's host.
    pub format: Option<WebhookFormat>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct WebhookSummary {
    pub name: String,
    pub format: WebhookFormat,
    pub created_at: Timestamp,
    pub last_sent_at: Option<Timestamp>,
    /// Problems that were sent and are not resolved.
    pub open: usize,
    /// Empty unless the last attempt failed.
    pub error: String,
}

/// The error does not quote the name, which may be a misplaced URL.
pub fn check_webhook_name(name: &str) -> Result<(), &'static str> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    match name.len() <= 64 && name.starts_with(char::is_alphanumeric) && name.chars().all(is_allowed) {
        true => Ok(()),
        false => Err(
            "invalid webhook name: use up to 64 letters, digits, '-', '_' and '.', and begin with a letter or digit",
        ),
    }
}
