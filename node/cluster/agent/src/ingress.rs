//! The interface to `node/ingress/keeper`, which runs this node's ingress proxy.

use async_trait::async_trait;
use shoal_api_wire::dispatcher::ReportProxyRequest;
use shoal_api_wire::dispatcher::dispatcher_client::DispatcherClient;
use shoal_node_drivers_certs::Files;
use shoal_raft_objects::ingress_entry::{IngressChanges, IngressEntry, IngressKey};
use shoal_raft_objects::{ProxyReport, codec};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Status;
use tonic::transport::Channel;

const REPORT_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_millis(250);

pub type IngressTable = Arc<BTreeMap<IngressKey, Arc<IngressEntry>>>;

#[async_trait]
pub trait IngressHost: Send + Sync + 'static {
    /// Follows the table until the agent stops.
    async fn run(&self, link: IngressLink);
    /// Called when this node leaves its cluster, after `run` has returned.
    async fn leave(&self);
}

pub struct IngressLink {
    /// `None` until a manager has sent one.
    pub table: watch::Receiver<Option<IngressTable>>,
    pub files: Files,
    pub stop: CancellationToken,
    pub(crate) report: watch::Sender<Option<ProxyReport>>,
}

/// The session's end of an [`IngressLink`].
#[derive(Default)]
pub(crate) struct IngressFeed {
    pub table: watch::Sender<Option<IngressTable>>,
    pub report: watch::Sender<Option<ProxyReport>>,
}

impl IngressLink {
    /// Replaces the report. It is sent in the background, if it has changed.
    pub fn report(&self, new: Option<ProxyReport>) {
        self.report
            .send_if_modified(|report| std::mem::replace(report, new) != *report);
    }
}

impl IngressFeed {
    pub fn apply(&self, complete: bool, parts: Vec<IngressChanges>) {
        self.table.send_modify(|table| {
            table.take_if(|_| complete);
            let table = Arc::make_mut(table.get_or_insert_default());
            for changes in parts {
                changes.removed.iter().for_each(|key| drop(table.remove(key)));
                table.extend(
                    changes
                        .set
                        .into_iter()
                        .map(|entry| (entry.key(), Arc::new(entry))),
                );
            }
        });
        if complete {
            // A recovered cluster may have lost the last report.
            self.report.send_modify(|_| {});
        }
    }
}

/// Sends the newest report, one call at a time.
pub(crate) async fn send_reports(
    mut reports: watch::Receiver<Option<ProxyReport>>,
    session: watch::Receiver<Option<Channel>>,
) {
    while reports.changed().await.is_ok() {
        let Some(report) = reports.borrow_and_update().clone() else {
            continue;
        };
        let channel = session.borrow().clone();
        if let Err(status) = send(channel, &report).await {
            tracing::debug!(%status, "could not report on the ingress proxy; retrying");
            tokio::time::sleep(RETRY_DELAY).await;
            reports.mark_changed();
        }
    }
}

async fn send(channel: Option<Channel>, report: &ProxyReport) -> Result<(), Status> {
    let mut manager = DispatcherClient::new(channel.ok_or_else(|| Status::unavailable("no session"))?);
    let report = codec::encode(report).map_err(|error| Status::internal(error.to_string()))?;
    let call = manager.report_proxy(ReportProxyRequest {
        report: report.into(),
    });
    let response = tokio::time::timeout(REPORT_TIMEOUT, call).await;
    response
        .map_err(|_| Status::deadline_exceeded("the manager did not respond"))?
        .map(drop)
}
