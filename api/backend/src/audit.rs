//! This node's audit log.

use crate::error::Result;
use async_trait::async_trait;
use shoal_api_types::Timestamp;
use shoal_api_types::audit::{AuditRecord, Outcome};

/// Selects the newest `limit` records that meet every condition. An empty text is no condition.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ReadAudit {
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub user: String,
    /// A name, or the beginning of an id.
    pub object: String,
    pub stack: String,
    pub outcome: Option<Outcome>,
    pub limit: usize,
}

#[async_trait]
pub trait Audit: Send + Sync + 'static {
    /// Never waits for the disk to sync, and never fails: a record that is lost is logged and counted.
    fn record(&self, record: AuditRecord);

    /// Records a refused login or handshake. `action` is a constant such as "login: expired link"; `who` is the name
    /// that the client claimed, if any.
    fn refused(&self, address: &str, action: &str, who: &str) {
        self.record(AuditRecord {
            user: who.to_owned(),
            address: address.to_owned(),
            kind: "session".to_owned(),
            action: action.to_owned(),
            outcome: Outcome::Refused,
            ..AuditRecord::default()
        });
    }

    /// Oldest first.
    async fn read(&self, query: ReadAudit) -> Result<Vec<AuditRecord>>;
}
