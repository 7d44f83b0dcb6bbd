//! The certificates of the HTTPS ingress. All times are by the wall clock.

use crate::id::CertificateId;
use crate::meta::{Meta, Time};
use serde::{Deserialize, Serialize};
use shoal_api_types::backup::Secret;
use shoal_api_types::ingress::CertificateFailure;

/// The certificate of one host name, from an ACME server or the internal CA.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Certificate {
    /// Equals the name.
    pub id: CertificateId,
    pub meta: Meta,
    /// The host name.
    pub name: String,
    pub issued: Option<Issued>,
    pub order: Option<Order>,
    /// Failed attempts since the last success.
    pub attempts: u32,
    pub retry_at: Option<Time>,
    pub failure: Option<CertificateFailure>,
    /// The ACME directory that `failure` and the back-off refer to.
    pub failed_directory: String,
    /// Since when no route has the name.
    pub unused_since: Option<Time>,
}

/// Both in PEM; the chain begins with the key's own certificate.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct KeyedChain {
    pub key: Secret,
    pub chain: String,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Issued {
    pub pem: KeyedChain,
    /// The ACME directory; empty for the internal CA.
    pub directory: String,
    pub issuer: String,
    pub not_before: Time,
    pub not_after: Time,
    pub renew_at: Time,
}

/// An ACME order in progress, which a new leader continues.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Order {
    pub directory: String,
    pub url: String,
    /// Of the future certificate, in PEM.
    pub key: Secret,
    pub started_at: Time,
    pub challenges: Vec<Challenge>,
}

/// An HTTP-01 challenge.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Challenge {
    pub token: String,
    pub key_authorization: String,
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct AcmeAccount {
    pub directory: String,
    pub email: String,
    /// Empty until the server has registered the key.
    pub url: String,
    /// PEM.
    pub key: Secret,
}
