//! `/shoal/ingress`: the settings and status of the HTTPS ingress.

use crate::Timestamp;
use crate::backup::Secret;
use serde::{Deserialize, Serialize};

pub const ACME_DIRECTORY_DEFAULT: &str = "https://acme-v02.api.letsencrypt.org/directory";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IngressSettings {
    /// The ACME account's contact; may be empty.
    pub email: String,
    #[serde(rename = "ACMEDirectory")]
    pub acme_directory: String,
    /// PEM, for an ACME server whose certificate the hosts do not trust.
    #[serde(rename = "ACMECA")]
    pub acme_ca: String,
    /// The kind of certificate to order, by the CA's name for it. Empty for the CA's default.
    #[serde(rename = "ACMEProfile", skip_serializing_if = "String::is_empty")]
    pub acme_profile: String,
    /// Of the certificates that are issued from now on.
    pub key_type: KeyType,
    /// Of the external account binding; its key is never shown.
    #[serde(rename = "EABKeyID", skip_serializing_if = "String::is_empty")]
    pub eab_key_id: String,
    /// Placement constraints, all of which a node must satisfy.
    pub constraints: Vec<String>,
    /// Host names or ids. Empty means all nodes.
    pub nodes: Vec<String>,
    /// The subnets, in CIDR notation, whose `X-Forwarded-*` headers are kept.
    pub trusted_proxies: Vec<String>,
    #[serde(rename = "HTTPPort")]
    pub http_port: u16,
    #[serde(rename = "HTTPSPort")]
    pub https_port: u16,
    /// The port that a router forwards to `https_port`; 0 if clients use that one.
    #[serde(rename = "PublicHTTPSPort")]
    pub public_https_port: u16,
    pub access_log: AccessLog,
}

impl Default for IngressSettings {
    fn default() -> Self {
        Self {
            email: String::new(),
            acme_directory: ACME_DIRECTORY_DEFAULT.into(),
            acme_ca: String::new(),
            acme_profile: String::new(),
            key_type: KeyType::default(),
            eab_key_id: String::new(),
            constraints: Vec::new(),
            nodes: Vec::new(),
            trusted_proxies: Vec::new(),
            http_port: 80,
            https_port: 443,
            public_https_port: 0,
            access_log: AccessLog::default(),
        }
    }
}

impl IngressSettings {
    /// The port in redirects and URLs.
    pub fn visitors_https_port(&self) -> u16 {
        match self.public_https_port {
            0 => self.https_port,
            port => port,
        }
    }
}

/// The curve of a site's ECDSA key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KeyType {
    #[default]
    P256,
    P384,
}

/// The requests that a proxy logs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AccessLog {
    Off,
    #[default]
    Errors,
    All,
}

/// The body of `POST /shoal/ingress/enable`. Absent fields keep their values, also after a disable.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct EnableIngress {
    pub email: Option<String>,
    #[serde(rename = "ACMEDirectory")]
    pub acme_directory: Option<String>,
    #[serde(rename = "ACMECA")]
    pub acme_ca: Option<String>,
    #[serde(rename = "ACMEProfile")]
    pub acme_profile: Option<String>,
    pub key_type: Option<KeyType>,
    /// An empty one removes it, as does another directory.
    pub external_account: Option<ExternalAccount>,
    pub constraints: Option<Vec<String>>,
    pub nodes: Option<Vec<String>>,
    pub trusted_proxies: Option<Vec<String>>,
    #[serde(rename = "HTTPPort")]
    pub http_port: Option<u16>,
    #[serde(rename = "HTTPSPort")]
    pub https_port: Option<u16>,
    #[serde(rename = "PublicHTTPSPort")]
    pub public_https_port: Option<u16>,
    pub access_log: Option<AccessLog>,
}

/// The credentials that some CAs require for a new ACME account.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ExternalAccount {
    #[serde(rename = "KeyID")]
    pub key_id: String,
    /// In Base64.
    pub key: Secret,
}

/// `GET /shoal/ingress`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IngressStatus {
    pub enabled: bool,
    /// The cluster was restored from a backup, and orders no certificate until it is resumed.
    pub paused: bool,
    pub settings: IngressSettings,
    /// The nodes that should run a proxy, by name.
    pub nodes: Vec<ProxyStatus>,
    /// By host and path.
    pub routes: Vec<RouteStatus>,
    /// The leader's; 0 for release 0.4, which would accept a login's label and ignore it.
    pub feature_level: u32,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProxyStatus {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node: String,
    pub address: String,
    pub state: ProxyState,
    /// Why it has failed, such as the owner of a taken port.
    pub error: String,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProxyState {
    /// The node has not reported on the current settings.
    #[default]
    Starting,
    Serving,
    Failed,
    /// The node is down. Its proxy may still serve its last routes.
    Unknown,
}

/// One host name and path of one service.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteStatus {
    /// Empty if the service's labels are invalid.
    pub host: String,
    pub path: String,
    /// It matches no path below `path`.
    pub exact: bool,
    #[serde(rename = "URL")]
    pub url: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service: String,
    pub stack: String,
    /// The containers' port; 0 if the image decides it and no task runs.
    pub port: u16,
    /// Tasks that receive requests; for a redirect or a fixed response, nodes that run a proxy.
    pub ready: u64,
    /// The networks that it admits; absent for all.
    pub allow: Option<Vec<String>>,
    /// The target, if it is a redirect.
    pub redirect: String,
    /// The proxy responds with a fixed text.
    pub fixed_response: bool,
    /// As a value of `shoal.http.auth`; empty for none.
    pub login: String,
    /// `error` says why the login admits nobody.
    pub login_unavailable: bool,
    /// The host's, as a value of `shoal.http.tls`.
    #[serde(rename = "TLS")]
    pub tls: String,
    /// Absent with `off`, and with an error.
    pub certificate: Option<CertificateStatus>,
    /// Why the route is not served: the ingress is off, another service has it, or its login is unavailable.
    pub error: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CertificateStatus {
    pub state: CertificateState,
    pub issuer: String,
    pub not_before: Option<Timestamp>,
    pub not_after: Option<Timestamp>,
    /// The next order: a renewal or a retry.
    pub next_attempt: Option<Timestamp>,
    /// Why there is no certificate, why it was not renewed, or why clients may refuse it.
    pub failure: Option<CertificateFailure>,
    /// It is expiring because the CA has asked for an early renewal, which keeps failing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub early_renewal: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CertificateState {
    /// There is none yet, and no attempt has failed.
    #[default]
    Pending,
    Valid,
    /// It is valid, and should have been replaced by now.
    Expiring,
    Expired,
    /// There is none.
    Failed,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CertificateFailure {
    pub reason: FailureReason,
    /// What happened and what to do.
    pub message: String,
    pub at: Option<Timestamp>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FailureReason {
    /// The name does not resolve.
    DnsMissing,
    /// Another server responds for the name.
    DnsElsewhere,
    PortClosed,
    RateLimited,
    /// The CA does not issue for this name or account.
    Rejected,
    CaUnreachable,
    /// No proxy serves the challenge.
    NoProxy,
    Paused,
    InvalidSecret,
    /// The selected CA issues only for trials.
    Staging,
    /// A secret lacks the certificate of its issuer.
    IncompleteChain,
    /// A service does not get the certificate as a secret.
    NotShared,
    #[default]
    #[serde(other)]
    Other,
}

/// `GET /shoal/ingress/ca`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct InternalRoot {
    /// PEM.
    pub certificate: String,
}
