//! A receiver of notifications. It needs `FeatureLevel::V6` on all managers, and never leaves them.

use crate::id::WebhookId;
use crate::meta::{Meta, Time};
use serde::{Deserialize, Serialize};
use shoal_api_types::problems::{Problem, WebhookFormat, WebhookUrl};
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Webhook {
    pub id: WebhookId,
    pub meta: Meta,
    pub name: String,
    pub format: WebhookFormat,
    pub url: WebhookUrl,
    /// The problems that it has received and that are not resolved, by id. A new leader continues from here.
    pub open: BTreeMap<String, Problem>,
    pub delivery: Delivery,
}

/// The outcome of the last attempts.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct Delivery {
    /// By the wall clock.
    pub last_sent: Option<Time>,
    /// Failed attempts in a row. The count stops early, since each change is a write.
    pub failures: u32,
    pub error: String,
}
