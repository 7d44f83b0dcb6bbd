//! `/shoal/ingress`, and the nodes' reports on their proxies.

use super::Control;
use shoal_api_backend::Result;
use shoal_node_core_ingress::reports;
use shoal_raft_objects::{NodeId, ProxyReport};

impl Control {
    pub(crate) async fn store_proxy_report(&self, node: &NodeId, report: &ProxyReport) -> Result<()> {
        let ledger = &self.manager.ledger;
        ledger
            .change(|state| Ok((reports::store(state, node, report.clone()), ())))
            .await
    }
}
