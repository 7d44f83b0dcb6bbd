//! The users who connect over TLS, and their certificate authority.

use crate::cluster::RootCa;
use crate::feature_level::FeatureLevel;
use crate::id::NodeId;
use crate::meta::Time;
use serde::{Deserialize, Serialize};
use shoal_api_types::access::Grant;

/// Part of the cluster object. A host without a swarm keeps the same in a file.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Users {
    /// Created with the first user. Signs the certificates of users, and those that nodes show to them.
    pub ca: RootCa,
    /// Sorted by name.
    pub list: Vec<User>,
}

impl Users {
    /// Whether no user was ever added.
    pub fn is_unused(&self) -> bool {
        self.ca.cert_pem.is_empty()
    }

    /// The level that all managers need to store these users, and the feature that needs it.
    pub fn required_level(&self) -> (FeatureLevel, &'static str) {
        let mut grants = self.list.iter().map(|user| &user.grant);
        if grants.any(|grant| !grant.ports.is_empty() || !grant.folders.is_empty()) {
            return (FeatureLevel::V8, "granting ports or folders to a user");
        }
        if self.list.iter().any(|user| !user.grant.domains.is_empty()) {
            return (FeatureLevel::V7, "limiting a user's domains");
        }
        match self.list.iter().any(|user| user.grant.build) {
            true => (FeatureLevel::V5, "allowing a user to build"),
            false => (FeatureLevel::V3, "adding a user"),
        }
    }
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct User {
    pub name: String,
    pub grant: Grant,
    /// `sha256:<hex>` of the one certificate that identifies this user.
    pub fingerprint: String,
    /// By the wall clock, as is `expires_at`.
    pub created_at: Time,
    pub expires_at: Option<Time>,
    /// The name or IP address in the user's context; may be empty.
    pub host: String,
    /// The node at `host`: the only worker whose server certificate may include it.
    pub node: NodeId,
}

impl User {
    pub fn is_expired(&self, now: Time) -> bool {
        self.expires_at.is_some_and(|expiry| expiry <= now)
    }
}
