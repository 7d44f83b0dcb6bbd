//! The outcome of deliveries until it is in the webhook's record.
//!
//! The messages that matter most are sent when nothing can be stored: without a quorum, or on a full disk. They are kept as a
//! difference, so that a manager that was cut off adds to the leader's record and does not replace it.

use crate::tracker::Changes;
use serde::{Deserialize, Serialize};
use shoal_api_types::problems::Problem;
use shoal_raft_objects::{Delivery, Time, Webhook};
use std::collections::BTreeMap;

/// Failed attempts in a row that make a webhook a problem.
pub(crate) const FAILURES_MAX: u32 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Unsaved {
    /// `None` for a problem that was resolved.
    open: BTreeMap<String, Option<Problem>>,
    delivery: Option<Delivery>,
}

impl Unsaved {
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.delivery.is_none()
    }

    pub fn record_success(&mut self, changes: Changes, wall: Time) {
        for mut new in changes.new {
            (new.reason, new.hint) = Default::default();
            self.open.insert(new.id.clone(), Some(new));
        }
        self.open
            .extend(changes.resolved.into_iter().map(|resolved| (resolved.id, None)));
        self.delivery = Some(Delivery {
            last_sent: Some(wall),
            ..Delivery::default()
        });
    }

    pub fn record_failure(&mut self, before: &Delivery, error: String) {
        self.delivery = Some(Delivery {
            last_sent: before.last_sent,
            failures: before.failures.saturating_add(1).min(FAILURES_MAX),
            error,
        });
    }

    /// Failures of a manager that was cut off say nothing about the leader's deliveries.
    pub fn discard_failures(&mut self) {
        self.delivery.take_if(|delivery| delivery.failures > 0);
    }

    pub fn apply(&self, webhook: &mut Webhook) {
        for (id, problem) in &self.open {
            match problem {
                Some(problem) => webhook.open.insert(id.clone(), problem.clone()),
                None => webhook.open.remove(id),
            };
        }
        if let Some(delivery) = &self.delivery {
            webhook.delivery.clone_from(delivery);
        }
    }
}
