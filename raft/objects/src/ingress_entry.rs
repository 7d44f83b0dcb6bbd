//! What a node's proxy serves. Entries are derived from the other objects, and sent like network entries.

use crate::certificate::Challenge;
use crate::id::{NodeId, ServiceId, TaskId};
use crate::labels::{HttpProtocol, HttpRules, HttpTarget};
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::Secret;
use shoal_api_types::ingress::AccessLog;
use std::collections::BTreeSet;
use std::net::{SocketAddr, SocketAddrV4};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum IngressEntry {
    /// A node runs a proxy while it has this entry.
    Settings(SettingsEntry),
    Host(HostEntry),
    Backend(BackendEntry),
    Certificate(CertificateEntry),
}

/// A newer entry of the same key replaces an older one.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum IngressKey {
    Settings,
    Host(String),
    Backend(TaskId),
    Certificate(String),
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct IngressChanges {
    pub set: Vec<IngressEntry>,
    pub removed: Vec<IngressKey>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct SettingsEntry {
    pub revision: u64,
    pub http_port: u16,
    pub https_port: u16,
    /// The port in redirects; absent from 0.4.0's managers.
    pub public_https_port: Option<u16>,
    /// The HTTP ports of some other nodes' proxies.
    pub peers: Vec<SocketAddr>,
    /// The same of nodes that the cluster has lost, at each address that may still reach them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub absent: Vec<SocketAddr>,
    /// In CIDR notation.
    pub trusted_proxies: Vec<String>,
    pub access_log: AccessLog,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct HostEntry {
    /// In lower case. A leading `*.` matches one part of a name that has no entry of its own.
    pub name: String,
    /// The id of its certificate, which has no entry until it is issued. `None` for plain HTTP.
    pub certificate: Option<String>,
    /// The longest path first.
    pub routes: Vec<RouteEntry>,
    pub challenges: Vec<Challenge>,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RouteEntry {
    pub path: String,
    /// Empty with `rules`. A node of release 0.4 ignores those, and must then find no task.
    pub service: ServiceId,
    pub service_name: String,
    /// `None` for a plain route.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rules: Option<Box<RulesEntry>>,
}

/// The fields of [`HttpRoute`](crate::labels::HttpRoute) that need `FeatureLevel::V8`.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct RulesEntry {
    pub service: ServiceId,
    pub exact: bool,
    pub port: Option<u16>,
    pub protocol: Option<HttpProtocol>,
    pub rules: HttpRules,
    /// What the login of `rules` names. If that was not found, the route admits nobody.
    pub login: Option<LoginEntry>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LoginEntry {
    /// Lines of `NAME:HASH`.
    Passwords(Secret),
    Forward(ForwardEntry),
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ForwardEntry {
    pub service: ServiceId,
    /// `None` for each backend's own, as is `protocol`.
    pub port: Option<u16>,
    pub protocol: Option<HttpProtocol>,
    /// The `Host` header. `None` for the visitor's.
    pub host: Option<String>,
    pub path: String,
    /// The headers of its response that the task gets.
    pub headers: Vec<String>,
}

/// Its port and protocol are its own, because an update may change them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct BackendEntry {
    pub task: TaskId,
    /// May have no route.
    pub service: ServiceId,
    pub node: NodeId,
    /// On the ingress network.
    pub address: SocketAddrV4,
    pub protocol: HttpProtocol,
    /// It serves only the routes with one of these. Absent from 0.4.0's managers, whose routes all use a task's own.
    #[serde(default)]
    pub targets: Option<BTreeSet<HttpTarget>>,
    pub state: BackendState,
    /// It is draining, and the service is down until it has stopped.
    #[serde(default)]
    pub urgent: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum BackendState {
    Ready,
    /// Its node is lost or impaired. For reports and for 0.4.0: later nodes rank their backends themselves.
    Fallback,
    /// It gets no new request, and is stopped once every node has listed it in `ProxyReport::drained`.
    Draining,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct CertificateEntry {
    /// A host name, `secret:NAME`, or `placeholder:HOST` for one that only completes the handshake.
    pub id: String,
    /// The key and the chain.
    pub pem: Secret,
}

impl IngressEntry {
    pub fn key(&self) -> IngressKey {
        match self {
            Self::Settings(_) => IngressKey::Settings,
            Self::Host(host) => IngressKey::Host(host.name.clone()),
            Self::Backend(backend) => IngressKey::Backend(backend.task.clone()),
            Self::Certificate(certificate) => IngressKey::Certificate(certificate.id.clone()),
        }
    }
}
