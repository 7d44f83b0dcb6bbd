//! The nodes' reports on their proxies.

use shoal_raft_objects::{NodeId, Proxy, ProxyReport, Write};
use shoal_raft_store::State;
use std::collections::BTreeSet;

const ERROR_CHARS_MAX: usize = 1000;

/// Returns no write for a report that only acknowledges less than the stored one. Also deletes the reports of removed nodes.
pub fn store(state: &State, node: &NodeId, mut report: ProxyReport) -> Vec<Write> {
    // Older managers stop at a record of this kind.
    if state.ingress().is_none() {
        return Vec::new();
    }
    report.error = report.error.chars().take(ERROR_CHARS_MAX).collect();
    report.drained.retain(|task| state.task(task).is_some());
    report.failing.retain(|task, _| state.task(task).is_some());
    if !report.challenges.is_empty() {
        let orders = state.certificates().iter().flat_map(|record| &record.order);
        let open: BTreeSet<_> = orders
            .flat_map(|order| &order.challenges)
            .map(|c| &c.token)
            .collect();
        report.challenges.retain(|token| open.contains(token));
    }
    let stored = state.proxy(node);
    if stored.is_some_and(|stored| covers(&stored.report, &report)) {
        return Vec::new();
    }
    let object = Proxy {
        id: node.clone(),
        report,
        ..Proxy::default()
    }
    .into();
    let write = match stored {
        Some(stored) => Write::Update {
            object,
            touched: stored.meta.touched,
        },
        None => Write::Create(object),
    };
    let removed = state
        .proxies()
        .iter()
        .filter(|proxy| state.node(&proxy.id).is_none());
    let deletes = removed.map(|proxy| Write::Delete {
        kind: shoal_raft_objects::Kind::Proxy,
        id: proxy.id.to_string(),
        touched: None,
    });
    [write].into_iter().chain(deletes).collect()
}

fn covers(old: &ProxyReport, new: &ProxyReport) -> bool {
    (old.revision, old.state, &old.error) == (new.revision, new.state, &new.error)
        && old.failing == new.failing
        && old.drained.is_superset(&new.drained)
        && old.challenges.is_superset(&new.challenges)
}
