//! Output that no log has kept or no service has received: counted, logged, and reported as the event `log_lost`.

use crate::events::Events;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

pub(super) struct Losses {
    events: Events,
    records: AtomicU64,
    bytes: AtomicU64,
}

pub(super) struct Loss<'a> {
    pub records: u64,
    /// 0 if not known.
    pub bytes: u64,
    /// One word, for the event.
    pub reason: &'static str,
    /// For the daemon's log.
    pub error: &'a str,
}

impl Losses {
    pub fn new(events: Events) -> Losses {
        Losses {
            events,
            records: AtomicU64::new(0),
            bytes: AtomicU64::new(0),
        }
    }

    /// Records and bytes since this daemon started.
    pub fn totals(&self) -> (u64, u64) {
        (
            self.records.load(Ordering::Relaxed),
            self.bytes.load(Ordering::Relaxed),
        )
    }

    /// `attributes` are those of all events of the container `id`.
    pub fn report(&self, id: &str, attributes: &BTreeMap<String, String>, loss: Loss<'_>) {
        let Loss {
            records,
            bytes,
            reason,
            error,
        } = loss;
        if records == 0 {
            return;
        }
        self.records.fetch_add(records, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        tracing::warn!(
            id,
            records,
            bytes,
            reason,
            error,
            "could not log container output; it is lost"
        );
        let mut attributes = attributes.clone();
        attributes.insert("records".into(), records.to_string());
        attributes.insert("bytes".into(), bytes.to_string());
        attributes.insert("reason".into(), reason.into());
        self.events.publish("container", "log_lost", id, attributes);
    }
}
